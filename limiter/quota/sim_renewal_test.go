package quota_test

import (
	"slices"
	"sync/atomic"

	"sluice/limiter/quota"
)

func init() { features = append(features, withMidnights, withCoverChecked) }

// renewals counts the quotas' renewals that have reached the log, the schedules that have any, and the balances' renewals.
var renewals struct{ items, schedules, refills atomic.Int64 }

// withMidnights lets customers be active on all nodes shortly before a part ends, and brings more faults around that moment.
func withMidnights(w *world) {
	if !w.one(2) {
		return
	}
	w.onTick = append(w.onTick, func() {
		q := w.subjects[0]
		left := q.grid.End(q.grid.At(w.now)) - w.now
		if left > 2000 && w.one(8) {
			w.wait(left - 1000)
		}
		for _, n := range w.up() {
			if reportsRenewal(n.pending) && w.one(4) { // the reset may overtake that Sync
				w.reset(q)
			}
			if w.one(6) {
				w.send(n, &request{charges: []*charge{w.newCharge(q, q.limit, 1, 1)}, holdFor: w.IntN(2) * w.IntN(6)})
			}
		}
		n := oneOf(w, w.nodes...)
		if left < 500 && w.lossy && n != w.nodes[0] && w.one(12) {
			w.removeBeforeMidnight(n, q, left)
		}
		if w.now-q.grid.Begin(q.grid.At(w.now)) < 1000 {
			w.afterMidnight(n, q)
		}
	})
}

// reportsRenewal reports whether a Sync has units from before a renewal. s may be nil.
func reportsRenewal(s *quota.Sync) bool {
	return s != nil && slices.ContainsFunc(s.Items, func(it quota.Item) bool { return it.Renewal.Rise.Units > 0 })
}

// removeBeforeMidnight removes a node, which then gets a request in the next part before the record has changed. By chance, that is too rare.
func (w *world) removeBeforeMidnight(n *node, q *subject, left int64) {
	w.commit(w.removal(n))
	w.wait(left + maxSkew)
	w.commit(func(*quota.Rules) {})
	if n.process != nil && !n.leaving {
		w.learn(n, w.log.last())
		w.send(n, &request{charges: []*charge{w.newCharge(q, q.limit, 1, 1)}})
	}
}

// afterMidnight may cause a fault, or ask for one unit more than the new part has left.
func (w *world) afterMidnight(n *node, q *subject) {
	switch x := w.IntN(20); {
	case n.process == nil || n.leaving:
	case x < 2:
		w.harm(n, q)
	case x < 3 && w.lossy:
		w.kill(n)
		w.cutPower(n)
		w.start(n)
	case x < 5:
		tooMuch := max(q.limit+1-q.admittedIn(q.era(w.log.last()), q.grid.At(w.now), w.log.last()), 1)
		w.send(n, &request{charges: []*charge{w.newCharge(q, q.limit, tooMuch, tooMuch)}})
	}
}

// withCoverChecked checks after each entry that the load of a fixed window has all that nodes have admitted from allowances. So a
// schedule fails even if no other node goes on to spend those units again.
func withCoverChecked(w *world) {
	w.onCommit = append(w.onCommit, func() {
		index := w.log.last()
		book := w.log.book(index)
		for _, q := range w.subjects {
			if q.grid.Subwindows > 1 || w.upgrading || q.deleted {
				continue
			}
			window := w.log.record(index, q).Tally(q.id, book, w.off)
			window.Roll(q.grid.At(book.Time), 0)
			admitted := q.admittedIn(q.era(index), window.Part, index)
			w.check(admitted <= window.Load(), "over: %d of %s is admitted, and the load is %d", admitted, q.name, window.Load())
		}
	})
}

// countRenewals notes the renewals in a Sync.
func (w *world) countRenewals(s *quota.Sync) {
	for _, it := range s.Items {
		if it.Renewal.Successor == 0 {
			continue
		}
		if quota.IsBalance(it.Quota) {
			renewals.refills.Add(1)
			continue
		}
		renewals.items.Add(1)
		if !w.renewed {
			renewals.schedules.Add(1)
		}
		w.renewed = true
	}
}

// outIn returns what the nodes may spend in a part.
func outIn(r *quota.Record, part int64) (units int64) {
	for _, a := range r.Allowances {
		units += pick(a.Part == part, a.Out, 0)
	}
	return units
}

// checkSuccessors checks that an item has drawn ahead only free units.
func (w *world) checkSuccessors(q *subject, it *quota.Item) {
	r, old := w.log.record(w.log.last(), q), w.log.record(w.log.last()-1, q)
	ahead := outIn(r, r.Part+1)
	rises := it.Booking == nil && ahead > outIn(old, r.Part+1)
	w.check(!rises || ahead+r.SpentAhead <= it.Limit, "over: the log has given out %d of %d of the next part of %s", ahead, it.Limit, q.name)
}

// awayAhead returns the units of the next part whose nodes are down, or were lost too late to free them.
func (w *world) awayAhead(q *subject) int64 {
	r := w.log.record(w.log.last(), q)
	return w.stuck(q, r.Part+1) + r.SpentAhead
}

// hasUnits reports whether a holder has any units of a record.
func hasUnits(r *quota.Record, holder uint64) bool {
	return slices.ContainsFunc(r.Allowances, func(a quota.Allowance) bool { return a.Holder == holder && a.Out > 0 })
}
