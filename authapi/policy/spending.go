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
	p := d.policies[i]
	switch {
	case p == d.waived:
		return true
	case d.Denied:
		// The customer gets nothing to pay for, and must not be able to use up a limit that others need.
		return d.isSold(i) || d.othersShare(p)
	default:
		return d.free() && d.isSold(i)
	}
}

// neverRefuses reports whether the request passes the i-th limit even if that is used up.
func (d *Decision) neverRefuses(i int) bool {
	return d.policies[i] == d.waived || d.free() && d.spares(i)
}

// free reports whether the request's rule has a cost of 0.
func (d *Decision) free() bool { return d.sold && d.cost == 0 }

// isSold reports whether the i-th charge is of a customer's quota or balance. The quotas that count wrong credentials, sign-ins and
// registrations by address are there to count failures too.
func (d *Decision) isSold(i int) bool {
	ofCustomer := d.sold || d.payer != nil
	return ofCustomer && !d.charges[i].Quota.IsZero() && !d.policies[i].isSlots()
}

// guardUnpaid adds the limit for managing calls to a denied or free request, if all of the payer's own limits are quotas. Otherwise
// nothing would bound such requests. The X-RateLimit headers of a denied request show that limit only if it refuses.
func (d *Decision) guardUnpaid(p *Payer) {
	if !d.Denied && !d.free() {
		return
	}
	hasRate := slices.ContainsFunc(d.charges[:d.n], func(c limiter.Charge) bool { return c.Quota.IsZero() })
	if hasRate {
		return
	}
	limit, ceiling := d.key.of(p, d.Now)
	d.guardAt = d.n
	d.addManagingLimit(limit, ceiling, p.shared, cmp.Or(p.self, p.user), p.tenant().Customer)
}

// peekAt fills in the i-th verdict without spending. A quota never refuses a free request. It refuses a denied one only if it is
// used up, because limits are checked before permissions.
func (d *Decision) peekAt(i int) (refused bool) {
	v := &d.verdicts[i]
	p := d.policies[i]
	waived := p == d.waived
	if waived && d.exempt() { // what the address has spent elsewhere must not slow its clients down
		*v = limiter.Verdict{Outcome: limiter.Admitted, Remaining: p.capacity(), ResetAt: (d.Now + 999) / 1000}
		return false
	}
	*v = d.limits.Peek(d.charges[i])
	if !d.spares(i) {
		return v.Outcome == limiter.Refused
	}
	if tooLittleLeft(v) && !d.neverRefuses(i) {
		return true
	}
	// The request needs no units of this limit, so it does not matter whether the limiter could give them now.
	v.Outcome = limiter.Admitted
	v.RetryAfter = 0
	v.Reason = 0
	return false
}

// takeRates spends from all limits that the request does not spare, or from none. A spared limit can still refuse the
// request; see peekAt.
func (d *Decision) takeRates() limiter.Outcome {
	d.rates.clear()
	for i := range d.n {
		if !d.spares(i) {
			d.rates.add(d, i)
			continue
		}
		refused := d.peekAt(i)
		if refused {
			refused = d.Peek() // the headers need all verdicts. This reads the i-th again, and it may have changed
		}
		if refused {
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
