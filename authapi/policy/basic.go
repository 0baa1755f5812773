package policy

import (
	"slices"

	"sluice/authapi/policy/route"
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
