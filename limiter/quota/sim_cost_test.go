package quota_test

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// keepsWholeCosts reports whether the whole cost of an estimate belongs to the window that has admitted it.
func (w *world) keepsWholeCosts(q *subject) bool {
	return q.grid.Subwindows == 1
}

// overdue reports whether a period has stopped waiting for a node's running requests.
func (w *world) overdue(n *node, q *subject, part int64) bool {
	return w.keepsWholeCosts(q) && quota.HasPeriods(q.id) && w.clock(n).Millis > q.grid.End(part)+rule.DayMillis
}

// servedIn returns what a calendar period has on its invoice.
func (w *world) servedIn(q *subject, part int64) int64 {
	r := w.log.record(w.log.last(), q)
	return decoded[quota.Period](w.log, w.log.last(), quota.PeriodKey(q.id, part)).Served + pick(r.Part == part, r.Period.Served, 0)
}

// exceedAdvances lets requests cost far more than their advances, shortly before and after their window's end. Reports are delayed
// over that end. Either the limit is lowered there, or nodes are killed. The next window gets only what exceeds the first one's limit.
func (w *world) exceedAdvances(q *subject) {
	limit, part, lowers := 200+w.Int64N(2000), q.grid.At(w.now)+1, w.one(2)
	q.limit = limit
	w.goTo(q.grid.End(part) - 1000)
	requests := make([]*request, 1+w.IntN(10))
	mean := limit / int64(len(requests))
	spread := oneOf(w, 0, mean/2)
	for i := range requests {
		c := w.newCharge(q, limit, 1+w.Int64N(4), mean-spread+w.Int64N(2*spread+1))
		c.Charge.Estimate = true
		requests[i] = w.begin(c)
	}
	w.take(q, 1) // a node may have an allowance without a running request
	finish := func(requests []*request) {
		for _, r := range requests {
			switch n := oneOf(w, w.nodes...); {
			case w.one(3):
				n.cut = !n.cut
			case !lowers && w.one(8):
				w.kill(n)
				w.start(n)
			}
			r.runFor = 0
			w.pass(1 + w.IntN(2)*w.IntN(40))
		}
	}
	early := w.IntN(len(requests) + 1)
	finish(requests[:early])

	w.now = q.grid.End(part) // the log's time follows with the next entry
	q.limit = pick(lowers, w.newLimit(), limit)
	w.watchClosing(q, part)
	var later int64 // what the next window serves itself
	for range w.IntN(3) {
		w.settle(oneOf(w, w.nodes...), w.newCharge(q, q.limit, 1, 1))
		later++
		w.pass(w.IntN(8))
	}
	w.nodes[0].Recount()
	finish(requests[early:])
	for _, n := range w.nodes {
		n.cut = false
	}
	w.rest(0)
	w.settle(w.nodes[0], w.newCharge(q, q.limit, 1, 1)) // so that the record is in the present window
	later++
	w.rest(0)
	w.recount()
	w.checkCounts()

	first := q.sum(func(*event) bool { return true }) - later
	if quota.HasPeriods(q.id) {
		got := [2]int64{w.servedIn(q, part), w.servedIn(q, part+1)}
		w.check(got == [2]int64{first, later}, "wrong periods: the invoices have %v, and not %d and %d", got, first, later)
	}
	want, got := later+max(first-limit, 0), used(w.log.record(w.log.last(), q))
	w.check(got == want, "wrong window: the new window has %d, and not %d", got, want)
}

// watchClosing checks from now on that a period which has ended does not change after it has become final.
func (w *world) watchClosing(q *subject, part int64) {
	mark, billed := w.log.book(w.log.last()).Recount, int64(-1)
	w.onCommit = append(w.onCommit, func() {
		served := w.servedIn(q, part)
		w.check(billed < 0 || billed == served, "wrong periods: period %d has closed with %d, and now has %d", part, billed, served)
		h := quota.History{Quota: q.id, Book: w.log.book(w.log.last()), Record: w.log.record(w.log.last(), q)}
		if _, final := h.Pending(part, mark); final && !h.Book.AwaitsBookings(q.grid.End(part), mark) {
			billed = served
		}
	})
}

// outlastPeriod ends requests one by one, before and after their period has stopped waiting for them.
func (w *world) outlastPeriod(q *subject) {
	for !quota.HasPeriods(q.id) {
		q = w.addSubject("customer")
	}
	q.limit = 1000
	part := q.grid.At(w.now) + 1
	w.goTo(q.grid.End(part) - 1000)
	requests := make([]*request, 1+w.IntN(5))
	for i := range requests {
		c := w.newCharge(q, q.limit, 1+w.Int64N(20), w.Int64N(100))
		c.Charge.Estimate = true
		requests[i] = w.begin(c)
	}
	w.goTo(q.grid.End(part))
	w.watchClosing(q, part)
	for _, r := range requests {
		w.goTo(w.now + w.Int64N(rule.DayMillis))
		if w.one(4) {
			w.reset(q)
		}
		w.nodes[0].Recount()
		w.pass(20)
		r.runFor = 0
		w.pass(20)
	}
	w.recount()
	w.checkCounts()
}
