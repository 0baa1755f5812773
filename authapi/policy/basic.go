package policy

import (
	"cmp"
	"slices"

	"sluice/authapi/policy/route"
	"sluice/limiter"
)

// A route can be free of the basic limit, so that its policies decide. No caller may be left without a limit. So each request is
// freed only if it spends a rate that its caller cannot get around. The basic limit is then not among the request's charges, and
// the headers do not show it.

// nameOwn counts a key's own limit, if the basic limit has taken the bucket of that.
const nameOwn = policyAPIKey + ".own"

// ownApart returns a key's own limit under nameOwn, or nil if limit stands for it. limit is the result of [keyLimits.of]. If a route is
// free of the basic limit, a key can get more than that, so its own limit must count at all routes.
func (l *keyLimits) ownApart(set *Settings, p *Payer, limit *Limit) *Limit {
	if !set.policies.freeRoutes || p.own.Window == 0 || limit.Rule == p.own {
		return nil
	}
	return l.ceiling.set(nameOwn, limit.index, p.own) // such a key has no ceiling
}

// replacesBasic reports whether a configured policy can take the place of the basic limit. A quota cannot, because denied and free
// requests do not spend it. Neither can a rate whose units an answer may give back, by its status or by a cost of 0.
func (p *Limit) replacesBasic() bool {
	ofAccount := p.ofOrganization() || slices.Contains(p.by, ByUser)
	isRate := !windowless(p.Rule) && !p.Rule.IsQuota(true)
	keepsUnits := p.refund == nil && !p.hasPrice()
	return ofAccount && !p.strangersChoose() && isRate && keepsUnits && !p.Shadow
}

// freeOfBasic reports whether a request with a good credential spends a policy of the set in place of its basic limit.
func (d *Decision) freeOfBasic(set *policySet) bool {
	if !d.NoBasicLimit || d.Route == nil {
		return false
	}
	return slices.ContainsFunc(set.enforced, func(p *Limit) bool {
		spared := d.Denied && d.othersShare(p)
		return p.replacesBasic() && !spared && d.applied(p) != nil && !d.readsAnswer(p)
	})
}

// gatherKeys is GatherOwn without the limit of the layer or the plan, which is also a key's ceiling.
func (d *Decision) gatherKeys(p *Payer, cost int64) {
	limit, _ := d.key.of(p, d.Now)
	switch own := d.key.ownApart(d.live, p, limit); {
	case own != nil:
		d.addID(own, p.key, p.tenant(), max(cost, 1))
	case p.own.Window != 0:
		d.addOwn(limit, p.key, cost)
	}
	d.addNarrower(p, cost)
}

// replacementsAt returns the policies that can take the place of the basic limit at a route.
func replacementsAt(r *route.Route, policies []Policy) (list []*Limit) {
	if !r.NoBasicLimit {
		return nil
	}
	for i, from := range policies {
		p := newConfigured(from, i)
		if p.replacesBasic() && p.hasRoute(RouteName(r)) {
			list = append(list, p)
		}
	}
	return list
}

// KeepsBasicLimit reports whether every request to a route with NoBasicLimit still spends the basic limit.
func KeepsBasicLimit(r *route.Route, policies []Policy) bool {
	return r.NoBasicLimit && len(replacementsAt(r, policies)) == 0
}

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
