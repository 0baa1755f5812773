package table

import (
	"math"
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// This file stores the transfer counters of grants in the records file. The giver's debit lasts a whole window, and the giver
// sends a grant only once. So without these records, the units would be lost once both nodes had restarted.
//
// Each counter has a slot. It counts as one of the sliding window's slots (see records_subwindows.go), in a lane for grants.
//
//	word 3  the receiver's incarnation, for a given grant <<36 | After mod 16 <<32 | the number of the subwindow
//	word 4  the rule.NodeHash of the peer
//	word 5  the total in milliunits
//
// A total that is too low or missing only wastes units. Versions below level 8 consider a file with such a slot damaged.

const (
	laneGrantReceived lane = 3 << 3
	laneGrantGiven    lane = 3<<3 | 1

	grantAfter = 32 // the bit position of After in word 3
	grantInc   = 36 // the bit position of the incarnation in word 3
)

// IsGrant reports whether a slot with this lane holds a grant's counter, and not a count of subwindows.
func (ln lane) IsGrant() bool { return ln == laneGrantReceived || ln == laneGrantGiven }

// grantRecord is the content of a grant's slot.
type grantRecord struct {
	n    int64  // the subwindow in which the grant is booked
	peer uint64 // the rule.NodeHash of the peer
	// counter has no Peer, because each process numbers its peers differently.
	counter wire.TransferCounter
}

// grant reads a grant's slot.
func (r *RecordFile) grant(slot int32) grantRecord {
	s := r.slot(slot)
	return grantRecord{n: r.firstSubwindow(slot), peer: s[4], counter: wire.TransferCounter{
		Kind: wire.TransferGrant, Out: r.lane(slot) == laneGrantGiven,
		Inc: s[3] >> grantInc, After: (uint8(s[3]>>grantAfter)-1)%rule.SlidingSubwindows + 1, Value: int64(s[5]),
	}}
}

// putGrant stores g in a slot of b, and returns the slot. It returns NoSlot if g needs a new slot and the file is half full. The
// rest of the file is for the counts, because a node without those has no share after a restart.
func (r *RecordFile) putGrant(b *Bucket, g grantRecord) int32 {
	ln, inc := laneGrantReceived, g.counter.Inc
	if g.counter.Out {
		ln = laneGrantGiven
	}
	if inc > math.MaxUint64>>grantInc {
		inc = 0 // the receiver takes 0 for one of its earlier processes, which is safe
	}
	after := uint64(g.counter.After % rule.SlidingSubwindows) // After is from 1 to 16
	content := [3]uint64{inc<<grantInc | after<<grantAfter | uint64(g.n), g.peer, uint64(g.counter.Value)}
	for _, slot := range b.Slots {
		if r.lane(slot) == ln && r.firstSubwindow(slot) == g.n && r.slot(slot)[4] == g.peer {
			r.set(r.at(slot)+3, content[0]) // first, or a crash could leave the higher total with the earlier After
			r.set(r.at(slot)+5, content[2])
			return slot
		}
	}
	if used, total := r.Usage(); 2*used >= total || g.n < 0 || g.n > math.MaxUint32 {
		return NoSlot
	}
	slot := r.popFree(b.Grid().Begin(b.Grid().Last(g.n)))
	if slot != NoSlot {
		r.assign(slot, b, algSubwindows<<shapeAlg|uint32(ln)<<shapeLane, content)
		b.Slots = append(b.Slots, slot)
	}
	return slot
}

// eraseGrants frees the slots of the grants that are booked in subwindow n of b.
func (r *RecordFile) eraseGrants(b *Bucket, n int64) {
	b.Slots = slices.DeleteFunc(b.Slots, func(slot int32) bool {
		ended := r.lane(slot).IsGrant() && r.firstSubwindow(slot) == n
		if ended {
			r.vacate(slot)
		}
		return ended
	})
}

// RecordsGrants reports whether the counters of b's grants can outlast a process. Those of short windows go to a stand-in instead.
func (b *Bucket) RecordsGrants() bool { return !b.Span.Short() }

// PersistGrant writes the transfer counter c of win to the records file, if c counts a grant. A giver must persist its debit first.
func (tb *Table) PersistGrant(b *Bucket, win *Subwindow, c *wire.TransferCounter) {
	if c.Kind == wire.TransferGrant && tb.Records != nil && b.RecordsGrants() {
		tb.Records.putGrant(b, grantRecord{n: win.N, peer: tb.Peers.At(c.Peer).Hash, counter: *c})
	}
}

// AttachGrant adds the slot of a grant's record to b, and reports whether it has. RestoreGrants reads the slot later.
func (tb *Table) AttachGrant(b *Bucket, r *Record) bool {
	if r.Slot == NoSlot {
		return false
	}
	if !r.grant.counter.Out && b.Grid().Aligned(r.N) <= tb.LostThrough {
		tb.Records.vacate(r.Slot) // a missing record might have shown that the units were spent
		return false
	}
	b.Slots = append(b.Slots, r.Slot)
	b.Open(r.N).Inexact = true // the slot is freed with this subwindow
	return true
}

// RestoreGrants raises the transfer counters of b's grants to their records. It reports false if a record names a peer that this
// process does not know yet.
func (tb *Table) RestoreGrants(b *Bucket) (complete bool) {
	complete = true
	for _, slot := range b.Slots {
		if !tb.Records.lane(slot).IsGrant() {
			continue
		}
		g := tb.Records.grant(slot)
		var known bool
		g.counter.Peer, known = tb.Peers.FindHash(g.peer)
		if !known {
			complete = false
			continue
		}
		w := b.Open(g.n)
		w.AddTransfer(g.counter, max(g.counter.Value-w.Transferred(g.counter), 0))
	}
	return complete
}
