package quota_test

import (
	"slices"
	"time"

	"sluice/limiter/allowance"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// runCalmly ends the faults, checks the counts, and then tries one thing that a calm cluster must do. The wall clocks move only
// where the code says so.
func (w *world) runCalmly() {
	w.heal()
	for _, f := range w.onHealed {
		f()
	}
	w.checkCounts()
	for _, f := range w.onCalm {
		f()
	}
	w.mono += int64(time.Second) // for that long, a node may repeat a refusal
	oneOf(w, w.useUp, w.useUp, w.payDebts, w.idle)(w.subjects[0])
}

// repair lets all late proposals arrive, and starts most nodes. Some nodes stay down for good.
func (w *world) repair() {
	w.trace("the faults end")
	w.calm, w.leaderSkew = true, 0
	w.deliver()
	w.now = max(w.now, w.log.book(w.log.last()).Time) // after a leader from the future, the clocks must catch up
	for _, n := range w.nodes {
		n.cut, n.skew = false, 0
		away := w.log.removed[n.name] || n != w.nodes[0] && w.one(6)
		if n.process != nil && (away || n.leaving) {
			w.kill(n)
		}
		if away {
			n.journal.lose(0)
		}
		if n.file.lost = away; !away && n.process == nil {
			w.start(n)
		}
	}
}

// heal ends the faults, and makes the nodes report.
func (w *world) heal() {
	w.repair()
	w.runUntilQuiet(0)
	book := w.log.book(w.log.last())
	for _, n := range w.nodes {
		if h := book.Holder(n.name); h != nil && n.process == nil {
			w.putInDoubt(w.log.last(), h.ID)
		}
	}
	if w.one(2) {
		w.recount()
	} else {
		w.rest(30 * time.Second)
	}
}

// recount makes the nodes report at once.
func (w *world) recount() {
	before := w.log.book(w.log.last()).Recount
	w.nodes[0].Recount()
	w.runUntilQuiet(0)
	book := w.log.book(w.log.last())
	for _, n := range w.up() {
		w.check(book.Recount > before && book.Holder(n.name).Counted == book.Recount, "%s does not answer a recount", n.name)
	}
}

// rest lets the monotonic clocks move on, and waits for the routine items.
func (w *world) rest(d time.Duration) {
	w.mono += int64(d)
	w.runUntilQuiet(time.Second + 2*allowance.TidyEvery)
}

// runUntilQuiet runs until no request is left, and nothing has been written for some time.
func (w *world) runUntilQuiet(d time.Duration) {
	busy := func(n *node) bool {
		return n.process != nil && (n.Pending() || n.woken || n.Journal.Len() > 0 || len(n.requests) > 0)
	}
	first := w.log.last()
	for until := w.mono + int64(d); w.mono <= until; {
		if w.tick(); len(w.network) > 0 || slices.ContainsFunc(w.nodes, busy) {
			until = w.mono + int64(d)
		}
		w.check(w.log.last() < first+200, "endless writes")
	}
}

// take sends requests to any nodes at the same time, and returns the worst verdict.
func (w *world) take(q *subject, costs ...int64) rule.Verdict { return w.takeAt(w.up(), q, costs...) }

func (w *world) takeAt(nodes []*node, q *subject, costs ...int64) (worst rule.Verdict) {
	var requests []*request
	for _, cost := range slices.DeleteFunc(costs, func(cost int64) bool { return cost <= 0 }) {
		requests = append(requests, w.send(oneOf(w, nodes...), &request{charges: []*charge{w.newCharge(q, q.limit, cost, cost)}}))
	}
	worst.Outcome = rule.Admitted
	for _, r := range requests {
		for r.state != ended {
			w.tick()
		}
		if r.outcome > worst.Outcome {
			worst = r.charges[0].Verdict
		}
	}
	return worst
}

func (w *world) mustPass(q *subject, promise string, costs ...int64) {
	v := w.take(q, costs...)
	w.check(v.Outcome == rule.Admitted, "%s: %v of %s, with the limit %d, gets %+v", promise, costs, q.name, q.limit, v)
}

// away returns the allowances in the present window whose nodes are down, but not lost.
func (w *world) away(q *subject) (units int64) {
	book := w.log.book(w.log.last())
	for _, a := range w.log.record(w.log.last(), q).Allowances {
		down := slices.ContainsFunc(w.nodes, func(n *node) bool {
			return n.process == nil && book.Holder(n.name) != nil && book.Holder(n.name).ID == a.Holder
		})
		units += pick(down && q.reaches(a.Part, q.grid.At(w.now)) && a.Part <= q.grid.At(w.now), a.Out, 0)
	}
	return units + q.reserved(w.log.record(w.log.last(), q), q.grid.At(w.now))
}

// useUp checks that any nodes can spend all that is left and no more, that a flood writes next to nothing, and that Retry-After is true.
func (w *world) useUp(q *subject) {
	// A charge brings the record to the present part.
	w.commit(func(*quota.Rules) {})
	w.tick()
	w.settle(w.nodes[0], w.newCharge(q, q.limit, 1, 1))
	w.recount()
	w.checkCounts()
	left, away := max(q.limit-used(w.log.record(w.log.last(), q)), 0), w.away(q)
	n := oneOf(w, w.up()...)
	remaining := n.Peek(w.clock(n), &w.newCharge(q, q.limit, 1, 1).Charge).Remaining
	var held int64 // by the requests that a silent node has last reported
	for _, a := range w.log.record(w.log.last(), q).Allowances {
		held += pick(q.inWindow(a.Part, q.grid.At(w.now)), min(a.Held, a.Out), 0)
	}
	w.check(held <= away, "stranded: %d stays held, and silent nodes have only %d", held, away)
	w.check(remaining == max(left-held, 0), "wrong Remaining: %d, and %d is left, of which %d is held", remaining, left, held)

	first := w.Int64N(max(left-away, 0) + 1)
	w.mustPass(q, "stranded", first, left-away-first)
	if book := w.log.book(w.log.last()); left > 0 && book.Time < book.ReportsDue && w.log.record(w.log.last(), q).Adoption.Reserved > 0 {
		v := w.take(q, 1)
		w.check(v.Outcome == rule.Undecided, "false 429: a report is on its way, and %s gets %+v", q.name, v)
		w.rest(0)
		return
	}
	w.check(w.take(q, 1).Outcome == rule.Refused, "over: %s passes after its last unit", q.name)
	w.rest(0)
	if left > 0 && away > 0 {
		// Only the log can tell that a silent node has the last units. The node then repeats its refusal for a second.
		w.takeAt([]*node{n}, q, 1)
		before := n.Stats()
		for range 8 {
			reason := w.takeAt([]*node{n}, q, 1).Reason
			wasRunning := reason == rule.ReasonRunning && held > 0
			w.check(reason == rule.ReasonSilent || wasRunning, "over: %s gives out the units of a silent node", q.name)
			w.tick()
		}
		after := n.Stats() // one empty Sync may end the node's offers
		w.check(after.Items == before.Items && after.Syncs <= before.Syncs+1, "a flood writes while a silent node has the last units")
		return
	}
	before, cost := w.log.last(), 1+w.Int64N(q.limit)
	v := w.take(q, cost, cost, cost)
	w.check(v.Outcome == rule.Refused && w.log.last() == before, "a flood writes %d entries, and gets %+v", w.log.last()-before, v)
	w.check(v.RetryAfter == rule.CeilDiv(v.ResetAtMillis-w.now, 1000), "wrong Retry-After at %d: %+v", w.now, v)
	// Units that a node still holds can delay the payment of a debt, so Retry-After is exact only without them.
	r := w.log.record(w.log.last(), q)
	if away+w.awayAhead(q) == 0 && (r.Owed == 0 || !slices.ContainsFunc(r.Allowances, func(a quota.Allowance) bool { return a.Out > 0 })) {
		w.now = v.ResetAtMillis - 1
		w.check(w.take(q, cost).Outcome == rule.Refused, "wrong Retry-After: %d of %s passes earlier", cost, q.name)
		w.now++
		w.mustPass(q, "wrong Retry-After", cost)
	}
}

// overspend sometimes leaves a debt of several windows.
func (w *world) overspend(q *subject) {
	if w.one(2) {
		w.settle(w.nodes[0], w.newCharge(q, q.limit, 1, 1+w.Int64N(5*q.limit)))
		w.rest(0)
	}
}

// relimit tells the record of a debtor its limit, as the leader's pass does.
func (w *world) relimit(q *subject) {
	book := w.log.book(w.log.last())
	c := &quota.Prune{At: book.Time}
	if r := w.log.record(w.log.last(), q); r.Owed > 0 && book.Strict {
		c.Relimits = []quota.Item{{Quota: q.id, Limit: q.limit, Dates: quota.DatesOf(q.id, c.At)}}
		w.commit(func(rules *quota.Rules) { must(rules.Prune(c)) })
		w.rest(0)
	}
}

// payDebts writes nothing until debts and losses must be over. The limit may have risen. A client that keeps within the limit by
// its own clock, with a margin of maxSkew on each side, is then never refused.
func (w *world) payDebts(q *subject) {
	w.overspend(q)
	q.limit *= oneOf[int64](w, 1, 3)
	w.relimit(q)
	for range rule.CeilDiv(w.log.record(w.log.last(), q).Owed, q.limit) + 1 {
		w.now = q.grid.End(q.grid.Last(q.grid.At(w.now) + 1))
	}
	w.now += horizonLead + 2*maxSkew
	sent := map[int64]int64{} // by the latest part in which it can count
	for range 3 {
		a, b := 1+w.Int64N(q.limit/2), 1+w.Int64N(q.limit/2)
		for w.now += w.Int64N(4 * maxSkew); ; w.now = q.grid.End(q.grid.At(w.now-maxSkew)) + maxSkew {
			total := a + b
			for part, units := range sent {
				total += pick(q.reaches(part, q.grid.At(w.now-maxSkew)), units, 0)
			}
			if total <= q.limit {
				break
			}
		}
		w.leaderSkew, oneOf(w, w.nodes...).skew = w.skew(false), w.skew(false)
		w.mustPass(q, "false 429", a, b)
		sent[q.grid.At(w.now+maxSkew)] += a + b
	}
}

// endOfParts returns when the present parts of all quotas have ended.
func (w *world) endOfParts() (end int64) {
	for _, q := range w.subjects {
		end = max(end, q.grid.End(q.grid.At(w.now)))
	}
	return end
}

// idle checks that nodes without requests return their allowances of ended parts, and free their memory.
// The leader then deletes what it can.
func (w *world) idle(q *subject) {
	w.overspend(q)
	w.now = w.endOfParts()
	w.rest(time.Hour)
	w.rest(time.Minute)
	book := w.log.book(w.log.last())
	for _, n := range w.up() {
		w.check(n.Len() == 0, "stranded: %s keeps %d idle quotas", n.name, n.Len())
		w.check(w.log.Get(quota.OffersKey(book.Holder(n.name).ID)) == nil, "stranded: %s keeps a list of offers", n.name)
		for _, q := range w.subjects {
			kept := allowanceOf(w.log.record(w.log.last(), q), book.Holder(n.name).ID).ID != 0
			w.check(!kept, "stranded: %s keeps an idle allowance of %s", n.name, q.name)
		}
	}
	w.now += w.Int64N(3 * q.grid.Length())
	w.prune()
	w.rest(0)
	w.checkCounts()
}
