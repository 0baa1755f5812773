// Package roster turns the replicated state into a [View]: which nodes divide a limit in which windows, which buckets were
// reset, and which nodes inherited the shares of nodes that left. [PeerTable] numbers the other nodes and tracks whether they
// respond.
//
// The guarantee: the shares of one roster ([Version.Share]) add up to exactly the limit, and all nodes compute the same shares
// without a message. A View is immutable, so it is read without a lock.
package roster

import (
	"cmp"
	"math"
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
	IDs    []string // the IDs of the first Size nodes
	Self   int      // this node's position, or -1 if it holds no share
	Whole  bool     // as in rule.Roster
	// Holds lists the shares that each node holds after removed nodes have left theirs to heirs. It is indexed by the node's
	// position in Peers. A share is named by the position of its first owner, and a node's own share comes first. For example, if
	// node 2 has left its share to node 0, Holds is [[0 2] [1] []]. Holds is nil if no node of the roster has left.
	Holds [][]int
	// InheritedSlots has one element for each removed node whose shares this node has inherited. The element gives the removed
	// node's position in this roster.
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
	// InheritedTo tells the auditor which windows may include usage that this node took over from a removed node, or a restored
	// share: those that begin before this time, in Unix milliseconds. It is 0 if there are none.
	InheritedTo int64
	// InheritedUntil is a time in Unix milliseconds. InheritedLeaves matters only in windows that begin before it.
	InheritedUntil int64
	// UnlistedUntil is a time in Unix milliseconds. Until then, a node that was removed without a handoff may still act.
	UnlistedUntil int64

	// State is the state from which the view was built. Do not modify it.
	State rule.State
	// OwnLoss is what State says about this node's missing counters, or nil.
	OwnLoss *rule.Loss
	// RestoredMarks is the number of marks and jumps in State whose shares an operator has restored.
	RestoredMarks int
	// recordedLost and shortLost are the latest Loss.RecordedMillis and Loss.ShortMillis in State, or a later Jump.ToMillis.
	recordedLost, shortLost int64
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

// Rank sorts the roster's nodes for one bucket, and returns how many come before the node r.Peers[pos]. The order follows a hash
// of the node and the bucket, so all nodes compute it alike without a message. The parameter low is the part of the bucket's ID
// that is hashed (see rule.LowHash).
func (r *Version) Rank(low uint64, pos int) int {
	mine := rule.Mix64(low ^ r.Hashes[pos])
	rank := 0
	for i, h := range r.Hashes[:r.Size] {
		if i == pos {
			continue
		}
		theirs := rule.Mix64(low ^ h)
		// Two nodes with the same rank could both get the last unit of a remainder, so the position breaks a tie.
		winsTie := theirs == mine && i < pos
		if theirs < mine || winsTie {
			rank++
		}
	}
	return rank
}

// First returns the position of the node whose Rank is 0.
func (r *Version) First(low uint64) (first int) {
	lowest := uint64(math.MaxUint64)
	for pos, h := range r.Hashes[:r.Size] {
		if mixed := rule.Mix64(low ^ h); mixed < lowest {
			first, lowest = pos, mixed
		}
	}
	return first
}

// Reserved returns [rule.Reserved] of a limit or a burst under r.
func (r *Version) Reserved(units int64) int64 { return rule.Reserved(units, r.Size, r.Whole) }

// Share returns how many units of the given limit belong to the node r.Peers[pos] (see [rule.Divide]). The parameter low identifies
// the bucket (see rule.LowHash). If r is nil or pos is not in [0, r.Size), the share is 0.
func (r *Version) Share(low uint64, pos int, limit int64) int64 {
	if r == nil || pos < 0 || pos >= r.Size {
		return 0
	}
	reserved := r.Reserved(limit)
	if n := int64(r.Size); reserved == 0 && limit%n == 0 {
		return limit / n // Rank would cost a hash for each node.
	}
	return rule.Divide(limit, reserved, r.Size, r.Rank(low, pos))
}

// Position returns the index of peer in r.Peers. It returns -1 if the peer is not listed or r is nil.
func (r *Version) Position(peer uint16) int {
	if r == nil {
		return -1
	}
	return slices.Index(r.Peers, peer)
}

// NewView builds the View of the replicated state s for the node whose ID is self. It adds all nodes to the peer table. If a
// roster names a node twice, the node counts once.
//
// The callback "lists" takes the SHA-256 of a handoff (a removed node's counts). It returns this node's copy of that handoff, or
// nil if there is none.
func NewView(s rule.State, peers *PeerTable, self string, lists func(list [32]byte) *Handoff) *View {
	v := &View{Horizon: s.HorizonMillis, State: s}
	for _, r := range s.Rosters {
		rv := Version{Index: r.Index, From: r.FromMillis, Self: -1, Whole: r.Whole}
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
			rv.IDs = append(rv.IDs, id)
		}
		rv.Size = len(rv.Peers)
		v.Rosters = append(v.Rosters, rv)
	}
	slices.SortStableFunc(v.Rosters, func(a, b Version) int { return cmp.Compare(a.Index, b.Index) })
	v.applyLeaves(s.Leaves, peers, self, lists)
	v.applyLosses(peers, self)
	return v
}

// Older reports whether v shows an earlier state of Raft's log than w. It compares three values that only ever grow: the horizon,
// the log index of the newest roster and the log index of the newest reset. The two indexes cannot fall, because the state always
// keeps its newest roster and its newest reset.
func (v *View) Older(w *View) bool {
	if w.Generations != nil {
		if v.Generations == nil || v.Generations.newest < w.Generations.newest {
			return true
		}
	}
	// The field Leave is the log index of the latest node removal. It only breaks ties, because it can fall: a log entry that
	// sets a roster may drop earlier removals from the state.
	order := cmp.Or(
		cmp.Compare(v.Horizon, w.Horizon),
		cmp.Compare(v.Newest(), w.Newest()),
		cmp.Compare(v.Leave, w.Leave),
	)
	return order < 0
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
// add up to more than the limit. So for a while after a roster change, both rosters are in force, and a node holds the smaller of
// its two shares: 4 if its share goes from 6 to 4, or from 4 to 6. If a node's share grows, the added capacity starts empty. It
// is filled at once only if a [SpendSummary] proves that the bucket has been idle long enough.

// Phase is a period in which this node's share of the token buckets does not change. A new phase begins when the node notices a
// change in the rosters in force, or in the shares that it has inherited. Phases are timed by the monotonic clock, so a jump of
// the wall clock never adds a token.
type Phase struct {
	// Mono is when the phase began, in monotonic nanoseconds.
	Mono int64
	// Full is true if this node's share of all token buckets was full when this period began. That is so in the first period of
	// a node that has never run before, and after an operator's order (rule.State.Refill).
	Full bool
	// Rosters holds the rosters in force. Shortly after a roster change, these are both the old and the new one. The node gets
	// the smallest share that any of them gives it, or no share if Rosters is empty.
	Rosters []Version
	// Inherits is true if the node also holds the shares that it has inherited from removed nodes.
	Inherits bool
	// Away is true if the node has no share of short buckets, because its stand-in may lend from them.
	Away bool
	// Unused is not nil once all nodes have switched to the newer of two Rosters. The buckets that it shows as unused then follow
	// that roster alone.
	Unused *SpendSummary
}

// Phases is the recent history of this node's share of the token buckets, as an immutable list of periods (see [Phase]). The last
// period in the list is the current one. The other fields tell when the node must check whether a new period has begun.
type Phases struct {
	List []Phase // oldest first, never empty
	// View is the replicated state from which the last element of List was computed. When the node gets a new View, it must check
	// its share again.
	View *View
	// Newest is the newest roster now in force, or nil if there is none. It points into View.Rosters.
	Newest *Version
	// From is a Unix time in milliseconds. If the wall clock steps back to before it, the node must check again which rosters are
	// in force.
	From int64
	// Until is when the rosters in force are next due to change, in Unix milliseconds.
	Until int64
	// UntilMono is the monotonic time at which the node's share grows by the shares that it has inherited from removed nodes. It
	// is HeirMono while the node waits for them, and rule.Forever otherwise.
	UntilMono int64
	// First identifies the oldest roster now in force, as its log index plus 1. It is 0 if no roster is in force.
	First uint64
	// Last identifies the newest roster now in force, as its log index plus 1. It is 0 if no roster is in force.
	Last uint64
	// Leave is the log index of the latest known handover from a removed node to an heir.
	Leave uint64
	// HeirMono is the monotonic time from which this node may use inherited shares. After each handover it waits until the
	// removed node's leases have ended.
	HeirMono int64
	// Refill is the highest rule.State.Refill that the node has seen, and Refilled is true if this process has obeyed one.
	Refill   uint64
	Refilled bool
	// AwayUntil is when Phase.Away ends, in Unix milliseconds.
	AwayUntil int64
	// Unused is the latest Phase.Unused that the node has seen.
	Unused *SpendSummary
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

// At returns the element of ps.List whose period contains the monotonic time mono. For a time before all periods, it returns the
// oldest.
func (ps *Phases) At(mono int64) *Phase { return &ps.List[ps.Index(mono)] }

// Roster returns the newest roster now in force, or nil if there is none.
func (ps *Phases) Roster() *Version { return ps.Newest }
