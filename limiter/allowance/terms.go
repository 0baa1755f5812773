package allowance

import (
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
}

// longestRun is how long after the end of its part a provisional charge counts as running, in milliseconds.
const longestRun = 24 * 60 * 60 * 1000

// parts returns the parts of the entry's quota.
func (e *entry) parts() quota.Parts { return quota.PartsOf(e.id, e.cycle) }

// setCycle changes the entry's cycle if c is newer. The allowance then ends with its part in the new cycle.
func (e *entry) setCycle(c calendar.Cycle) {
	if c.Version <= e.cycle.Version {
		return
	}
	if e.cycle = c; e.mine.ID != 0 {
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

// noteTerms takes the cycle and the label from a charge. It allocates only if they have changed.
func (sh *shard) noteTerms(t rule.Instant, e *entry, c *rule.Charge) {
	switch e.noteBilling(c); {
	case c.Terms.Policy == nil, quota.Windowless(e.id):
	case rule.TicketOf(c).Charged != 0 && e.record.Label != nil: // a settlement has the terms of its admission
	case e.label != nil:
		e.label.Update(c, t.Millis)
	case !e.record.Label.Describes(c):
		e.label = quota.NewLabel(c, t.Millis)
		sh.note(t, e)
	}
}

// termsChanged reports whether the record lacks a label or a notice, or has an old count of the running charges.
func (e *entry) termsChanged() bool {
	return e.label != nil && e.record.Since != 0 || e.record.NoticesDue || e.unsettled() != e.mine.Running
}

// isRunning reports whether a charge counts in entry.running.
func isRunning(c *rule.Charge) bool {
	return c.Provisional && c.Terms.Policy != nil && rule.TicketOf(c).Charged != 0
}

// countRunning adds units to the running charges of c's part. They are negative when c is settled.
func (e *entry) countRunning(c *rule.Charge, units int64) {
	if isRunning(c) {
		e.running = slices.DeleteFunc(addUnits(e.running, rule.TicketOf(c).Charged-1, units), func(u quota.Units) bool { return u.Units <= 0 })
	}
}

// expireRunning forgets the charges that have run for too long, so that their periods can close.
func (e *entry) expireRunning(t rule.Instant) {
	e.running = slices.DeleteFunc(e.running, func(u quota.Units) bool { return e.parts().End(u.Part)+longestRun < t.Millis })
}

// unsettled returns the value for quota.Allowance.Running.
func (e *entry) unsettled() (total quota.Units) {
	add := func(u quota.Units) {
		if total.Units == 0 || u.Part < total.Part {
			total.Part = u.Part
		}
		total.Units = min(total.Units+u.Units, quota.MaxUnits)
	}
	for _, u := range e.running {
		add(u)
	}
	for _, r := range e.refunds {
		add(r.units())
	}
	return total
}
