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

// Version is a rule.Roster in the form that decisions use. A node's position is its index in Peers. The first Size positions
// are the roster's own nodes, each with one share. The later positions are heirs that the roster does not list.
type Version struct {
	Index  uint64   // the index of the roster's log entry
	From   int64    // when the roster takes effect, in Unix milliseconds
	Size   int      // the number of nodes that divide each limit
	Peers  []uint16 // the nodes' indexes in the PeerTable, in the roster's order
	Hashes []uint64 // the rule.NodeHash of each node in Peers
	Self   int      // this node's position, or -1 if it holds no share
	// Holds lists, for each position, the positions whose shares that node holds now. A node's own position comes first. Holds
	// is nil if no node of the roster has left.
	Holds [][]int
	// InheritedSlots has one element for each leaver whose shares this node has inherited.
	InheritedSlots []inheritedSlot
}

// View is an immutable snapshot of the replicated state, in the form that decisions use.
type View struct {
	Horizon     int64        // the time up to which the rosters are final, in Unix milliseconds
	Rosters     []Version    // oldest first
	Generations *generations // the buckets that were reset, or nil if there are none
	Leave       uint64       // the log index of the newest leave, or 0 if there is none
	// InheritedLeaves lists the nodes that left and whose shares this node holds now, oldest first.
	InheritedLeaves []InheritedLeave
	// Leavers holds the PeerTable indexes of all nodes that have left their shares to an heir.
	Leavers []uint16
	// InheritedTo is a time in Unix milliseconds. No leaver whose shares this node holds, or once held, has acted in a window
	// that begins then or later. It is 0 if this node is not the heir in any known leave.
	InheritedTo int64
}

// Governing returns the roster for a window that begins at begin (Unix milliseconds), or nil if no known roster is that old.
func (v *View) Governing(begin int64) *Version {
	if i := v.IndexAt(begin); i >= 0 {
		return &v.Rosters[i]
	}
	return nil
}

// IndexAt returns the index in v.Rosters of the roster in force at ms (Unix milliseconds), or -1 if no known roster is that
// old.
func (v *View) IndexAt(ms int64) int {
	for i := len(v.Rosters) - 1; i >= 0; i-- {
		if v.Rosters[i].From <= ms {
			return i
		}
	}
	return -1
}

// Rank returns how many nodes come before the node at position pos in a bucket's rendezvous order. That order sorts the nodes
// by a hash of the node and the bucket, so all nodes compute it without a message. low is the bucket's rule.LowHash.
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
// the first limit mod N nodes in the bucket's rendezvous order get one more. low is the bucket's rule.LowHash. If r is nil or
// pos is not one of the roster's own positions, the share is 0.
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

// NewView builds the View of s for the node self, and adds all nodes to peers. A node that a roster lists twice counts once.
// lists returns the stored handoff with the given SHA-256, or nil if this node does not have it.
func NewView(s rule.State, peers *PeerTable, self string, lists func(list [32]byte) *Handoff) *View {
	v := &View{Horizon: s.HorizonMillis}
	for _, r := range s.Rosters {
		rv := Version{Index: r.Index, From: r.FromMillis, Self: -1}
		for _, id := range r.Nodes {
			p, ok := peers.Add(id)
			if !ok {
				// The peer table is full. Dividing by fewer nodes than the other nodes do would make the shares too large, so
				// this node takes no share under this roster.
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
	// The leaves are compared last. A log entry that sets a roster may drop leaves, so the newest leave of a later state can
	// have a lower index.
	return cmp.Or(cmp.Compare(v.Horizon, w.Horizon), cmp.Compare(v.Newest(), w.Newest()), cmp.Compare(v.Leave, w.Leave)) < 0
}

// Newest returns the log index of the newest roster, or 0 if v has no roster.
func (v *View) Newest() uint64 {
	if len(v.Rosters) == 0 {
		return 0
	}
	return v.Rosters[len(v.Rosters)-1].Index
}

// A token bucket has no windows that could select a roster, so its rosters follow each other by the wall clock. The nodes'
// clocks may differ by up to the skew bound, and two rosters must still never add up to more than the limit. So for a while
// after a new roster begins, a node holds the smallest share that any roster of that period gives it. If a node's share grows,
// the added capacity starts empty, until a [SpendSummary] proves that it holds tokens.

// Phase is a period in which the same rosters determine this node's share of the token buckets. A phase begins when the node
// notices the change, and is timed by the monotonic clock. A jump of the wall clock therefore never adds a token.
type Phase struct {
	// Mono is when the phase began, in monotonic nanoseconds.
	Mono int64
	// Full is true if all token buckets were full when the phase began. Only the first phase can be full.
	Full bool
	// Rosters lists the rosters in force. The node holds the smallest of its shares under them, or nothing if the list is
	// empty.
	Rosters []Version
	// Inherits is true if the node also holds the shares that it has inherited from leavers.
	Inherits bool
}

// Phases is an immutable list of this node's recent phases, with the conditions under which the last phase continues.
type Phases struct {
	List []Phase // oldest first, never empty
	// View is the view from which the last phase was computed. Another view requires a new computation.
	View *View
	// Newest is the newest roster of the last phase, as View has it, or nil if the phase has no roster.
	Newest *Version
	// From is the earliest wall-clock reading, in Unix milliseconds, for which the last phase is valid.
	From int64
	// Until is the wall-clock reading, in Unix milliseconds, at which the last phase must be computed again.
	Until int64
	// UntilMono is the monotonic time at which the last phase must be computed again.
	UntilMono int64
	// First is 1 + the log index of the last phase's oldest roster, or 0 if the phase has no roster.
	First uint64
	// Last is 1 + the log index of the last phase's newest roster, or 0 if the phase has no roster.
	Last uint64
	// Leave is the log index of the newest known leave.
	Leave uint64
	// HeirMono is the monotonic time from which the shares inherited through Leave count. By then all leases that the leaver
	// gave have ended.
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

// Roster returns the newest roster of the last phase, or nil if the phase has no roster.
func (ps *Phases) Roster() *Version { return ps.Newest }
