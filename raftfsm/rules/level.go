package rules

import (
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules/usage"
	"sluice/raftfsm/state"
)

// raiseLevel makes commands of a level part of what the log may hold.
func raiseLevel(b *batch.Batch, c state.RaiseLevel) state.Result {
	if c.Level > state.Level {
		return batch.Refuse(state.CodeInvalid)
	}
	if c.Level >= quotasInLogLevel && b.Level() < quotasInLogLevel { // the quotas move from the ledgers to the log
		beginUpgrade(b)
	}
	if previous := b.Level(); c.Level > previous {
		b.Store(record.AtLevel, state.ClusterLevel(c))
		if previous < state.UsageLabelsLevel {
			usage.Upgrade(b)
		}
		b.Note(batch.ChangedCluster | batch.ChangedSettings)
	}
	return state.Result{}
}
