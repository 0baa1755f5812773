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

// Version is a Roster prepared for the ledger. The first size elements of peers are the roster's nodes, each with its own
// share. After them come heirs that the roster does not name.
type Version struct {
	Index  uint64
	From   int64
	Size   int
	Peers  []uint16 // indexes in the peer table, in the roster's order
	Hashes []uint64 // NodeHash of each
	Self   int      // this node's place, -1 if it holds no share
	// Holds are the places whose shares each of peers has now, its own first; nil if each has its own.
	Holds          [][]int
	InheritedSlots []inheritedSlot // this node's
}

// View is the replicated state as the ledger sees it, immutable.
type View struct {
	Horizon     int64
	Rosters     []Version    // oldest first
	Generations *generations // nil for none
	Leave       uint64       // index of the newest leave
	// InheritedLeaves are the leaves whose shares this node has now, oldest first.
	InheritedLeaves []InheritedLeave
	Leavers         []uint16 // all nodes that have an heir
	// InheritedTo is beyond the marks of the leavers whose shares this node holds or once held; 0 for none.
	InheritedTo int64
}

// Governing returns the roster that governs a window beginning at begin, or nil.
func (v *View) Governing(begin int64) *Version {
	if i := v.IndexAt(begin); i >= 0 {
		return &v.Rosters[i]
	}
	return nil
}

// IndexAt is where the roster that governs ms stands, -1 for none.
func (v *View) IndexAt(ms int64) int {
	for i := len(v.Rosters) - 1; i >= 0; i-- {
		if v.Rosters[i].From <= ms {
			return i
		}
	}
	return -1
}

// Rank is the place of the node at pos in the bucket's rendezvous order: how many nodes come before it. All nodes reckon
// the same order from the roster and the bucket's name alone.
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

// Share is the part of limit that the node at pos holds: ⌊L/N⌋, and one more for the first L mod N nodes by
// the rendezvous order. It never falls as limit rises, so nodes that know different limits together hold at most the
// highest. A pos of -1 holds nothing.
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

// Position returns the peer's place in the roster, or -1.
func (r *Version) Position(peer uint16) int {
	if r == nil {
		return -1
	}
	return slices.Index(r.Peers, peer)
}

// NewView checks and translates a State. Nodes named twice count once. lists finds what this node stored for leavers.
func NewView(s rule.State, peers *PeerTable, self string, lists func(list [32]byte) *Handoff) *View {
	v := &View{Horizon: s.HorizonMillis}
	for _, r := range s.Rosters {
		rv := Version{Index: r.Index, From: r.FromMillis, Self: -1}
		for _, id := range r.Nodes {
			p, ok := peers.Add(id)
			if !ok {
				// Computing with fewer nodes than the others would make shares too great: hold none.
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

// Older reports whether v was read at an earlier log index than w. Horizon, newest roster and newest reset only ever grow: the
// latter are never dropped.
func (v *View) Older(w *View) bool {
	if w.Generations != nil && (v.Generations == nil || v.Generations.newest < w.Generations.newest) {
		return true
	}
	// In this order: leaves are dropped by an entry that sets a roster, so that the newest of a later state may be older.
	return cmp.Or(cmp.Compare(v.Horizon, w.Horizon), cmp.Compare(v.Newest(), w.Newest()), cmp.Compare(v.Leave, w.Leave)) < 0
}

// Newest is the index of the newest roster, 0 for none.
func (v *View) Newest() uint64 {
	if len(v.Rosters) == 0 {
		return 0
	}
	return v.Rosters[len(v.Rosters)-1].Index
}

// A token bucket has no windows that would say which roster governs. Rosters follow each other on it by the wall
// clock, and so that clocks within the skew bound cannot make two rosters hold at once: for a while after the one that
// is to govern has begun, a node holds the smallest part that any roster of that while gives it. Growth starts empty,
// until a census proves more.
//
// A phase is a time in which this node holds its part under the same rosters. Phases are noted on the monotonic clock, when
// they are noticed; so no step of the wall clock brings a token.
type Phase struct {
	Mono int64
	Full bool // buckets are full at its beginning: of the first phase alone
	// Rosters are those whose least part is held; none: nothing is held.
	Rosters  []Version
	Inherits bool // what others left to this node counts
}

// Phases is the node's history, immutable.
type Phases struct {
	List []Phase // oldest first, never empty
	// While the view is this one, nothing changes for wall-clock readings in [from, until) and monotonic readings before
	// UntilMono.
	View        *View
	Newest      *Version
	From, Until int64
	UntilMono   int64
	First, Last uint64 // index + 1 of the newest phase's rosters; 0 for none
	// Leave is the newest one known. What it brought counts from HeirMono on: by then all is over that the leaver lent.
	Leave    uint64
	HeirMono int64
	Wall     int64 // Unix milliseconds when the monotonic clock was 0
}

// Index is the place of the phase that holds at mono.
func (ps *Phases) Index(mono int64) int {
	i := len(ps.List) - 1
	for i > 0 && ps.List[i].Mono > mono {
		i--
	}
	return i
}

func (ps *Phases) At(mono int64) *Phase { return &ps.List[ps.Index(mono)] }

// Roster is the newest one whose parts are held, by all that is known of it; nil for none.
func (ps *Phases) Roster() *Version { return ps.Newest }
