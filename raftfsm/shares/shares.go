// Package shares implements the changes to [state.LimiterState], which says who holds the shares of the rates: rosters, leaves and
// losses.
//
// Its functions are pure. Package rules checks the commands, and reads and writes the record.
package shares

import (
	"cmp"
	"slices"

	"sluice/raftfsm/state"
)

// A roster is kept as long as a window that it governs can count. A node in a restart loop adds two rosters each time. To bound
// their number and size, a new roster takes effect later once there are many. Until then, the next roster replaces it. These
// constants are part of the state machine's rules.
const (
	rostersRoom  = 256 << 10               // the total size of the rosters up to which a new roster takes effect at the horizon
	rostersStep  = 16 << 10                // each further step of this size doubles the delay
	firstDelay   = 60 * 1000               // the shortest delay: a minute
	longestDelay = 2 * 24 * 60 * 60 * 1000 // the longest delay: two days
	// mostUnbounded is the most rosters that a cluster could have before this bound existed. One more stopped the cluster.
	mostUnbounded = 4096
)

// rosterDelay is how long after the horizon a new roster begins to govern, in milliseconds.
func rosterDelay(rosters []state.Roster) int64 {
	size := 0
	for _, r := range rosters {
		size += 256 // the size of a roster without its nodes' names
		for _, node := range r.Nodes {
			size += len(node) + 2
		}
	}
	if size < rostersRoom {
		return 0
	}
	return min(int64(firstDelay)<<min((size-rostersRoom)/rostersStep, 16), longestDelay)
}

// AddRoster appends a roster, in the log entry with this index and at this level.
// It governs the windows that begin at or after the horizon, which no node can have opened yet, or some time later.
//
// While a roster is delayed, a new node borrows its shares, and the share of a removed node stays idle. No change is refused,
// because a node that leaves must be removed. Old rosters cannot be merged, because a long window may have begun under each.
// With 27 nodes and rosters kept for two years, the record stays below 1 MiB.
func AddRoster(limiter *state.LimiterState, nodes []string, index, level uint64) {
	roster := state.Roster{Index: index, From: limiter.Horizon, Nodes: nodes, Whole: level >= state.Level8}
	n := len(limiter.Rosters)
	switch {
	case n == 0:
		roster.From = 0
	case level < state.Level3 && n <= mostUnbounded:
	case n > 1 && limiter.Rosters[n-1].From > limiter.Horizon:
		// The newest roster governs no window that was opened, so the new roster replaces it.
		roster.From = limiter.Rosters[n-1].From
		limiter.Rosters = limiter.Rosters[:n-1]
	default:
		roster.From += rosterDelay(limiter.Rosters)
	}
	limiter.Rosters = append(limiter.Rosters, roster)
}

// Prune drops the rosters that were superseded before the time keepFrom, and the leaves and losses that no longer matter. The
// function member reports whether a node has not been removed. Such a node may still join a roster.
func Prune(l *state.LimiterState, keepFrom int64, member func(id string) bool) {
	// A roster is superseded at the From of the next one; the newest never is.
	for len(l.Rosters) > 1 && l.Rosters[1].From < keepFrom {
		l.Rosters = l.Rosters[1:]
	}
	needed := Named(state.LimiterState{Rosters: l.Rosters})
	// A share's holder is found by going from one leave to the next. An heir has not left before it inherits, so its own leave
	// comes later in the list.
	var kept []state.LeaveInfo
	for _, leave := range l.Leaves {
		if needed[leave.Leaver] || member(leave.Leaver) {
			needed[leave.Heir] = true
			kept = append(kept, leave)
		}
	}
	l.Leaves = kept
	l.Losses = slices.DeleteFunc(l.Losses, func(loss state.Loss) bool { return !needed[loss.Node] && !member(loss.Node) })
}

// HasLeft reports whether a node has left its shares to an heir.
func HasLeft(l *state.LimiterState, node string) bool {
	return slices.ContainsFunc(l.Leaves, func(leave state.LeaveInfo) bool { return leave.Leaver == node })
}

// Named returns the nodes that a roster or a leave names.
func Named(l state.LimiterState) map[string]bool {
	named := make(map[string]bool)
	for _, roster := range l.Rosters {
		for _, node := range roster.Nodes {
			named[node] = true
		}
	}
	for _, leave := range l.Leaves {
		named[leave.Leaver], named[leave.Heir] = true, true
	}
	return named
}

// Heirs sorts the candidates for a node's shares, best first. The best holds least under the rosters in which the leaver holds a
// share. So if all machines are replaced, each new one inherits from one old one. In a tie, the first ID after the leaver's wins.
func Heirs(l *state.LimiterState, leaver string, candidates []string) []string {
	const whole = 1 << 32
	heirs := make(map[string]string, len(l.Leaves))
	for _, leave := range slices.Backward(l.Leaves) {
		heirs[leave.Leaver] = cmp.Or(heirs[leave.Heir], leave.Heir)
	}
	holder := func(node string) string { return cmp.Or(heirs[node], node) }
	held := map[string]int64{}
	for _, r := range l.Rosters {
		if slices.ContainsFunc(r.Nodes, func(node string) bool { return holder(node) == leaver }) {
			for _, node := range r.Nodes {
				held[holder(node)] += whole / int64(len(r.Nodes))
			}
		}
	}
	list := slices.Sorted(slices.Values(candidates))
	at, _ := slices.BinarySearch(list, leaver)
	list = slices.Concat(list[at:], list[:at])
	slices.SortStableFunc(list, func(a, b string) int { return cmp.Compare(held[a], held[b]) })
	return list
}
