package roster

import (
	"bytes"
	"cmp"
	"slices"
	"sync/atomic"

	"sluice/limiter/internal/rule"
)

// A node that leaves permanently (the leaver) hands its shares to another node (the heir). The handoff consists of the leaver's
// high-water mark and a list of its spending. For each bucket and window with counters, the list has the leaver's net (used +
// given − received). The handoff takes effect with a log entry, called a leave, that names the leaver, the heir and the list.
// What the heir gets depends on the window:
//
//   - If the window begins after the high-water mark, the leaver never acted in it. The heir gets the leaver's whole share.
//   - If the list covers the window, the heir adds the leaver's share to its own share, and the listed net to its own net.
//   - Otherwise the leaver's spending is unknown, and the heir gets nothing.
//
// Lists are never merged, because each covers different windows. An heir that leaves in turn passes on the lists that it holds,
// together with its own. If a share went from A to B and then to C, C may use it only in windows that both A's and B's lists
// cover.
//
// A sliding window is listed by subwindows. To use the share in subwindow 20, the heir needs a complete list for every window
// that contains subwindow 20. These windows span the subwindows 5 to 35. Windows shorter than a minute are not listed, because
// they end before the list arrives. The list also has the grants that the leaver received, because their givers stay debited.

// HandoffList is the heir's copy of what one removed node (the leaver) has spent. All fields but Entries are immutable. Times are
// Unix milliseconds.
type HandoffList struct {
	Leaver string
	// LostThrough is a time in Unix milliseconds. The removed node had no counters for windows that begin at or before it, for
	// example after a power loss. The list is incomplete for those windows.
	LostThrough int64
	// Ended is the latest time at which the removed node acted, by its own clock. By then it may have dropped the counters of old
	// windows, so the list is incomplete for those windows. The field Slack says how long it kept counters.
	Ended int64
	// Slack is the removed node's margin for clock differences, in milliseconds. After a window had ended, that node kept the
	// window's counters for one more window length plus this margin. With a margin of 2 s, it kept the counters of the minute
	// that ends at 12:00:00 until 12:01:02.
	Slack int64
	// Until is when the list expires: one window length after its latest subwindow has ended. From then on, no entry affects a
	// decision.
	Until int64
	// Entries is sorted by bucket ID and subwindow. It is set to nil once the list has expired (see the field Until).
	Entries atomic.Pointer[[]HandoffEntry]
}

// HandoffEntry holds the counters that a removed node (the leaver) had for one subwindow of one bucket.
type HandoffEntry struct {
	ID    rule.BucketID
	N     int64 // the subwindow's number
	Used  int64 // the milliunits that the leaver admitted
	Net   int64 // the leaver's used + given − received, in milliunits
	Limit int64 // the bucket's limit in units, as the leaver last saw it
	Span  rule.Span
	Alg   rule.Algorithm
	// Overflow is true if the entry belongs to an overflow bucket, which counts several buckets together. The entry then applies
	// to each of those buckets that has no entry of its own.
	Overflow bool
	// Lost is true if the leaver could not prove what it had spent in the window.
	Lost bool
	// WholeWindow is true if the entry has one count for a whole sliding window. The field N is then the number of a window, not
	// of a subwindow. Only old releases wrote such entries: those below compatibility level 4 (see docs/operate/nodes.md#upgrading).
	WholeWindow bool
	// Granted is the milliunits that peers granted to the leaver in this subwindow, after a roster change. They are part of its
	// share from subwindow N+GrantedAfter on. Both fields are 0 if there is no grant.
	GrantedAfter uint8
	Granted      int64
}

// Grid returns the grid on which e.N counts: whole windows, or the subwindows of a sliding window.
func (e *HandoffEntry) Grid() rule.Grid {
	if e.WholeWindow {
		return rule.Grid{Span: e.Span, Subwindows: 1}
	}
	return rule.NewGrid(e.Span, e.Alg)
}

// Compare returns -1, 0 or +1 if e sorts before, at or after an entry with the given bucket ID and subwindow number.
func (e *HandoffEntry) Compare(id *rule.BucketID, n int64) int {
	return cmp.Or(bytes.Compare(e.ID[:], id[:]), cmp.Compare(e.N, n))
}

// Handoff is everything that a removed node hands to its heir: first the list of its own spending, then the lists that it had
// inherited from other nodes.
type Handoff struct {
	Lists []*HandoffList
}

// of returns the list with the spending of the given removed node, or nil if h has no such list.
func (h *Handoff) of(leaver string) *HandoffList {
	for _, l := range h.Lists {
		if l.Leaver == leaver {
			return l
		}
	}
	return nil
}

// OfPledges reports whether an old release has built the list from the pledges of a removed node. Such a list has no counters. It is
// marked by l.Slack == 0. In any other list, that field (a margin for clock differences) is positive. l may be nil.
func (l *HandoffList) OfPledges() bool { return l != nil && l.Slack == 0 }

// Covers reports whether the list shows all that the removed node spent in subwindow n of the grid g.
func (l *HandoffList) Covers(g rule.Grid, n int64) bool {
	if l.OfPledges() {
		return false
	}
	// Wherever the list may lack an entry, the heir would take the leaver's spending for 0 and spend it again.
	if g.Length() < rule.RecordedMillis || g.Aligned(n) <= l.LostThrough {
		return false // the leaver lists no such window, or had lost its counters
	}
	expires := g.End(n) + g.Length()
	if expires+l.Slack <= l.Ended {
		return false // the leaver may have dropped its counters
	}
	// Once the entries are freed, the list covers only the subwindows that are too late to have had one.
	return expires > l.Until || l.Entries.Load() != nil
}

// Dropped reports whether the removed node had recorded subwindow n of the grid g, but may have dropped its counters since. That
// concerns an open window if the node's clock was far ahead, or if a stand-in has not returned the counters. l may be nil.
func (l *HandoffList) Dropped(g rule.Grid, n int64) bool {
	return l != nil && !l.OfPledges() && g.Length() >= rule.RecordedMillis && g.End(n)+g.Length()+l.Slack <= l.Ended
}

// Of returns the entries of the bucket with the given ID, in the order of their subwindows.
func (l *HandoffList) Of(id rule.BucketID) []HandoffEntry {
	list := l.Entries.Load()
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

// InheritedLeave describes a removed node (the leaver) whose shares this node holds. The shares came either directly, or through
// other heirs that have left too.
type InheritedLeave struct {
	Leaver       uint16       // the leaver's index in the PeerTable
	LatestWindow int64        // in Unix milliseconds; the leaver did not act in any window that begins later
	List         *HandoffList // what the leaver spent, or nil if this node does not have the list
	// Loss is what the replicated state says about the leaver's missing counters, or nil.
	Loss *rule.Loss
	// LoansEnded is true if the grants and unused loans in List may count as spent. An heir may have spent them and lost its counters. A
	// restore has since waived those counters. A restore gives back only shares, because it announces no more.
	LoansEnded bool
	// Next is -1 if the leaver handed its shares directly to this node. Otherwise they went to another heir that has left too,
	// and Next is the index of that heir in View.InheritedLeaves.
	Next int
}

// inheritedSlot locates an inherited share in one roster. The share belonged to a removed node (the leaver).
type inheritedSlot struct {
	Leave int // an index in View.InheritedLeaves
	Slot  int // the leaver's position in the roster, or -1 if the roster gives the leaver no share
}

// applyLeaves fills in the parts of v that depend on removed nodes: whose shares this node has inherited, and which node holds
// which share under each roster.
func (v *View) applyLeaves(leaves []rule.Leave, peers *PeerTable, self string, lists func(list [32]byte) *Handoff) {
	if len(leaves) == 0 {
		return
	}
	v.Leave = leaves[len(leaves)-1].Index
	index := map[string]int{} // maps a leaver's ID to its index in v.InheritedLeaves
	var highWater int64
	for _, f := range leaves {
		highWater = max(highWater, f.MarkMillis)
		if f.Heir == self {
			// This node is the heir, so its counts may include the removed node's spending. That node may itself have inherited
			// from any node that was removed earlier. None of them spent after its own high-water mark, so the latest of these
			// marks bounds the windows with inherited spending.
			v.InheritedTo = highWater + 1
		}
		if _, twice := index[f.Leaver]; twice || rule.FinalHeir(leaves, f.Leaver) != self {
			continue
		}
		p, ok := peers.Add(f.Leaver)
		if !ok {
			continue
		}
		index[f.Leaver] = len(v.InheritedLeaves)
		v.InheritedLeaves = append(v.InheritedLeaves, InheritedLeave{Leaver: p, LatestWindow: f.MarkMillis, Next: -1})
	}
	for _, f := range leaves {
		if p, ok := peers.Find(f.Leaver); ok {
			v.Leavers = append(v.Leavers, p)
		}
		k, mine := index[f.Leaver]
		if !mine {
			continue
		}
		// If A left its share to B, and B left it to this node, then A's list is inside B's handoff. So follow the chain of heirs
		// to the handoff that this node received.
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
			continue // the peer table is full, so the heir cannot be asked and the share is left out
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
			r.Peers = append(r.Peers, p)
			r.Hashes = append(r.Hashes, peers.At(p).Hash)
			holds = append(holds, nil)
			if heir == self {
				r.Self = pos
			}
		}
		holds[pos] = append(holds[pos], slot)
	}
	r.Holds = holds
	for k := range v.InheritedLeaves {
		// List the removed node even if this roster gives it no share. It may still have borrowed units, or have passed on the
		// share of another removed node.
		slot := -1
		if pos := slices.Index(r.Peers, v.InheritedLeaves[k].Leaver); pos >= 0 && pos < r.Size {
			slot = pos
		}
		r.InheritedSlots = append(r.InheritedSlots, inheritedSlot{Leave: k, Slot: slot})
	}
}

// Left reports whether the node at position pos has left and handed its share to an heir.
func (r *Version) Left(pos int) bool { return r.Holds != nil && len(r.Holds[pos]) == 0 }

// Holder returns the position of the node that holds the share of the node at position slot: that node itself, or its heir.
func (r *Version) Holder(slot int) int {
	for pos, slots := range r.Holds {
		if slices.Contains(slots, slot) {
			return pos
		}
	}
	return slot
}

// Holding returns how many units of the given limit one node holds: its own share plus the shares that it has inherited. The
// parameter pos is the node's position in the roster, and low is a hash of the bucket's ID (rule.LowHash). If r is nil or pos is
// negative, the result is 0.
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

// setEntries sorts the given entries, stores them in l.Entries and computes l.Until.
func (l *HandoffList) setEntries(list []HandoffEntry) {
	slices.SortFunc(list, func(a, b HandoffEntry) int { return a.Compare(&b.ID, b.N) })
	for k := range list {
		l.Until = max(l.Until, list[k].Grid().End(list[k].N)+list[k].Span.Length())
	}
	l.Entries.Store(&list)
}

// AddsNode reports whether another node has joined since the view old. It compares the newest rosters of the two views.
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
