package usage

import (
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Note applies a state.NoteUsage.
func Note(b *batch.Batch, c state.NoteUsage) state.Result {
	for _, gap := range c.Gaps {
		if gap.Reason != state.GapPowerLoss && gap.Reason != state.GapCountsLost {
			return batch.Refuse(state.CodeInvalid)
		}
	}
	changeCoverage(b, func(coverage *state.UsageCoverage) {
		for _, gap := range c.Gaps {
			coverage.Add(gap)
		}
		// A late note of a removed node is ignored: nothing would remove its progress again.
		id := c.Progress.Node
		if batch.ValidID(id) && !b.Has(record.Gone.Key(id)) && nodeInfo(b, id).RemovedAt == 0 {
			takeProgress(b, coverage, id)
			coverage.Nodes = append(coverage.Nodes, c.Progress)
		}
	})
	return state.Result{}
}

// LoseNode records a gap for what a node had not sent. Call it once, before the node's record shows its removal.
func LoseNode(b *batch.Batch, id string) {
	changeCoverage(b, func(coverage *state.UsageCoverage) {
		if progress := takeProgress(b, coverage, id); !progress.Final {
			coverage.Add(state.UsageGap{From: progress.Until, Until: b.At.Time, Reason: state.GapNodeLost})
		}
	})
}

// Recover records the gap of a recovery. The remaining node counts too: it may have sent usage that only the lost nodes stored.
func Recover(b *batch.Batch, c state.RecoverCluster) {
	if len(c.Lost) == 0 {
		return
	}
	changeCoverage(b, func(coverage *state.UsageCoverage) {
		from := takeProgress(b, coverage, c.Node).Until
		for _, id := range c.Lost {
			from = min(from, takeProgress(b, coverage, id).Until)
		}
		coverage.Add(state.UsageGap{From: from, Until: b.At.Time, Reason: state.GapRecovery})
	})
}

// Upgrade records that earlier levels have counted no units, and have recorded no losses. Call it when the level has risen from
// below state.UsageLabelsLevel. A cluster without accounts and usage is new, and gets no gap.
func Upgrade(b *batch.Batch) {
	if len(b.Scan(record.Org.Prefix(), nil, 1)) > 0 || b.Has(record.AtUsageExtent) {
		changeCoverage(b, func(coverage *state.UsageCoverage) {
			coverage.Add(state.UsageGap{Until: b.At.Time, Reason: state.GapUpgrade})
		})
	}
}

// changeCoverage changes the record of gaps, if the cluster's level has one.
func changeCoverage(b *batch.Batch, change func(*state.UsageCoverage)) {
	if b.Level() >= state.UsageLabelsLevel {
		coverage := batch.LoadOrZero[state.UsageCoverage](b, record.AtUsageCoverage)
		change(coverage)
		b.Store(record.AtUsageCoverage, coverage)
	}
}

// takeProgress removes a node's progress and returns it.
func takeProgress(b *batch.Batch, coverage *state.UsageCoverage, id string) state.UsageProgress {
	progress := coverage.ProgressOf(state.NodeInfo{ID: id, JoinedAt: nodeInfo(b, id).JoinedAt})
	coverage.Nodes = slices.DeleteFunc(coverage.Nodes, func(p state.UsageProgress) bool { return p.Node == id })
	return progress
}

func nodeInfo(b *batch.Batch, id string) *state.NodeInfo {
	return batch.LoadOrZero[state.NodeInfo](b, record.Node.Key(id))
}
