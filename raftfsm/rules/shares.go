package rules

import (
	"sluice/raftfsm/record"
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

// Rosters are kept for as long as a window that they govern can count, whatever made them: a node that is restarted for ever makes two each
// time. So that their number and size have an end, a new one governs later once there are many, and until then the next one takes
// its place. They are part of the rules.
const (
	rostersRoom  = 256 << 10               // weight of all rosters up to which a new one governs from the horizon on
	rostersStep  = 16 << 10                // each of these more doubles how much later it governs,
	firstDelay   = 60 * 1000               // from a minute
	longestDelay = 2 * 24 * 60 * 60 * 1000 // to two days
	// mostUnbounded is how many rosters there were at most before there was this bound: the cluster ended at the next one.
	mostUnbounded = 4096
)

// rosterDelay is how long after the horizon a new roster begins to govern, in milliseconds.
func rosterDelay(rosters []state.Roster) int64 {
	size := 0
	for _, r := range rosters {
		size += 256 // what each costs beside its names
		for _, node := range r.Nodes {
			size += len(node) + 2
		}
	}
	if size < rostersRoom {
		return 0
	}
	return min(int64(firstDelay)<<min((size-rostersRoom)/rostersStep, 16), longestDelay)
}

// addRoster appends a roster. It governs the windows that begin at or after the horizon, which no node can have opened yet, or some time later.
//
// While a roster is delayed, a new node borrows its shares, and the share of a removed node stays idle. No change is refused,
// because a node that leaves must be removed. Old rosters cannot be merged, because a long window may have begun under each.
// With 27 nodes and rosters kept for two years, the record stays below 1 MiB.
func addRoster(b *Batch, limiter *state.LimiterState, nodes []string) {
	roster := state.Roster{Index: b.at.Index, From: limiter.Horizon, Nodes: nodes}
	n := len(limiter.Rosters)
	switch {
	case n == 0:
		roster.From = 0
	case b.level() < 3 && n <= mostUnbounded:
	case n > 1 && limiter.Rosters[n-1].From > limiter.Horizon:
		// The newest governs no window that was opened: this one takes its place.
		roster.From = limiter.Rosters[n-1].From
		limiter.Rosters = limiter.Rosters[:n-1]
	default:
		roster.From += rosterDelay(limiter.Rosters)
	}
	limiter.Rosters = append(limiter.Rosters, roster)
}
