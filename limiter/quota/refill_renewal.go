package quota

import (
	"slices"

	"sluice/limiter/quota/balance"
)

// The refills of many balances expire at the same moment. So an item tells the log the dates of the next refill in advance. From the
// expiry on, that refill is certain, and each node can compute it from its copy of the record. The node then renews its allowance
// without asking, and its next item tells the log. A Renewal of a balance has the new era in place of a successor's ID.

// LacksNextRefill reports whether b has a refill, but not the dates of the next one. b may be nil.
func (b *Balance) LacksNextRefill() bool {
	return b != nil && b.Refill.Amount > 0 && !b.Refill.hasPeriod(&b.Next, b.RefilledUntil)
}

// lastEra returns the last era in which the holder may spend the allowance of a balance.
func (a *Allowance) lastEra() uint64 { return max(a.Era, a.NextEra) }

// RefillForRenewals brings a refill that is due at the log's time now, if nodes have allowances and the record has its dates.
// It lets the nodes renew those allowances, and returns the new grant. Nodes call it on their copies, and the log at the record's next change.
func (r *Record) RefillForRenewals(book *Book, now int64) (g balance.Grant, added bool) {
	b := r.Balance
	if !b.RefillDue(now) || b.LacksNextRefill() {
		return g, false
	}
	due, era, before := b.RefilledUntil, b.Account.Era, b.Account.Left()
	renewable := func(a Allowance) bool {
		return a.Renewable && a.Out > 0 && a.Era == era && !book.lostBefore(a.Holder, due)
	}
	if !slices.ContainsFunc(r.Allowances, renewable) {
		return g, false
	}
	b.Account.Expire(due)
	g, added = b.takeRefill(due, &b.Next)
	r.Limit = b.Account.Left()
	// The allowances were sized for the previous balance. They could exceed a smaller one, or put more than 1 % of it at risk.
	if r.Limit < before || b.Account.Era == era {
		return g, added
	}
	for i := range r.Allowances {
		if a := &r.Allowances[i]; renewable(*a) {
			a.NextEra = b.Account.Era
		}
	}
	return g, added
}

// renewBalance is Renew for a balance. What the node had spent until then is booked on the grants from before the refill.
func (r *Record) renewBalance(a *Allowance, c Renewal) Renewal {
	if a == nil || a.NextEra == 0 || a.NextEra != c.Successor {
		return Renewal{}
	}
	c.Rise = Units{Units: max(c.Spent-a.Spent, 0)}
	r.Balance.Account.Spend(c.Rise.Units, a.Era)
	r.Limit = r.Balance.Account.Left()
	a.Spent += c.Rise.Units
	a.Out = max(a.Out-c.Rise.Units, 0)
	a.Era = a.NextEra
	a.NextEra = 0
	return c
}
