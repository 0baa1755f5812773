package quota_test

import (
	"cmp"
	"maps"
	"slices"

	"sluice/limiter/allowance"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// subject is one quota, with the truth about it, which no node sees.
type subject struct {
	name     string
	id       quota.ID
	grid     rule.Grid
	level    *uint64 // the cluster's
	limit    int64
	highest  int64 // of all its limits so far
	invented bool  // by the tenant that goes beyond its bounds
	events   []*event
	resets   []int // their indexes in the log; each begins a new era
	deleted  bool  // its record has been deleted at some time
}

// event is a change of what a quota has served or lost.
type event struct {
	kind        int
	units, part int64 // units is negative for a refund
	era         int
	limit       int64 // of an advance
	earlier     int64 // by how many parts an overage's request was admitted before it
	index       int   // an advance was admitted by the state after this entry, or an earlier one
	at          int64 // the true time of an advance, also for its refund
	strict      bool  // its node knew that windows are strict
	committed   bool  // the request has spent the advance that it held
	file        *file
	process     *process
	// volatile means that a refund's record is gone. forfeit means that it need not count at all.
	volatile, forfeit bool
	// blind means that the node could not tell whether a later reset came before or after the event.
	blind bool
	// booked means that the event is in a booking. If period is not 0, the event must count in that calendar period.
	booked bool
	period int64
	// estimate is what a request has held in the part heldIn, if it spends only its cost. runs is true until that cost is known.
	estimate, heldIn int64
	runs             bool
	// outlived means that the cost became known after the estimate's window had ended. It may be owed then, like an overage.
	outlived bool
}

// The kinds of events.
const (
	advance = iota // admitted within the limit
	overage        // charged after the answer, or admitted without the log; it counts in its part or in a later one
	refund
	doubt // the rest of a lost allowance
)

func (q *subject) era(index int) int {
	n, _ := slices.BinarySearch(q.resets, index+1)
	return n
}

func (q *subject) inWindow(part, last int64) bool { return part >= q.grid.First(last) && part <= last }

// sum adds up the events for which counts is true.
func (q *subject) sum(counts func(*event) bool) (units int64) {
	for _, e := range q.events {
		if counts(e) {
			units += e.units
		}
	}
	return units
}

// least returns what the log must know to be used in the window that ends with the part last, once the nodes have reported.
//
// An overage of an earlier window counts too, as far as the windows since then cannot have paid it.
func (q *subject) least(era int, last int64) int64 {
	since := func(first int64) int64 {
		return q.sum(func(e *event) bool {
			if e.booked && e.kind == overage && e.part < q.grid.First(last) { // the log may have forgotten what its window has spent
				return false
			}
			if e.kind == doubt {
				return false
			}
			uncovered := e.kind == overage || e.outlived // no allowance is in doubt for these units if their file is lost
			inWindows := e.part >= first && (e.part <= last || e.kind == refund)
			return e.era == era && inWindows && !(uncovered && e.file.lost)
		})
	}
	first := q.grid.First(last)
	least := since(first)
	for _, e := range q.events {
		if e.kind == overage && e.part < first {
			least = max(least, since(e.part)-rule.CeilDiv(first-e.part, q.grid.Subwindows)*q.highest)
		}
	}
	return least
}

// most returns what can count as used in the windows that end with the part last or later. reported means that the nodes have reported.
func (q *subject) most(era int, last int64, reported bool) int64 {
	return q.sum(func(e *event) bool {
		if e.runs { // it is only held
			return false
		}
		if e.kind == overage {
			return e.era >= era || e.blind || e.process.killed || q.deleted
		}
		moves := e.estimate > 0 && q.grid.Subwindows > 1 // to a later part, with its allowance
		if moves || e.outlived {
			return e.era >= era
		}
		return e.era >= era && q.reaches(e.part, last) && (e.kind != refund || reported && e.arrives())
	})
}

// mostHeld returns what estimates have held beyond their costs. Other nodes learn late that these units are free again.
func (q *subject) mostHeld() (units int64) {
	for _, e := range q.events {
		if e.estimate > 0 {
			units += e.estimate - pick(e.runs, 0, e.units)
		}
	}
	return units
}

// arrives reports whether a refund must reach the log.
func (e *event) arrives() bool {
	return !e.forfeit && !e.file.lost && (!e.volatile || !e.process.killed)
}

// used returns what a record has booked as spent or owed.
func used(r *quota.Record) int64 {
	units := r.Owed
	for _, spent := range r.Spent {
		units += spent
	}
	return units
}

// decided checks a verdict.
func (w *world) decided(n *node, r *request, c *charge) {
	q, v, limit := c.subject, c.Verdict, c.Charge.Rule.Limit
	w.trace("%s decides %d of %s: %+v %+v", n.name, c.Charge.Cost, q.name, v, *rule.TicketOf(&c.Charge))
	r.outcome = max(r.outcome, v.Outcome)
	if v.Outcome == rule.Admitted {
		w.admitted(n, r, c)
	}
	most := q.most(q.era(n.applied), q.grid.At(n.Book().Time), false)
	switch v.Reason {
	case 0:
		w.check(v.Outcome == rule.Admitted && v.RetryAfter == 0, "a verdict without a reason: %+v", v)
		most += q.mostHeld() + w.mayBeElsewhere(n, q)
		w.check(v.Remaining <= limit-c.Charge.Cost && v.Remaining >= limit-most-n.open(q.id, w.ticks), "wrong Remaining: %d of %d, at most %d used", v.Remaining, limit, most)
	case rule.ReasonUsedUp, rule.ReasonDebt, rule.ReasonCost:
		w.check(most+c.Total > limit, "false 429: %d of %s is refused, and at most %d of %d is used", c.Total, q.name, most, limit)
		w.check(v.RetryAfter >= 1 && v.Remaining < c.Total, "wrong figures in a refusal of %d: %+v", c.Total, v)
	case rule.ReasonSilent, rule.ReasonRunning:
		w.check(v.RetryAfter == 1, "wrong Retry-After for units that are only set aside: %+v", v)
		at, ok := n.heardAt[q.id]
		w.check(ok && int64(w.ticks-at) <= (allowance.MaxWait.Milliseconds()+1000)/tickMillis, "false 429: the log has not answered %s", n.name)
	case rule.ReasonDraw:
		w.check(v.Outcome == rule.Undecided, "false 429: %+v", v)
	default:
		w.check(q.invented, "false 429: the tenant of %s is within its bounds: %v", q.name, v.Reason)
	}
}

// admitted adds an admission to the truth, and checks that the quota had room for it.
func (w *world) admitted(n *node, r *request, c *charge) {
	q, ticket, limit, record := c.subject, rule.TicketOf(&c.Charge), c.Charge.Rule.Limit, w.log.record(n.applied, c.subject)
	e := &event{kind: advance, units: c.Charge.Cost, part: ticket.Charged - 1, limit: limit, index: n.visible, file: n.file, process: n.process}
	e.era = q.era(pick(ticket.Since == record.Since, n.applied, n.visible))
	e.at, e.strict = w.now, n.Book().Strict
	c.advance, q.events = e, append(q.events, e)
	if ticket.Isolated {
		w.check(w.config.Available && (n.Pending() || n.Leaderless() || w.mono >= r.arrivedMono+int64(allowance.MaxWait)), "over: %s has admitted a request without the log", n.name)
		w.checkShare(n, c)
		e.kind, e.part, e.blind = overage, q.grid.At(n.Book().Time), true
		return
	}

	w.check(w.fooled || e.part <= q.grid.At(w.now+maxSkew+pick[int64](w.wildLeader, horizonLead, 0)), "wrong window: part %d has not begun", e.part)
	w.check(w.wild || e.part >= q.grid.At(r.arrivedAt-maxSkew), "wrong window: part %d has ended", e.part)
	if n.visible == n.applied {
		before := pick(e.part > record.Part, record.Owed+record.SpentAhead, used(record)) // after a renewal, the record may be behind
		w.check(before+e.units <= limit, "admitted in debt: %d of %d is used", before, limit)
		known := q.admittedIn(e.era, e.part, e.index)
		w.check(known <= limit || w.upgrading, "over a lowered limit: %d of %d", known, limit)
	}
	w.checkSpan(n, q, e)
	// Until a node has applied a restore, it cannot know what the backup has added.
	for last := e.part; last <= q.grid.Last(e.part) && n.applied >= w.log.restoredAt; last++ {
		var highest int64
		for _, other := range q.events {
			highest = max(highest, pick(other.era == e.era && q.inWindow(other.part, last), other.limit, 0))
		}
		total := q.admittedIn(e.era, last, w.log.last())
		w.check(total <= highest, "over: %d of %d in the window up to part %d", total, highest, last)
	}
}

// admittedIn returns the advances of a window, less their refunds, that nodes have admitted by the states up to an entry.
func (q *subject) admittedIn(era int, last int64, index int) int64 {
	return q.sum(func(e *event) bool {
		return (e.kind == advance || e.kind == refund) && e.era == era && q.inWindow(e.part, last) && e.index <= index
	})
}

// settled adds a charge after the answer, or a refund, to the truth.
func (w *world) settled(n *node, c *charge, ticket rule.Ticket, more int64) {
	q := c.subject
	e := &event{kind: overage, units: more, part: q.grid.At(n.Book().Time), era: q.era(n.applied), file: n.file, process: n.process}
	e.blind = !n.Stats().Ready || w.log.record(n.applied, q).Since == 0
	switch a := c.advance; {
	case more < 0 && ticket.Isolated:
		e.kind, e.part, e.era, e.index = refund, ticket.Charged-1, a.era, int(rule.Forever)
		e.forfeit = a.period == 0 // the node's clock may be ahead, so that the advance was booked in another part
	case more < 0:
		e.kind, e.part, e.era, e.index, e.volatile = refund, a.part, a.era, a.index, w.log.record(n.visible, q).Since != ticket.Since
		e.at, e.strict = a.at, a.strict
	case a != nil:
		e.era, e.blind = a.era, e.blind || a.blind
		e.earlier = max(e.part-a.part, 0)
	}
	q.events = append(q.events, e)
}

// checkSizes checks that a node asks for no more than its share of the limit, and what its requests need. That bounds the doubt.
func (w *world) checkSizes(n *node, s *quota.Sync) {
	if w.isShop {
		return
	}
	for _, it := range s.Items {
		most := int64(float64(it.Limit)*w.config.Allowance) + n.open(it.Quota, w.ticks+1)
		w.check(it.Keep+it.Need+it.Spare <= most, "large doubt: %s asks for %d, and may have %d", n.name, it.Keep+it.Need+it.Spare, most)
		w.check(it.Ahead <= int64(float64(it.Limit)*w.config.Allowance), "large doubt: %s draws %d of %d ahead", n.name, it.Ahead, it.Limit)
	}
}

// checkGrants checks that a Sync has raised the allowances only with free units.
func (w *world) checkGrants(s *quota.Sync) {
	if w.isShop {
		return
	}
	for _, it := range s.Items {
		q := w.subject(it.Quota)
		r, rises := w.log.record(w.log.last(), q), false
		load, old := used(r), w.log.record(w.log.last()-1, q)
		for _, a := range r.Allowances {
			load += pick(q.inWindow(a.Part, r.Part), a.Out, 0)
			had := allowanceOf(old, a.Holder).Out
			if next := old.SuccessorOf(a.Holder); next != nil && next.ID == it.Renewal.Successor {
				had = next.Out
			}
			rises = rises || a.From == 0 && a.Out > had
		}
		w.checkSuccessors(q, &it)
		w.check(!rises || it.Booking != nil || load <= it.Limit, "over: the log has given out %d of %d of %s", load, it.Limit, q.name)
	}
}

// noteLosses adds the allowances to the truth whose holders the last entry has ended.
func (w *world) noteLosses() {
	now := w.log.book(w.log.last())
	for _, h := range w.log.book(w.log.last() - 1).Holders {
		if still := now.Holder(h.Node); still == nil || still.ID != h.ID {
			w.putInDoubt(w.log.last()-1, h.ID)
		}
	}
}

// putInDoubt adds the allowances to the truth that a holder has after an entry.
func (w *world) putInDoubt(index int, holder uint64) {
	for _, q := range w.subjects {
		for _, a := range w.log.record(index, q).Allowances {
			// A node that is lost before a part begins costs nothing of that part.
			lostEarlier := w.log.book(w.log.last()).IsLost(holder) && w.log.book(w.log.last()).Time < a.From
			if a.Holder == holder && !lostEarlier {
				q.events = append(q.events, &event{kind: doubt, units: a.Out, part: a.Part, era: q.era(index)})
			}
		}
	}
}

// checkCounts compares the state with the truth. The nodes that run must have reported all that they know.
func (w *world) checkCounts() {
	index, records := w.log.last(), map[uint64]int64{}
	for _, q := range w.subjects {
		r := w.log.record(index, q)
		last, era := pick(r.Since == 0, q.grid.At(w.log.book(index).Time), r.Part), q.era(index)
		booked := used(r) + w.stuck(q, last)
		least, most := q.least(era, last), q.most(era, last, true)
		if q.deleted { // a restore may have brought back a record that is older than the deletion
			least = min(least, q.least(era, max(last, q.grid.At(w.log.book(index).Time))))
		}
		w.check(booked >= least, "charge lost: %s has booked %d, and served at least %d", q.name, booked, least)
		w.check(booked <= most, "charged twice: %s has booked %d, and served or lost at most %d", q.name, booked, most)
		if _, ok := q.id.Rule(0).Calendar(); ok {
			w.checkPeriods(q)
		}
		records[q.id.Tenant()] += pick[int64](r.Since != 0, 1, 0)
	}
	for _, q := range w.subjects {
		counted := decoded[quota.Tenant](w.log, index, quota.TenantKey(q.id.Tenant())).Records
		w.check(counted == records[q.id.Tenant()], "the tenant of %s has %d records, and %d are counted", q.name, records[q.id.Tenant()], counted)
	}
}

// stuck returns the allowances in a window that no running node has: their holders are lost or down.
func (w *world) stuck(q *subject, last int64) (units int64) {
	book := w.log.book(w.log.last())
	for _, a := range w.log.record(w.log.last(), q).Allowances {
		runs := slices.ContainsFunc(w.up(), func(n *node) bool { return book.Holder(n.name).ID == a.Holder })
		lostEarlier := slices.ContainsFunc(book.Lost, func(h quota.LostHolder) bool { return h.ID == a.Holder && h.At < a.From })
		units += pick(!runs && !lostEarlier && q.reaches(a.Part, last) && a.Part <= last, a.Out, 0)
	}
	return units + q.reserved(w.log.record(w.log.last(), q), last)
}

// checkPeriods checks what the calendar periods have served. A reset does not change that.
func (w *world) checkPeriods(q *subject) {
	r := w.log.record(w.log.last(), q)
	served, total := map[int64]int64{r.Part: r.Period.Served}, r.Period.Served
	for part := q.grid.At(epoch) - 1; part <= r.Part || part <= q.grid.At(w.log.book(w.log.last()).Time); part++ {
		units := decoded[quota.Period](w.log, w.log.last(), quota.PeriodKey(q.id, part)).Served
		served[part], total = served[part]+units, total+units
	}
	// Below quota.PeriodEndLevel, the counts of a deleted allowance end with their process. From then on, they do so only if the record
	// was deleted after a reset, and the node was down until then.
	wasReset := len(q.resets) > 0
	forgets := wasReset && q.deleted
	reported := func(e *event) bool {
		forgotten := forgets && e.process != nil && e.process.killed && !e.booked
		return !e.file.lost && !forgotten
	}
	least := q.sum(func(e *event) bool { return e.kind == refund || e.kind != doubt && reported(e) })
	most := q.sum(func(e *event) bool { return e.kind != doubt && (e.kind != refund || e.arrives() && reported(e)) })
	w.check(least <= total && total <= most, "wrong periods: %s has served %d to %d, not %v", q.name, least, most, served)
	for _, a := range q.events {
		part := cmp.Or(a.period, a.part)
		least := q.sum(func(e *event) bool {
			return e.part == part && (e.kind == refund || e.kind == advance && reported(e)) || e.period != 0 && e.period == part && reported(e)
		})
		w.check(served[part] >= least, "wrong periods: %s has served at least %d in period %d, not %v", q.name, least, part, served)
	}
	// An overage may reach the log in a later period, but nothing counts in a period before its request.
	var upTo int64
	for _, part := range slices.Sorted(maps.Keys(served)) {
		upTo += served[part]
		if served[part] > 0 {
			most := q.sum(func(e *event) bool {
				return e.kind != doubt && e.kind != refund && cmp.Or(e.period, e.part-e.earlier) <= part
			})
			w.check(upTo <= most, "wrong periods: %s has served at most %d up to period %d, not %v", q.name, most, part, served)
		}
	}
}
