package quota_test

import (
	"slices"

	"sluice/limiter/allowance"
	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

func init() { features = append(features, withStaleLeaders) }

// withStaleLeaders lets the log's time stand still for a while. Either a new leader has not checked its clock yet, or it has not raised
// the horizon. Older rules cannot tell the nodes of that.
func withStaleLeaders(w *world) {
	if w.loss%3 != 1 {
		return
	}
	w.onTick = append(w.onTick, func() {
		if w.one(20) {
			*oneOf(w, &w.uncheckedUntil, &w.horizonStuckUntil) = w.ticks + w.IntN(30)
		}
	})
}

// runEnd plays one event at the end of a window. No counts are lost and all clocks are right, so the final figures must be exact.
func runEnd(w *world) {
	w.level, w.calm, w.wild, w.wildLeader, w.fooled = w.highestLevel(), true, false, false, false
	for _, n := range w.nodes {
		n.skew = 0
	}
	q := w.subjects[0]
	for q.grid.Subwindows > 1 {
		q = w.addSubject("customer")
	}
	oneOf(w, w.spanEnd, w.spanEnd, w.lowerBeforeEnd, w.moveBillingDay, w.exceedAdvances, w.exceedAdvances, w.outlastPeriod)(q)
}

// pass runs for some ticks. The wall clocks stand still.
func (w *world) pass(ticks int) {
	for range ticks {
		w.tick()
	}
}

// goTo sets the wall clocks and the log's time.
func (w *world) goTo(millis int64) {
	w.now = millis
	w.commit(func(*quota.Rules) {})
	w.pass(4)
}

// begin sends a request that runs until its runFor is set to 0.
func (w *world) begin(c *charge) *request {
	r := w.send(oneOf(w, w.nodes...), &request{charges: []*charge{c}, runFor: 1 << 30})
	for r.state < running {
		w.tick()
	}
	return r
}

// spanEnd overspends a window while requests run, and ends them in a later window. Only what was really spent beyond the limit is a debt.
func (w *world) spanEnd(q *subject) {
	q.limit = 40 + w.Int64N(200)
	part := q.grid.At(w.now) + 1
	w.goTo(q.grid.End(part) - 1000)
	var (
		requests []*request
		advances int64
	)
	for range 1 + w.IntN(5) {
		advance := 1 + w.Int64N(q.limit/8)
		c := w.newCharge(q, q.limit, advance, oneOf(w, 0, w.Int64N(advance), advance))
		c.Charge.Estimate = !w.one(3)
		requests, advances = append(requests, w.begin(c)), advances+advance
	}
	windows := oneOf[int64](w, 1, 1, 1, 2)
	units := windows*q.limit - advances + w.Int64N(2*advances+1) - advances/2
	w.settle(oneOf(w, w.nodes...), w.newCharge(q, q.limit, 1, units))
	w.pass(60)

	w.goTo(q.grid.End(part + windows - 1))
	for _, r := range requests {
		switch n := oneOf(w, w.nodes...); w.IntN(8) {
		case 0:
			w.kill(n)
			w.start(n)
		case 1, 2, 3:
			w.take(q, 1)
		}
		w.pass(w.IntN(2) * w.IntN(40))
		r.runFor = 0
	}
	w.runUntilQuiet(0)
	w.take(q, 1) // so that the record is in the present window
	w.rest(0)
	w.recount()
	w.checkCounts()

	paid := min(q.sum(func(e *event) bool { return e.part == part }), windows*q.limit)
	want, got := q.sum(func(*event) bool { return true })-paid, used(w.log.record(w.log.last(), q))
	w.check(got >= want, "charge lost: the new window has %d, and not %d", got, want)
	// docs/reference/guarantees.md states this bound for requests that run through a whole window.
	w.check(got <= want+pick(windows > 1, advances, 0), "an estimate is charged: the new window has %d, and not %d", got, want)
}

// lowerBeforeEnd lowers a limit shortly before the window's end. A second after the next request, a node dies.
func (w *world) lowerBeforeEnd(q *subject) {
	q.limit = 10_000
	end := q.grid.End(q.grid.At(w.now) + 1)
	w.goTo(end - 1000)
	for _, n := range w.nodes {
		w.takeAt([]*node{n}, q, 1+w.Int64N(10))
	}
	earlier := w.begin(w.newCharge(q, q.limit, 1, 2))
	w.pass(w.IntN(2) * w.IntN(60))

	q.limit = w.newLimit()
	for range 1 + w.IntN(3) {
		w.take(q, 1)
	}
	w.pass(1000 / tickMillis)
	earlier.runFor = 0 // its settlement still has the old limit
	w.pass(4 + w.IntN(60))
	most := max(int64(float64(q.limit)*w.config.Allowance), 1)
	for _, a := range w.log.record(w.log.last(), q).Allowances {
		w.check(a.Out <= most, "large doubt: a node has %d of %d in part %d", a.Out, q.limit, a.Part)
	}
	if len(w.nodes) > 1 {
		w.kill(oneOf(w, w.nodes...))
	}
	w.goTo(end)
	w.mustPass(q, "stranded", q.limit-most)
}

// visit is a request for one unit, which has run at some time from arrivedAt to decidedAt.
type visit struct {
	allowance.Request
	arrivedAt, decidedAt int64
}

// billed is a monthly quota of an owner whose billing day changes.
type billed struct {
	*world
	charge rule.Charge
	visits []*visit
	ends   map[int64]int64 // of the periods that the log's time has left, by part
}

// moveBillingDay changes a billing day around the end of a month, with a slow call. Proposals are late and lost, and nodes lag.
func (w *world) moveBillingDay(*subject) {
	rl := rule.Rule{Algorithm: rule.FixedWindow, Window: int64(calendar.Month), Limit: 10_000}
	b := &billed{world: w, ends: map[int64]int64{}, charge: rule.Charge{
		Quota: rule.NewQuotaID("org", "month", rl, []byte("acme")), Rule: rl, Cost: 1,
		Terms: rule.Terms{Policy: &rule.QuotaPolicy{Name: "month"}, Subject: rule.Subject{Organization: "org", Owner: "acme"}},
	}}
	w.goTo(quota.DatesOf(b.charge.Quota, w.now).End - 30*tickMillis)
	b.visit(w.nodes[0])
	w.pass(4)
	w.onCommit = append(w.onCommit, b.checkEnds)

	w.calm = false
	callAt, day := w.IntN(40), 2+w.Int64N(27)
	var call *proposal
	for tick := 0; tick < 60 || b.charge.Terms.Billing == ""; tick++ {
		w.now += tickMillis
		if call != nil && w.ticks >= call.due {
			w.commit(call.apply)
			call = nil
		}
		if call == nil && tick >= callAt && b.charge.Terms.Billing == "" {
			call = &proposal{w.ticks + w.IntN(40), b.plan(day)}
		}
		b.visit(oneOf(w, w.nodes...))
		w.tick()
	}
	w.calm = true
	w.pass(40)
	w.recount()
	b.checkInvoice()
}

// visit sends a request, and commits it as soon as it is admitted.
func (b *billed) visit(n *node) {
	v := &visit{Request: allowance.Request{Charge: b.charge, Wake: make(chan struct{}, 1)}, arrivedAt: b.now}
	waits, done := n.Hold(b.clock(n), &v.Request, true), false
	poll := func(polled *node) {
		if done || polled != n {
			return
		}
		if waits {
			waits, _ = n.Poll(b.clock(n), &v.Request)
		}
		done = !waits
		if done && n.Commit(b.clock(n), &v.Request) {
			v.decidedAt = b.now
			b.visits = append(b.visits, v)
		}
	}
	poll(n)
	b.onPoll = append(b.onPoll, poll)
}

// plan computes the new dates as a proposer does, and returns the command. It changes nothing if the log refuses it.
func (b *billed) plan(day int64) func(*quota.Rules) {
	billing, _ := calendar.NewBilling(day, "")
	old := calendar.Cycle{Window: calendar.Month}
	cycle := old.Change(billing.Window(calendar.Month), b.now/1000, rule.Forever)
	billing = billing.With("month", calendar.Month, cycle)
	return func(rules *quota.Rules) {
		if rules.TooLate(old.Deadline(cycle)) {
			return
		}
		b.trace("the billing day changes to %+v", cycle)
		rules.Reschedule(slices.Concat(quota.IndexOf("org", "acme", "month"), b.charge.Quota[:]), string(billing))
		b.charge.Terms.Billing = billing
	}
}

// periods returns the quota's statements.
func (b *billed) periods() []quota.Statement {
	id, index := b.charge.Quota, b.log.last()
	var stored []quota.Statement
	for _, key := range b.log.keys(index) {
		if key[0] == quota.PeriodPrefix {
			stored = append(stored, must(quota.DecodeStatement([]byte(key), b.log.Get([]byte(key)))))
		}
	}
	return decoded[quota.Record](b.log, index, quota.RecordKey(id)).Statements(id, b.log.book(index), stored)
}

// checkEnds checks that a period which has ended keeps its end.
func (b *billed) checkEnds() {
	for _, p := range b.periods() {
		_, until := p.Bounds()
		if end, ended := b.ends[p.Part]; ended {
			b.check(until == end, "wrong periods: period %d has ended at %d, and now lasts until %d", p.Part, end, until)
		} else if until <= b.log.book(b.log.last()).Time {
			b.ends[p.Part] = until
		}
	}
}

// checkInvoice checks that each request is billed once, in a period in which it ran.
func (b *billed) checkInvoice() {
	var total int64
	for _, p := range b.periods() {
		from, until := p.Bounds()
		var most int64
		for _, v := range b.visits {
			most += pick[int64](v.decidedAt >= from && v.arrivedAt < until, 1, 0)
		}
		b.check(p.Served <= most, "wrong periods: %d requests ran from %d until %d, and %d are billed", most, from, until, p.Served)
		total += p.Served
	}
	b.check(total == int64(len(b.visits)), "wrong periods: %d of %d requests are billed", total, len(b.visits))
}
