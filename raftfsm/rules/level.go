package rules

import (
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// raiseLevel makes commands of a level part of what the log may hold.
func raiseLevel(b *Batch, c state.RaiseLevel) state.Result {
	if c.Level > state.Level {
		return refuse(state.CodeInvalid)
	}
	if c.Level >= quotaLevel && b.level() < quotaLevel {
		beginUpgrade(b)
	}
	if c.Level > b.level() {
		b.store(record.AtLevel, state.ClusterLevel(c))
		b.effects |= ChangedCluster | ChangedSettings
	}
	return state.Result{}
}

// level returns the cluster's level at the current entry. Rules that behave in a new way ask it, because older entries must
// apply as they did.
func (b *Batch) level() uint64 {
	if l := load[state.ClusterLevel](b, record.AtLevel); l != nil {
		return l.Level
	}
	return 1
}
