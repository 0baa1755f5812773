package rules

import (
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/shares"
	"sluice/raftfsm/state"
)

// LimiterState is one record, and the horizon in it rises every second. From level 3 on the horizon that counts lies in a
// separate record, so that rosters and leaves are read and written only when they change.

// loadLimiter is the limiter's state as of the current entry.
func loadLimiter(b *batch.Batch) state.LimiterState {
	var limiter state.LimiterState
	if l := batch.Load[state.LimiterState](b, record.AtLimiter); l != nil {
		limiter = *l
	}
	limiter.Horizon = max(limiter.Horizon, record.TimeOf(b.Get(record.AtHorizon)))
	return limiter
}

// storeLimiter writes what loadLimiter gives.
func storeLimiter(b *batch.Batch, limiter state.LimiterState) {
	b.Store(record.AtLimiter, limiter)
	if b.Level() >= storedHorizonLevel {
		b.Put(record.AtHorizon, record.AppendTime(nil, limiter.Horizon))
	}
	b.Note(batch.ChangedCluster)
}

func horizon(b *batch.Batch, c state.Horizon) state.Result {
	if present := b.Get(record.AtHorizon); present != nil {
		if c.Until > record.TimeOf(present) {
			b.Put(record.AtHorizon, record.AppendTime(nil, c.Until))
			b.Note(batch.ChangedCluster)
		}
		return state.Result{}
	}
	if limiter := loadLimiter(b); c.Until > limiter.Horizon {
		limiter.Horizon = c.Until
		storeLimiter(b, limiter)
	}
	return state.Result{}
}

func reportLosses(b *batch.Batch, c state.ReportLosses) state.Result {
	invalid := func(l state.Loss) bool {
		return !batch.ValidID(l.Node) || len(l.Marks) > shares.MaxMarks || len(l.Jumps) > shares.MaxJumps
	}
	if len(c.Losses) > maxLeaves+1 || slices.ContainsFunc(c.Losses, invalid) {
		return batch.Refuse(state.CodeInvalid)
	}
	limiter := loadLimiter(b)
	for _, loss := range c.Losses {
		shares.Report(&limiter, loss, b.At.Index)
	}
	storeLimiter(b, limiter)
	return state.Result{}
}

func restoreShares(b *batch.Batch, c state.RestoreShares) state.Result {
	limiter := loadLimiter(b)
	if !shares.Restore(&limiter, c, b.At.Index) {
		return batch.Refuse(state.CodeConflict)
	}
	storeLimiter(b, limiter)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

func setStandIn(b *batch.Batch, c state.SetStandIn) state.Result {
	if in := c.StandIn; !batch.ValidID(in.Node) || in.Holder != "" && !batch.ValidID(in.Holder) || in.Holder == in.Node {
		return batch.Refuse(state.CodeInvalid)
	}
	limiter := loadLimiter(b)
	if !shares.SetStandIn(&limiter, c) {
		return batch.Refuse(state.CodeConflict)
	}
	storeLimiter(b, limiter)
	return state.Result{}
}
