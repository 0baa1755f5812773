package rules

import (
	"slices"

	"sluice/raftfsm/record"
	"sluice/raftfsm/shares"
	"sluice/raftfsm/state"
)

// LimiterState is one record, and the horizon in it rises every second. From level 3 on the horizon that counts lies in a
// separate record, so that rosters and leaves are read and written only when they change.

// loadLimiter is the limiter's state as of the current entry.
func loadLimiter(b *Batch) state.LimiterState {
	var limiter state.LimiterState
	if l := load[state.LimiterState](b, record.AtLimiter); l != nil {
		limiter = *l
	}
	limiter.Horizon = max(limiter.Horizon, record.TimeOf(b.get(record.AtHorizon)))
	return limiter
}

// storeLimiter writes what loadLimiter gives.
func storeLimiter(b *Batch, limiter state.LimiterState) {
	b.store(record.AtLimiter, limiter)
	if b.level() >= 3 {
		b.put(record.AtHorizon, record.AppendTime(nil, limiter.Horizon))
	}
	b.effects |= ChangedCluster
}

func horizon(b *Batch, c state.Horizon) state.Result {
	if present := b.get(record.AtHorizon); present != nil {
		if c.Until > record.TimeOf(present) {
			b.put(record.AtHorizon, record.AppendTime(nil, c.Until))
			b.effects |= ChangedCluster
		}
		return state.Result{}
	}
	if limiter := loadLimiter(b); c.Until > limiter.Horizon {
		limiter.Horizon = c.Until
		storeLimiter(b, limiter)
	}
	return state.Result{}
}

func reportLosses(b *Batch, c state.ReportLosses) state.Result {
	invalid := func(l state.Loss) bool { return !validID(l.Node) || len(l.Marks) > shares.MaxMarks }
	if len(c.Losses) > maxLeaves+1 || slices.ContainsFunc(c.Losses, invalid) {
		return refuse(state.CodeInvalid)
	}
	limiter := loadLimiter(b)
	for _, loss := range c.Losses {
		shares.Report(&limiter, loss, b.at.Index)
	}
	storeLimiter(b, limiter)
	return state.Result{}
}

func restoreShares(b *Batch, c state.RestoreShares) state.Result {
	limiter := loadLimiter(b)
	if !shares.Restore(&limiter, c, b.at.Index) {
		return refuse(state.CodeConflict)
	}
	storeLimiter(b, limiter)
	audit(b, c.Audit)
	return state.Result{}
}

func setStandIn(b *Batch, c state.SetStandIn) state.Result {
	if in := c.StandIn; !validID(in.Node) || in.Holder != "" && !validID(in.Holder) || in.Holder == in.Node {
		return refuse(state.CodeInvalid)
	}
	limiter := loadLimiter(b)
	if !shares.SetStandIn(&limiter, c) {
		return refuse(state.CodeConflict)
	}
	storeLimiter(b, limiter)
	return state.Result{}
}
