package debt

import (
	"slices"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

const (
	// reviewNanos is the time between two reviews of this node's debt, if its account's budget suffices.
	reviewNanos = int64(time.Second)
	// silentRounds is how many of a peer's regular reports of a debt may be missed. After that, this node asks the peer about the
	// debt, or drops the debt if nothing is owed any more.
	silentRounds = 3
)

// review is the result of looking at the debts that are due for it.
type review struct {
	own     []*debt                    // the debts of this node to report again
	overdue map[uint64][]wire.DebtNote // the debts to ask about, by the hash of the owing node's ID
}

// reviewDebts drops ended debts, resends this node's debts to the peers, and queries peers whose reports are overdue.
func (co *Collector) reviewDebts(t rule.Instant, peers []uint16) {
	reviews, points := &co.Debts.reviews, int64(max(len(peers), 1))
	r := review{overdue: map[uint64][]wire.DebtNote{}}
	for _, q := range reviews.begin(t.Mono) {
		for d, n := reviews.next(q, t.Mono, 0); d != nil; d, n = reviews.next(q, t.Mono, points) {
			round := reviewNanos * (1 + int64(n)*points/pointsPerSecond)
			co.reviewOne(t, d, round, &r)
		}
		reviews.end(q)
	}
	for some := range slices.Chunk(r.own, notesPerPacket) {
		co.sendAgain(t, some, peers)
	}
	for _, p := range peers {
		co.sendNotes(co.PackNotes(t, typeDebtQuery, r.overdue[co.Ledger.Peers.At(p).Hash]), p)
	}
}

// reviewOne reviews d, and sets the time of its next review. round is the time that a node needs to report all debts of d's
// account, in nanoseconds.
func (co *Collector) reviewOne(t rule.Instant, d *debt, round int64, r *review) {
	ds, sh, v := &co.Debts, d.shard, co.Ledger.View.Load()
	sh.mu.Lock()
	defer sh.mu.Unlock()
	next := t.Mono
	switch {
	case !sh.has(d):
		return
	case d.Generation < generation(v, d.Bucket):
		ds.remove(sh, d)
		return
	case d.Origin == co.Ledger.SelfHash:
		if d.payment.queue == nil { // the debt comes from the file
			ds.payments.set(&d.payment, d, t.Mono, 0)
		}
		// A peer that has missed the note admits requests as if nothing were owed, so the note is repeated.
		if t.Mono-d.sentAt >= reviewNanos/2 && co.Ledger.Disabled.Keeps(rule.RepeatNotes) {
			d.sentAt = t.Mono
			r.own = append(r.own, d)
		}
	case t.Mono-d.sentAt < silentRounds*round:
		// The account may shrink, which makes its rounds shorter. So do not wait for all the rounds at their present length.
		next += round - reviewNanos
	case sh.Owed(d, 0, min(t.Millis, v.Horizon)) == 0: // A clock beyond the horizon must not end the debt early.
		ds.remove(sh, d)
		return
	default:
		d.sentAt = t.Mono
		r.overdue[d.Origin] = append(r.overdue[d.Origin], d.DebtNote)
	}
	// Reviews are due at whole seconds, so that their notes share packets.
	ds.reviews.set(&d.review, d, (next/reviewNanos+1)*reviewNanos, 0)
}

// sendAgain reports some debts of this node in one packet. It takes the packet's sequence number before it reads the debts. So the
// report of any later change has a higher number.
func (co *Collector) sendAgain(t rule.Instant, debts []*debt, peers []uint16) {
	b := wire.AppendHeader(nil, co.Ledger.Header(TypeDebts, t))
	for _, d := range debts {
		sh := d.shard
		sh.mu.Lock()
		if sh.has(d) {
			b = wire.AppendTenantNote(b, &d.DebtNote)
		}
		sh.mu.Unlock()
	}
	if len(b) > wire.HeaderLen {
		co.sendNotes([][]byte{b}, peers...)
	}
}

// SetState follows the replicated state, which the ledger must have received already. It drops the debts of buckets that were
// reset. Their review may come too late for that, because the state does not list a reset forever.
func (co *Collector) SetState(s *rule.State) {
	v := co.Ledger.View.Load()
	for i := range s.Resets {
		id := s.Resets[i].Bucket
		sh := co.Debts.Shard(&id)
		if sh.count.Load() == 0 {
			continue
		}
		sh.mu.Lock()
		for _, d := range slices.Clone(sh.buckets[id]) {
			if d.Generation < generation(v, id) {
				co.Debts.remove(sh, d)
				co.Debts.wakeCollector() // the collector saves the change
			}
		}
		sh.mu.Unlock()
	}
}
