package allowance

import (
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// This file holds the advances of a quota's running requests. An advance is only an estimate, so it stays in memory and is never
// spent. If the process dies, its requests cost nothing. A balance does the same with entry.held, but has no parts to tell apart.

// admission says where the requests of an advance were admitted.
type admission struct {
	part     int64
	since    uint64 // Record.Since
	isolated bool   // without an allowance
}

func admissionOf(ticket *rule.Ticket) admission {
	return admission{part: admittedPart(ticket), since: ticket.Since, isolated: ticket.Isolated}
}

// advance is what the running requests with the same admission hold together.
type advance struct {
	admission
	units   int64
	overdue bool // they have run for too long to keep their period open
}

// needsAllowance reports whether the allowance must cover an advance. It need not after the advance's window has ended or was
// reset. So a request of March blocks nothing in April.
func (e *entry) needsAllowance(a admission) bool {
	if a.isolated && e.mine.ID != 0 && e.mine.Part < a.part {
		return false // not yet: it would keep the allowance in a part that has ended
	}
	predatesRecord := a.isolated && !e.record.Reset
	return (a.since == e.record.Since || predatesRecord) && a.part >= e.parts().First(e.record.Part)
}

// outlived reports whether an advance's window has ended without a reset.
func (e *entry) outlived(a admission) bool {
	return a.since == e.record.Since && a.part < e.parts().First(e.record.Part)
}

// booksOutlived reports whether the log takes a quota.Booking with Outlived.
func (n *Node) booksOutlived() bool {
	return n.Off.Keeps(quota.OutlivedCounts)
}

// keepsWholeCosts reports whether a cost above its advance belongs to the part that has admitted the request. In a sliding window it
// does not, because it would leave the window early.
func (n *Node) keepsWholeCosts(e *entry) bool {
	return e.parts().Subwindows == 1
}

// uncovered returns how many units the allowance lacks for the advances that were admitted without the log.
func (e *entry) uncovered() int64 {
	var isolated int64
	for _, a := range e.advances {
		if a.isolated && e.needsAllowance(a.admission) {
			isolated += a.units
		}
	}
	return min(isolated, max(e.spent+e.carry+e.held+e.advanced-e.ceiling, 0))
}

// addAdvance adds units to the entry's advances. They are negative when the request is settled.
func (e *entry) addAdvance(of admission, units int64) {
	i := slices.IndexFunc(e.advances, func(a advance) bool { return a.admission == of })
	if i < 0 {
		i = len(e.advances)
		e.advances = append(e.advances, advance{admission: of})
	}
	e.advances[i].units += units
	if e.advances[i].units <= 0 {
		e.advances = slices.Delete(e.advances, i, i+1)
	}
	e.countAdvances()
}

// countCertain adds units to e.certain if c is such a charge. They are negative when c is settled.
func (e *entry) countCertain(c *rule.Charge, units int64) {
	if c.Certain {
		e.certain = max(e.certain+units, 0)
	}
}

// uncertain returns what a balance's requests hold beyond their certain prices.
func (e *entry) uncertain() int64 { return max(e.held-e.certain, 0) }

// countAdvances brings e.advanced up to date, after a change of the advances or of the record.
func (e *entry) countAdvances() {
	e.advanced = 0
	for _, a := range e.advances {
		if e.needsAllowance(a.admission) {
			e.advanced += a.units
		}
	}
}

// advancesIn returns the advances in the window that ends with the part last, and how much of them was admitted without the log.
func (e *entry) advancesIn(last int64) (all, isolated int64) {
	for _, a := range e.advances {
		beforeReset := e.record.Reset && a.since != e.record.Since
		if beforeReset || a.part < e.parts().First(last) {
			continue
		}
		all += a.units
		if a.isolated {
			isolated += a.units
		}
	}
	return all, isolated
}

// heldElsewhere returns the advances that other nodes have reported for the window that ends with the part last.
func (n *Node) heldElsewhere(e *entry, last int64) (units int64) {
	for i := range e.record.Allowances {
		a := &e.record.Allowances[i]
		if a.Held == 0 || a.Holder == n.holder.Load() || n.book.Load().IsLost(a.Holder) {
			continue
		}
		if a.Part >= e.parts().First(last) {
			units += min(a.Held, a.Out)
		}
	}
	return units
}

// holdAdvance commits a request whose cost is an estimate.
func (n *Node) holdAdvance(t rule.Instant, sh *shard, e *entry, c *rule.Charge) {
	ticket := rule.TicketOf(c)
	ticket.Held = true
	e.addAdvance(admissionOf(ticket), c.Cost)
	if ticket.Isolated || e.belowHalf() {
		e.low = true
	}
	n.afterSpending(t, sh, e)
}

// spendAdvance releases the advance of c, and spends units in the window that has admitted the request. They may exceed the advance.
func (n *Node) spendAdvance(t rule.Instant, e *entry, c *rule.Charge, units int64) {
	a := admissionOf(rule.TicketOf(c))
	covered := e.needsAllowance(a) && e.mine.ID != 0 && (!a.isolated || e.uncovered() == 0)
	e.addAdvance(a, -c.Cost)
	switch {
	case units == 0:
	case covered && units > c.Cost && n.isolated(t):
		// The outage may be long, and only the journal survives a power loss.
		n.spend(t, e, c.Cost)
		n.addBooking(t, e, c, quota.Booking{Part: a.part, Units: units - c.Cost, Since: e.record.Since, Outlived: true}, false)
	case covered:
		n.spend(t, e, units)
		if units > c.Cost && e.belowHalf() {
			e.low = true
		}
	case a.isolated:
		n.inDoubt.Add(uint64(min(units, c.Cost)))
		n.addBooking(t, e, c, quota.Booking{Part: a.part, Units: units, Since: a.since}, false)
	case e.outlived(a) && n.booksOutlived():
		n.addBooking(t, e, c, quota.Booking{Part: a.part, Units: units, Since: a.since, Outlived: true}, false)
	case quota.HasPeriods(e.id):
		// The window is gone, and only its invoice lacks the cost. A booking survives the process.
		n.addBooking(t, e, c, quota.Booking{Part: a.part, Units: units, PeriodOnly: true}, false)
	}
}
