package quota_test

import (
	"slices"

	"sluice/limiter/allowance"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// request is a client's request. It takes from all of its charges or from none, as in Limiter.Take.
type request struct {
	charges []*charge
	wake    chan struct{}
	pollAt  int64 // by the monotonic clock
	// arrivedAt is the true time, and arrivedMono the monotonic clock.
	arrivedAt, arrivedMono int64

	// Once all charges hold their units, the request waits holdFor ticks for other limits. It then runs for runFor ticks.
	holdFor, runFor int
	refusedByRate   bool
	since           int // the tick at which its present state began
	state           int
	outcome         rule.Outcome
}

// The states of a request.
const (
	waiting = iota
	holding
	running
	ended
)

type charge struct {
	allowance.Request
	subject *subject
	cost    int64 // after the answer
	waits   bool
	advance *event // set once it is admitted
}

func (w *world) newCharge(q *subject, limit, advance, cost int64) *charge {
	q.highest = max(q.highest, limit)
	c := rule.Charge{Bucket: q.bucket(), Quota: q.id, Rule: q.id.Rule(limit), Cost: advance}
	return &charge{Request: allowance.Request{Charge: c}, subject: q, cost: cost}
}

// send gives a request to a node. Like the limiter, it draws only if no quota refuses at once.
func (w *world) send(n *node, r *request) *request {
	r.wake, r.arrivedAt, r.arrivedMono, r.outcome = make(chan struct{}, 1), w.now, w.mono, rule.Admitted
	for _, c := range r.charges {
		w.trace("%s gets a request for %d of %s, limit %d", n.name, c.Charge.Cost, c.subject.name, c.Charge.Rule.Limit)
		c.Wake, c.waits = r.wake, true
		for _, other := range r.charges {
			c.Total += pick(other.subject == c.subject, other.Charge.Cost, 0)
		}
	}
	for _, mayWait := range []bool{false, true} {
		for _, c := range r.charges {
			if c.waits && r.outcome == rule.Admitted {
				if c.waits = n.Hold(w.clock(n), &c.Request, mayWait); !c.waits {
					w.decided(n, r, c)
				}
			}
		}
	}
	w.check(!n.Leaderless() || r.outcome != rule.Admitted || !slices.ContainsFunc(r.charges, func(c *charge) bool { return c.waits }),
		"a request waits, though %s knows that it has no leader", n.name)
	n.requests = append(n.requests, r)
	w.poll(n)
	return r
}

// poll moves a node's requests on as far as possible. One request's end can decide another.
func (w *world) poll(n *node) {
	for _, f := range w.onPoll {
		f(n)
	}
	for slices.ContainsFunc(n.requests, func(r *request) bool { return w.hear(n, r) }) ||
		slices.ContainsFunc(n.requests, func(r *request) bool { return w.step(n, r) }) {
	}
	n.requests = slices.DeleteFunc(n.requests, func(r *request) bool { return r.state == ended })
}

// hear polls a waiting request if it has got a signal or its timer is due, and reports whether it has done so.
func (w *world) hear(n *node, r *request) bool {
	if r.state != waiting || r.outcome != rule.Admitted || len(r.wake) == 0 && w.mono < r.pollAt {
		return false
	}
	if r.pollAt = rule.Forever; len(r.wake) > 0 {
		<-r.wake
	}
	for _, c := range r.charges {
		if !c.waits {
			continue
		}
		var next int64
		if c.waits, next = n.Poll(w.clock(n), &c.Request); c.waits {
			w.check(next > w.mono && next <= r.arrivedMono+int64(allowance.MaxWait), "a request waits for %d ns", next-r.arrivedMono)
			r.pollAt = min(r.pollAt, next)
		} else {
			w.decided(n, r, c)
		}
	}
	return true
}

// step takes a request to its next state, and reports whether that was due.
func (w *world) step(n *node, r *request) bool {
	t, next := w.clock(n), r.state+1
	switch {
	case r.state == ended:
		return false
	case r.outcome != rule.Admitted, r.state == holding && r.refusedByRate && w.ticks >= r.since+r.holdFor:
		w.trace("%s releases a request", n.name)
		r.forgetHolds()
		for _, c := range r.charges {
			n.Release(t, &c.Request)
		}
		next = ended
	case r.state == waiting && !slices.ContainsFunc(r.charges, func(c *charge) bool { return c.waits }):
	case r.state == holding && w.ticks >= r.since+r.holdFor:
		for _, c := range r.charges {
			w.trace("%s commits %d of %s", n.name, c.Charge.Cost, c.subject.name)
			w.check(n.Commit(t, &c.Request), "charge lost: Commit has failed")
			ticket := *rule.TicketOf(&c.Charge)
			if c.Charge.Estimate {
				c.advance.runs = true
				c.advance.estimate = c.Charge.Cost
				c.advance.heldIn = ticket.Charged - 1
			} else {
				w.committed(n, c, ticket)
			}
		}
	case r.state == running && w.ticks >= r.since+r.runFor && n.visible == n.applied: // the truth must know the era
		for _, c := range r.charges {
			w.settle(n, c)
		}
	default:
		return false
	}
	r.state, r.since = next, w.ticks
	return true
}

// open returns the units of a quota that the node's requests hold or wait for, or have just released. Requests that have begun to run at the
// tick since count too.
func (n *node) open(id quota.ID, since int) (units int64) {
	for _, r := range n.requests {
		for _, c := range r.charges {
			holds := r.state != running || r.since >= since || c.advance != nil && c.advance.runs
			units += pick(holds && c.Charge.Quota == id, c.Charge.Cost, 0)
		}
	}
	return units
}

// forgetHolds takes the units out of the truth that a request only holds.
func (r *request) forgetHolds() {
	for _, c := range r.charges {
		if c.advance != nil && (r.state < running || c.advance.runs) {
			c.advance.units = 0
		}
	}
}

// settle charges the true cost, with or without an advance.
func (w *world) settle(n *node, c *charge) {
	more := c.cost - pick(c.advance != nil, c.Charge.Cost, 0)
	held := c.advance != nil && c.advance.runs
	if more == 0 && !held {
		return
	}
	w.trace("%s settles %+d of %s", n.name, more, c.subject.name)
	ticket, writes, inDoubt := *rule.TicketOf(&c.Charge), n.journal.writes, n.AdmittedInDoubt()
	outcome, reason := n.Settle(w.clock(n), &c.Charge, c.cost)
	if outcome != rule.Admitted {
		w.check(c.subject.invented, "charge lost: Settle has answered %v, %v", outcome, reason)
		return
	}
	if held && w.overdue(n, c.subject, c.advance.heldIn) { // the cost counts like one without a request
		c.advance.runs, c.advance.units = false, 0
		c.advance, held, more = nil, false, c.cost
	}
	whole := held && w.keepsWholeCosts(c.subject)
	if held {
		c.advance.runs = false
		present := max(w.log.record(n.applied, c.subject).Part, c.subject.grid.At(n.Book().Time)) // the node may have renewed
		c.advance.outlived = c.advance.heldIn < c.subject.grid.First(present)
		c.advance.units = min(c.cost, c.Charge.Cost)
		ticket.Isolated = n.AdmittedInDoubt() > inDoubt // otherwise an allowance has paid
		w.committed(n, c, ticket)
		if more <= 0 {
			return
		}
		// The first write may be that of the advance. The log must not forget an outlived cost, as it may another booking.
		outlived := c.advance.outlived && !ticket.Isolated
		writes += pick(whole && !outlived, 0, 1)
	}
	w.settled(n, c, ticket, more)
	e := c.subject.events[len(c.subject.events)-1]
	if whole {
		e.part, e.earlier, e.period = c.advance.part, 0, pick(ticket.Isolated, c.advance.period, c.advance.heldIn)
	}
	if n.journal.writes > writes {
		n.journal.note(e)
	}
}
