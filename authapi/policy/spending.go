package policy

import (
	"cmp"
	"slices"

	"sluice/limiter"
)

// If it is known before the admission that a request gets nothing, its quotas are never spent. So a crash cannot lose a
// refund.

// spares reports whether the i-th charge is of a quota, a shared limit or a waived limit that the request does not spend.
func (d *Decision) spares(i int) bool {
	return d.policies[i] == d.waived || (d.Denied || d.free()) && d.isSold(i) || d.Denied && d.shared(d.policies[i])
}

// free reports whether the request's rule has a cost of 0.
func (d *Decision) free() bool { return d.sold && d.cost == 0 }

// isSold reports whether the i-th charge is of a customer's quota or balance. The quotas that count wrong credentials, sign-ins and
// registrations by address are there to count failures too.
func (d *Decision) isSold(i int) bool {
	return (d.sold || d.payer != nil) && !d.charges[i].Quota.IsZero() && !d.policies[i].isSlots()
}

// guardUnpaid adds the limit for managing calls if all of the payer's own limits are quotas. Otherwise nothing would bound its denied
// and free requests. The X-RateLimit headers show that limit only if it refuses.
func (d *Decision) guardUnpaid(p *Payer) {
	if slices.ContainsFunc(d.charges[:d.n], func(c limiter.Charge) bool { return c.Quota.IsZero() }) {
		return
	}
	limit, ceiling := d.key.of(p, d.Now)
	d.guard = d.n
	d.addManagingLimit(limit, ceiling, p.shared, cmp.Or(p.self, p.user), p.tenant().Customer)
}

// peekAt fills in the i-th verdict without spending. A quota never refuses a free request. It refuses a denied one only if it is
// used up, because limits are checked before permissions.
func (d *Decision) peekAt(i int) (refused bool) {
	v := &d.verdicts[i]
	if p := d.policies[i]; p == d.waived && d.exempt() { // what the address has spent elsewhere must not slow its clients down
		*v = limiter.Verdict{Outcome: limiter.Admitted, Remaining: p.most(), ResetAt: (d.Now + 999) / 1000}
		return false
	}
	if *v = d.limits.Peek(d.charges[i]); d.spares(i) && (d.free() || d.policies[i] == d.waived || v.Outcome != limiter.Refused || Postponed(v) != "") {
		v.Outcome, v.RetryAfter, v.Reason = limiter.Admitted, 0, 0
	}
	return v.Outcome == limiter.Refused
}

// takeRates spends from all limits that the request does not spare, or from none.
func (d *Decision) takeRates() limiter.Outcome {
	d.rates.clear()
	for i := range d.n {
		if !d.spares(i) {
			d.rates.add(d, i)
		} else if d.peekAt(i) && d.Peek() {
			return limiter.Refused
		}
	}
	if len(d.rates.charges) == 0 {
		return limiter.Admitted
	}
	outcome := d.limits.Take(d.rates.charges, d.rates.verdicts)
	d.rates.copyTo(d)
	return outcome
}
