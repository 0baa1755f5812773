// Package roster turns the replicated state into a [View]: which nodes divide a limit in which windows, which buckets were
// reset, and which nodes inherited the shares of nodes that left. [PeerTable] numbers the other nodes and tracks whether they
// answer.
//
// The guarantee: the shares of one roster ([Version.Share]) add up to exactly the limit, and all nodes compute the same shares
// without a message. A View is immutable, so it is read without a lock.
package roster

import (
	"cmp"
	"slices"

	"sluice/limiter/internal/rule"
)

// Version is one version of the roster, converted from a rule.Roster for fast decisions. A node's position is its index in Peers.
// The first Size positions are the nodes that the roster lists, each with one share. Any further positions belong to heirs from
// outside the roster.
type Version struct {
	Index  uint64   // the index of the roster's log entry
	From   int64    // when the roster takes effect, in Unix milliseconds
	Size   int      // the number of nodes that divide each limit
	Peers  []uint16 // the nodes' indexes in the PeerTable, in the roster's order
	Hashes []uint64 // the rule.NodeHash of each node in Peers
	Self   int      // this node's position, or -1 if it holds no share
	// Holds tells who holds which share after nodes have left. Holds[p] names the shares of the node at position p by their
	// original positions, its own first. For example, if node 2 has left its share to node 0, Holds is [[0 2] [1] []]. Holds is
	// nil if no node of the roster has left.
	Holds [][]int
	// InheritedSlots locates this node's inherited shares in the roster, with one element for each removed node.
	InheritedSlots []inheritedSlot
}

// View is an immutable snapshot of the replicated state, in the form that decisions use.
type View struct {
	Horizon     int64        // the time up to which the rosters are final, in Unix milliseconds
	Rosters     []Version    // oldest first
	Generations *generations // the buckets that were reset, or nil if there are none
	Leave       uint64       // the log index of the latest handover from a removed node to an heir, or 0
	// InheritedLeaves describes the removed nodes whose shares this node holds now, oldest first.
	InheritedLeaves []InheritedLeave
	// Leavers holds the PeerTable indexes of all nodes that have left their shares to an heir.
	Leavers []uint16
	// InheritedTo is a Unix time in milliseconds. Only windows that begin before it can contain usage that this node has ever
	// inherited from a removed node. It is 0 if this node is not known to be an heir.
	InheritedTo int64
}

// Governing returns the roster for a window that starts at the given time (Unix milliseconds). It returns nil if all known
// rosters take effect later.
func (v *View) Governing(begin int64) *Version {
	if i := v.IndexAt(begin); i >= 0 {
		return &v.Rosters[i]
	}
	return nil
}

// IndexAt returns the index in v.Rosters of the roster in force at the time ms (Unix milliseconds). It returns -1 if all known
// rosters take effect later.
func (v *View) IndexAt(ms int64) int {
	for i := len(v.Rosters) - 1; i >= 0; i-- {
		if v.Rosters[i].From <= ms {
			return i
		}
	}
	return -1
}

// Rank returns the place, from 0, of the node at position pos when the nodes are sorted for one bucket. They are sorted by a hash
// of the node and the bucket, so all nodes compute the same order without a message. low is the bucket's rule.LowHash.
func (r *Version) Rank(low uint64, pos int) int {
	mine := rule.Mix64(low ^ r.Hashes[pos])
	rank := 0
	for i, h := range r.Hashes[:r.Size] {
		if i == pos {
			continue
		}
		if m := rule.Mix64(low ^ h); m < mine || m == mine && i < pos {
			rank++
		}
	}
	return rank
}

// Share returns the units of limit that the roster assigns to the node at position pos. Each of the N nodes gets ⌊limit/N⌋, and
// the remainder goes to the nodes with the lowest Rank, one unit each. For example, three nodes get 4, 3 and 3 of a limit of 10.
// low is the bucket's rule.LowHash. If r is nil or pos is not in [0, r.Size), the share is 0.
//
// A share never falls when the limit rises. So if nodes know different limits, their shares add up to at most the highest
// limit.
func (r *Version) Share(low uint64, pos int, limit int64) int64 {
	if r == nil || pos < 0 || pos >= r.Size {
		return 0
	}
	n := int64(r.Size)
	q, rest := limit/n, limit%n
	if rest > 0 && int64(r.Rank(low, pos)) < rest {
		q++
	}
	return q
}

// Position returns the index of peer in r.Peers. It returns -1 if the peer is not listed or r is nil.
func (r *Version) Position(peer uint16) int {
	if r == nil {
		return -1
	}
	return slices.Index(r.Peers, peer)
}

// NewView builds the View of the state s for the node with the ID self, and adds all nodes to the peer table. If a roster names a
// node twice, the node counts once. The parameter lists looks up a stored handoff by its SHA-256, and returns nil if this node
// does not have it.
func NewView(s rule.State, peers *PeerTable, self string, lists func(list [32]byte) *Handoff) *View {
	v := &View{Horizon: s.HorizonMillis}
	for _, r := range s.Rosters {
		rv := Version{Index: r.Index, From: r.FromMillis, Self: -1}
		for _, id := range r.Nodes {
			p, ok := peers.Add(id)
			if !ok {
				// The peer table is full. Leaving the node out would divide the limit by too few nodes, and make this node's
				// share too large. So this node takes no share under this roster.
				rv = Version{Index: r.Index, From: r.FromMillis, Self: -1}
				break
			}
			if slices.Contains(rv.Peers, p) {
				continue
			}
			if id == self {
				rv.Self = len(rv.Peers)
			}
			rv.Peers = append(rv.Peers, p)
			rv.Hashes = append(rv.Hashes, peers.At(p).Hash)
		}
		rv.Size = len(rv.Peers)
		v.Rosters = append(v.Rosters, rv)
	}
	slices.SortStableFunc(v.Rosters, func(a, b Version) int {
		switch {
		case a.Index < b.Index:
			return -1
		case a.Index > b.Index:
			return 1
		}
		return 0
	})
	v.applyLeaves(s.Leaves, peers, self, lists)
	return v
}

// Older reports whether v was read at an earlier log index than w. It relies on three values that only ever grow: the horizon,
// the index of the newest roster and the index of the newest reset. The log never drops its newest roster or its newest reset.
func (v *View) Older(w *View) bool {
	if w.Generations != nil && (v.Generations == nil || v.Generations.newest < w.Generations.newest) {
		return true
	}
	// Compare Leave (the log index of the latest node removal) last, because it can fall: a log entry that sets a roster may drop
	// earlier removals from the state.
	return cmp.Or(cmp.Compare(v.Horizon, w.Horizon), cmp.Compare(v.Newest(), w.Newest()), cmp.Compare(v.Leave, w.Leave)) < 0
}

// Newest returns the log index of the newest roster, or 0 if v has no roster.
func (v *View) Newest() uint64 {
	if len(v.Rosters) == 0 {
		return 0
	}
	return v.Rosters[len(v.Rosters)-1].Index
}

// A token bucket has no windows that could select a roster, so a node switches rosters by its wall clock. The nodes' clocks may
// differ by up to limits.max_clock_skew, so two nodes may use different rosters at the same moment. Their shares must still not
// add up to more than the limit. So for a while after a roster change, a node holds the smaller of its shares: 4 if its share
// goes from 6 to 4, or from 4 to 6. If a node's share grows, the added capacity starts empty. It is filled at once only if a
// [SpendSummary] proves that the bucket has been idle long enough.

// Phase is a period in which the same rosters determine this node's share of the token buckets. A new phase begins when the node
// notices that other rosters apply. It is timed by the monotonic clock, so a jump of the wall clock never adds a token.
type Phase struct {
	// Mono is when the phase began, in monotonic nanoseconds.
	Mono int64
	// Full is true if all token buckets were full when the phase began. Only the first phase can be full.
	Full bool
	// Rosters holds the rosters in force. The node gets the smallest share that any of them gives it, or no share if Rosters is
	// empty.
	Rosters []Version
	// Inherits is true if the node also holds the shares that it has inherited from removed nodes.
	Inherits bool
}

// Phases is an immutable list of this node's recent phases (see [Phase]). The last phase in the list is the current one. The
// other fields tell when the node must check whether a new phase has begun.
type Phases struct {
	List []Phase // oldest first, never empty
	// View is the view from which the current phase was computed. If the node's view changes, the phase must be computed again.
	View *View
	// Newest is the newest roster in force in the current phase, or nil if there is none. It points into View.Rosters.
	Newest *Version
	// From is the earliest wall-clock reading, in Unix milliseconds, for which the current phase is valid.
	From int64
	// Until is the wall-clock reading, in Unix milliseconds, at which the current phase must be computed again.
	Until int64
	// UntilMono is the monotonic time at which the current phase must be computed again.
	UntilMono int64
	// First is 1 + the log index of the oldest roster now in force, or 0 if no roster is in force.
	First uint64
	// Last is 1 + the log index of the newest roster now in force, or 0 if no roster is in force.
	Last uint64
	// Leave is the log index of the latest known handover from a removed node to an heir.
	Leave uint64
	// HeirMono is the monotonic time from which this node may use inherited shares. After each handover it waits until the
	// removed node's leases have ended.
	HeirMono int64
	// Wall is the Unix time, in milliseconds, at which the monotonic clock was 0.
	Wall int64
}

// Index returns the index in ps.List of the phase that contains the monotonic time mono. For a time before all phases, it
// returns 0.
func (ps *Phases) Index(mono int64) int {
	i := len(ps.List) - 1
	for i > 0 && ps.List[i].Mono > mono {
		i--
	}
	return i
}

// At returns the phase that contains the monotonic time mono, or the oldest phase for an earlier time.
func (ps *Phases) At(mono int64) *Phase { return &ps.List[ps.Index(mono)] }

// Roster returns the newest roster in force in the current phase, or nil if there is none.
func (ps *Phases) Roster() *Version { return ps.Newest }
