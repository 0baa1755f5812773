package allowance

import (
	"cmp"
	"slices"
	"strings"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// terms is the part of an entry that serves billing days, invoices and notices.
type terms struct {
	billing calendar.Billing // of the last request
	cycle   calendar.Cycle   // the newest that a request or the record had
	label   *quota.Label     // waits for the next item; nil if the record's label is right
	running []quota.Units    // the provisional charges that are not settled yet, by part
	// admittedUnder is the highest limit of the requests whose costs above their advances wait for an item.
	admittedUnder int64
	// refused is the cost of the last refused request that may cause a notice. refusalDue is true until an item has it.
	refused      int64
	refusalDue   bool
	refusedUnder *quota.Label // the undated label of that request
}

// longestRun is how long after the end of its part a provisional charge counts as running, in milliseconds.
const longestRun = 24 * 60 * 60 * 1000

// parts returns the parts of the entry's quota.
func (e *entry) parts() quota.Parts { return quota.PartsOf(e.id, e.cycle) }

// setCycle changes the entry's cycle if c is newer. The allowance then ends with its part in the new cycle. An older
// cycle, as from a request that began before the billing day changed, could end the period on the wrong day.
func (e *entry) setCycle(c calendar.Cycle) {
	if c.Version <= e.cycle.Version {
		return
	}
	e.cycle = c
	if e.mine.ID != 0 {
		e.untilMillis = e.parts().End(e.mine.Part)
	}
}

// noteBilling takes the cycle from a charge.
func (e *entry) noteBilling(c *rule.Charge) {
	if c.Terms.Billing != e.billing {
		e.billing = calendar.Billing(strings.Clone(string(c.Terms.Billing)))
		e.setCycle(rule.CycleOf(c))
	}
}

// noteTerms takes the cycle from a charge that may still be refused. If the record has no label, the next item brings one.
func (n *Node) noteTerms(t rule.Instant, sh *shard, e *entry, c *rule.Charge) {
	e.noteBilling(c)
	switch {
	case c.Terms.Policy == nil, quota.Windowless(e.id): // these have no label
	case e.label == nil && e.record.Label == nil:
		e.label = n.undatedLabel(c)
		sh.queueRoutine(t, e)
	}
}

// noteAdmission puts the limit and the plan of an admitted charge on its period. It allocates only if they have changed.
func (n *Node) noteAdmission(t rule.Instant, sh *shard, e *entry, c *rule.Charge) {
	switch {
	case c.Terms.Policy == nil:
	case e.label != nil:
		e.label.Update(c, t.Millis)
		n.setPlan(e.label, c)
	case !e.record.Label.Describes(c), n.lacksPlan(e.record.Label, c):
		e.label = n.newLabel(t, c)
		sh.queueRoutine(t, e)
	}
	if e.planChanged() {
		n.review(t, sh, e)
	}
}

// planChanged reports whether the record lacks a new plan. The file does not have it, so a crash would leave the old one on the
// invoice. A new limit alone can wait, because one change of a policy brings it to all quotas at once.
func (e *entry) planChanged() bool {
	return e.label != nil && e.record.Label != nil && e.label.Plan != e.record.Label.Plan
}

// newLabel is quota.NewLabel, with the plan.
func (n *Node) newLabel(t rule.Instant, c *rule.Charge) *quota.Label {
	l := quota.NewLabel(c, t.Millis)
	if l != nil {
		n.setPlan(l, c)
	}
	return l
}

// undatedLabel returns a label that replaces no other; see quota.Label.
func (n *Node) undatedLabel(c *rule.Charge) *quota.Label { return n.newLabel(rule.Instant{}, c) }

// lacksPlan reports whether a label should get the charge's plan.
func (n *Node) lacksPlan(l *quota.Label, c *rule.Charge) bool {
	return l.Plan != c.Terms.Plan
}

func (n *Node) setPlan(l *quota.Label, c *rule.Charge) {
	if n.lacksPlan(l, c) {
		l.Plan = strings.Clone(c.Terms.Plan)
	}
}

// noteRefusal queues an item if a refusal for lack of units may cause a notice. w is the node's view of the window.
func (n *Node) noteRefusal(t rule.Instant, e *entry, r *Request, w *quota.Tally) {
	// A cost above a quota's whole limit says nothing about what is left. A balance's rule has the limit 0, so every cost
	// would be above it.
	if r.Total > r.Charge.Rule.Limit && !quota.IsBalance(e.id) {
		return
	}
	if e.record.AwaitsRefusal(w, &r.Charge) {
		e.refused = min(r.Total, quota.MaxUnits)
		e.refusalDue = true
		if !quota.Windowless(e.id) && !e.refusedUnder.Describes(&r.Charge) {
			e.refusedUnder = n.undatedLabel(&r.Charge)
		}
		n.shardOf(e.id).queueRoutine(t, e)
	}
}

// reportTerms moves what the record lacks of the terms into an item.
func (n *Node) reportTerms(e *entry, it *quota.Item) {
	it.Running = e.unsettled()
	it.Label = e.label
	e.label = nil

	e.reportRefusal(it)

	if e.admittedUnder > it.Limit {
		it.AdmittedUnder = e.admittedUnder
	}
	if e.carry == 0 { // otherwise the item that reports the carry needs that limit too
		e.admittedUnder = 0
	}
}

// reportRefusal puts the last refusal into an item, if a notice may need it.
func (e *entry) reportRefusal(it *quota.Item) {
	// The log does not store a refused cost. So the node repeats it while the log has put off the record's notices.
	due := e.refusalDue || e.record.NoticesDue
	// An item has only one label. If that has another limit, the refusal waits for the next item.
	otherTerms := it.Label != nil && e.refusedUnder != nil && it.Label.Limit != e.refusedUnder.Limit
	e.refusalDue = due && otherTerms
	switch {
	case !due:
		e.refused = 0
		e.refusedUnder = nil
	case !otherTerms:
		it.Refused = e.refused
		it.Label = cmp.Or(it.Label, e.refusedUnder)
	}
}

// termsChanged reports whether the record lacks a label or a notice, or has an old count of the running charges.
func (e *entry) termsChanged() bool {
	labelDue := e.label != nil && e.record.Since != 0 // a label alone is no reason to make a record
	noticeDue := e.record.NoticesDue || e.refusalDue
	return labelDue || noticeDue || e.unsettled() != e.mine.Running
}

// isRunning reports whether a charge counts in entry.running: it is spent, but Settle may still change it.
func isRunning(c *rule.Charge) bool {
	ticket := rule.TicketOf(c)
	mayChange := c.Provisional || c.Estimate
	return mayChange && c.Terms.Policy != nil && ticket.Charged != 0 && !ticket.Held
}

// countRunning adds units to the running charges of c's part. They are negative when c is settled.
func (e *entry) countRunning(c *rule.Charge, units int64) {
	if !isRunning(c) {
		return
	}
	e.running = addUnits(e.running, admittedPart(rule.TicketOf(c)), units)
	e.running = slices.DeleteFunc(e.running, func(u quota.Units) bool { return u.Units <= 0 })
}

// expired reports whether the requests of a part have run for too long to keep its period open.
func (e *entry) expired(t rule.Instant, part int64) bool { return e.endOf(part) < t.Millis-longestRun }

// outlastedPeriod reports whether a charge has kept its period open for as long as it can. The period may be closed then.
func (n *Node) outlastedPeriod(t rule.Instant, e *entry, c *rule.Charge) bool {
	ticket := rule.TicketOf(c)
	awaited := ticket.Held || isRunning(c)
	return awaited && e.expired(t, admittedPart(ticket)) && quota.HasPeriods(e.id) && n.keepsWholeCosts(e) && n.Off.Keeps(quota.ClosedStays)
}

// expireRunning forgets the charges that have run for too long, so that their periods can close.
func (e *entry) expireRunning(t rule.Instant) {
	e.running = slices.DeleteFunc(e.running, func(u quota.Units) bool { return e.expired(t, u.Part) })
	for i, a := range e.advances {
		e.advances[i].overdue = e.expired(t, a.part)
	}
}

// unsettled returns the value for quota.Allowance.Running: the sum of the running charges and the waiting refunds, and
// the oldest part among them. These units may still leave the bill, so they keep their period open and cause no notice.
func (e *entry) unsettled() (total quota.Units) {
	add := func(u quota.Units) {
		if total == (quota.Units{}) || u.Part < total.Part {
			total.Part = u.Part
		}
		total.Units = min(total.Units+u.Units, quota.MaxUnits)
	}
	for _, u := range e.running {
		add(u)
	}
	for _, a := range e.advances {
		if !a.overdue {
			add(quota.Units{Part: a.part}) // it is not spent, and only keeps its period open
		}
	}
	if e.heldEarlier > 0 {
		add(quota.Units{Part: e.mine.Running.Part, Units: e.heldEarlier}) // they keep the grants of their era
	}
	for _, r := range e.refunds {
		add(r.units())
	}
	return total
}
