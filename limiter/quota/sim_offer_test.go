package quota_test

import (
	"slices"
	"time"
)

func init() { features = append(features, withNewCustomers) }

// withNewCustomers adds quotas while the nodes run, because only a first draw makes offers. In some schedules the nodes have so
// little room that they evict.
func withNewCustomers(w *world) {
	if w.config.Many != 1 {
		return
	}
	most := 4
	if w.config.MaxQuotas = 8; w.one(3) {
		most, w.config.MaxAllowances, w.cramped = 6, 7, true
	}
	w.onTick = append(w.onTick, func() {
		if w.inventor {
			// The inventor may leave only a quarter of a node's room, and the customers' bound is three quarters of that.
			most = w.config.MaxAllowances / 4 * 3 / 4
		}
		if len(w.customers()) >= most || w.upgrading || w.ticks < 10 || !w.one(pick(w.cramped, 4, 10)) {
			return
		}
		q := w.addSubject("customer")
		if w.cramped {
			q.id[8] = w.subjects[0].id[8] // an eviction looks only at the new entry's shard
			w.mono += int64(time.Second)
		}
		for _, n := range w.up() {
			if w.cramped || w.one(2) {
				w.send(n, &request{charges: []*charge{w.newCharge(q, q.limit, 1, 1)}})
			}
		}
	})
	w.onPoll = append(w.onPoll, w.chargeOnOffer)
	w.onCalm = append(w.onCalm, func() { // the last checks use the first subject
		i := slices.Index(w.subjects, oneOf(w, w.customers()...))
		w.subjects[0], w.subjects[i] = w.subjects[i], w.subjects[0]
	})
}

// chargeOnOffer sometimes charges a cost while a node has an offer that its item under way will replace.
func (w *world) chargeOnOffer(n *node) {
	self := n.Book().Holder(n.name)
	if w.calm || !w.overages || self == nil || n.pending == nil || n.leaving || n.visible != n.applied {
		return
	}
	for _, it := range n.pending.Items {
		q := w.subject(it.Quota)
		if it.Booking == nil && allowanceOf(w.log.record(n.applied, q), self.ID).ID > it.Allowance && w.one(4) {
			w.settle(n, w.newCharge(q, q.limit, 1, 1))
		}
	}
}
