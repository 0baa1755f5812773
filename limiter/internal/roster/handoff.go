package roster

import (
	"bytes"
	"cmp"
	"slices"
	"sync/atomic"

	"sluice/limiter/internal/rule"
)

// A node that leaves permanently hands what it holds to an heir: a list of the net of each bucket in each window whose counters it
// has, and its mark. Once a log entry names the two and the list, the heir's base grows by the leaver's in the windows that the
// list covers, and its net by what the list says; in windows that begin above the leaver's mark, in which the leaver never
// acted, it grows by the whole base. In a window at or below the mark that the list does not cover the leaver's spending is
// unknown, so the heir gets nothing.
//
// Lists are not merged: an heir that leaves in turn hands on the lists that it holds beside its own, because each covers other
// windows. What came by way of several nodes counts only if each of their lists covers the window.
//
// A sliding window is listed by parts. Its share counts only if the list covers every part of the runs in question.
// Windows shorter than a minute are not listed, because they end before the list arrives.

// HandoffList is one list of what a leaver spent, as its heir keeps it. It does not change except for entries, which go when
// all their windows are gone.
type HandoffList struct {
	Leaver string
	// The leaver had no counters for windows that begin at or below LostThrough. ended is the greatest clock reading that it
	// acted on, and slack is how long it kept windows. Windows that were gone by then are not covered.
	LostThrough, Ended, Slack int64
	Until                     int64                          // when the window after the last of the entries ends
	Entries                   atomic.Pointer[[]HandoffEntry] // sorted by bucket and window
}

// HandoffEntry is what a leaver's counters say of one bucket in one window, in grains.
type HandoffEntry struct {
	ID          rule.BucketID
	N           int64
	Used, Net   int64
	Limit       int64 // units, as last asked for there
	Span        rule.Span
	Alg         rule.Algorithm
	Overflow    bool // of an overflow cell: it stands for the buckets that have no entry
	Lost        bool // the leaver could not prove what it did
	WholeWindow bool // n names a whole sliding window (lists written below level 4)
}

func (e *HandoffEntry) Grid() rule.Grid {
	if e.WholeWindow {
		return rule.Grid{Span: e.Span, Subwindows: 1}
	}
	return rule.NewGrid(e.Span, e.Alg)
}

func (e *HandoffEntry) Compare(id *rule.BucketID, n int64) int {
	return cmp.Or(bytes.Compare(e.ID[:], id[:]), cmp.Compare(e.N, n))
}

// Handoff is what one node hands over: its own list first, then those that it inherited.
type Handoff struct {
	Lists []*HandoffList
}

func (q *Handoff) of(leaver string) *HandoffList {
	for _, i := range q.Lists {
		if i.Leaver == leaver {
			return i
		}
	}
	return nil
}

// Covers reports whether the leaver knew what it had done in a window.
func (i *HandoffList) Covers(w rule.Grid, n int64) bool {
	if i.OfPledges() && !w.Span.Pledged() {
		return false
	}
	return w.Length() >= RecordedMillis && w.Aligned(n) > i.LostThrough && w.End(n)+w.Length()+i.Slack > i.Ended &&
		(w.End(n)+w.Length() > i.Until || i.Entries.Load() != nil)
}

// Of returns the entries of a bucket.
func (i *HandoffList) Of(id rule.BucketID) []HandoffEntry {
	list := i.Entries.Load()
	if list == nil {
		return nil
	}
	from, _ := slices.BinarySearchFunc(*list, 0, func(e HandoffEntry, _ int) int { return bytes.Compare(e.ID[:], id[:]) })
	to := from
	for to < len(*list) && (*list)[to].ID == id {
		to++
	}
	return (*list)[from:to]
}

// InheritedLeave is a leave whose leaver's shares have come to this node, by way of others or not.
type InheritedLeave struct {
	Leaver    uint16
	HighWater int64
	List      *HandoffList // nil if this node does not have it (any more)
	// Next is the heir's own leave if the heir has left too, or -1 if the heir is this node.
	Next int
}

// inheritedSlot is a legacy that matters in the windows of a roster, and its leaver's place there, -1 for one that only
// others' shares came by way of.
type inheritedSlot struct{ Leave, Slot int }

// applyLeaves fills in what the leaves say: which legacies this node has, and who holds whose share under each roster.
func (v *View) applyLeaves(leaves []rule.Leave, peers *PeerTable, self string, lists func(list [32]byte) *Handoff) {
	if len(leaves) == 0 {
		return
	}
	v.Leave = leaves[len(leaves)-1].Index
	index := map[string]int{} // leaver -> legacy
	var mark int64
	for _, f := range leaves {
		if mark = max(mark, f.MarkMillis); f.Heir == self {
			v.InheritedTo = mark + 1 // the shares of any earlier leaver may have come along
		}
		if _, twice := index[f.Leaver]; twice || rule.FinalHeir(leaves, f.Leaver) != self {
			continue
		}
		p, ok := peers.Add(f.Leaver)
		if !ok {
			continue
		}
		index[f.Leaver] = len(v.InheritedLeaves)
		v.InheritedLeaves = append(v.InheritedLeaves, InheritedLeave{Leaver: p, HighWater: f.MarkMillis, Next: -1})
	}
	for _, f := range leaves {
		if p, ok := peers.Find(f.Leaver); ok {
			v.Leavers = append(v.Leavers, p)
		}
		k, mine := index[f.Leaver]
		if !mine {
			continue
		}
		// The list is with the one that came to this node itself.
		last := f
		if next, ok := index[f.Heir]; ok {
			v.InheritedLeaves[k].Next = next
			for last.Heir != self {
				last = leaves[slices.IndexFunc(leaves, func(g rule.Leave) bool { return g.Leaver == last.Heir })]
			}
		}
		if q := lists(last.List); q != nil {
			v.InheritedLeaves[k].List = q.of(f.Leaver)
		}
	}
	for i := range v.Rosters {
		v.Rosters[i].applyLeaves(v, leaves, peers, self)
	}
}

// applyLeaves computes which node holds which shares of the roster after some of its nodes have left.
func (r *Version) applyLeaves(v *View, leaves []rule.Leave, peers *PeerTable, self string) {
	var holds [][]int
	for slot := range r.Size {
		id := peers.At(r.Peers[slot]).ID
		heir := rule.FinalHeir(leaves, id)
		if heir == id {
			continue
		}
		p, ok := peers.Add(heir)
		if !ok {
			continue // a share whose holder cannot be asked does not count
		}
		if holds == nil {
			holds = make([][]int, len(r.Peers), len(r.Peers)+len(leaves))
			for i := range holds {
				holds[i] = []int{i}
			}
		}
		holds[slot] = nil
		pos := slices.Index(r.Peers, p)
		if pos < 0 {
			pos = len(r.Peers)
			r.Peers, r.Hashes = append(r.Peers, p), append(r.Hashes, peers.At(p).Hash)
			holds = append(holds, nil)
			if heir == self {
				r.Self = pos
			}
		}
		holds[pos] = append(holds[pos], slot)
	}
	r.Holds = holds
	for k := range v.InheritedLeaves {
		// A leaver without a place may hold what it borrowed, or a share that came by way of it.
		slot := -1
		if pos := slices.Index(r.Peers, v.InheritedLeaves[k].Leaver); pos >= 0 && pos < r.Size {
			slot = pos
		}
		r.InheritedSlots = append(r.InheritedSlots, inheritedSlot{Leave: k, Slot: slot})
	}
}

// Left reports whether the node at pos handed its share to another.
func (r *Version) Left(pos int) bool { return r.Holds != nil && len(r.Holds[pos]) == 0 }

// Holding is what the node at pos holds of limit, in units: its own share and those of the nodes that left it theirs.
func (r *Version) Holding(low uint64, pos int, limit int64) (sum int64) {
	if r == nil || pos < 0 {
		return 0
	}
	if r.Holds == nil {
		return r.Share(low, pos, limit)
	}
	for _, slot := range r.Holds[pos] {
		sum += r.Share(low, slot, limit)
	}
	return sum
}

// setEntries sorts and sets the entries.
func (i *HandoffList) setEntries(list []HandoffEntry) {
	slices.SortFunc(list, func(a, b HandoffEntry) int { return a.Compare(&b.ID, b.N) })
	for k := range list {
		i.Until = max(i.Until, list[k].Grid().End(list[k].N)+list[k].Span.Length())
	}
	i.Entries.Store(&list)
}

// AddsNode reports whether the newest roster has a node that the one before the change did not have.
func (v *View) AddsNode(old *View) bool {
	if len(v.Rosters) == 0 || len(old.Rosters) == 0 {
		return false
	}
	r, before := &v.Rosters[len(v.Rosters)-1], &old.Rosters[len(old.Rosters)-1]
	if r.Index == before.Index {
		return false
	}
	for pos, p := range r.Peers[:r.Size] {
		if pos != r.Self && !slices.Contains(before.Peers[:before.Size], p) {
			return true
		}
	}
	return false
}

// RecordedMillis is the shortest window that has records. After a restart shorter ones start again with the next
// window that begins above the mark, some seconds later.
const RecordedMillis = int64(60_000)

// OfPledges reports whether the list was made of a removed node's pledges. A node's own list always has slack.
func (i *HandoffList) OfPledges() bool { return i != nil && i.Slack == 0 }
