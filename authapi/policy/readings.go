package policy

import (
	"slices"

	"sluice/authapi/policy/route"
)

// If a path can be read as that of several routes, the policies of the most specific one count the request. The application may
// still serve it as another route's. This file keeps such a request from being cheaper than that route.

// unclearPrice reports whether the client could get the route of one reading at the price of another.
func (set *Settings) unclearPrice(n *route.Requirement) bool {
	return slices.ContainsFunc(set.policies.configured, func(p *Limit) bool {
		selected := func(r *route.CompiledRoute) bool { return p.hasRoute(r.Name) }
		if p.Shadow || !p.prices.DiffersByRoute() || !slices.ContainsFunc(n.Rule.Readings, selected) {
			return false
		}
		differs := func(r *route.CompiledRoute) bool { return !p.pricesAlike(r, n.Route) }
		return n.Route == nil || slices.ContainsFunc(n.Rule.OtherRoutes, differs)
	})
}

// withPayment returns own, which is the set of the request's route. If another reading of the path has quotas or balances, and own has
// none in their place, the result has them too.
func (d *Decision) withPayment(group *policyGroup, own *policySet) *policySet {
	for _, r := range d.Readings {
		other := group.routes[r.Slot()]
		if lost := d.paymentsOnlyIn(other, own); lost != nil && d.paymentsOnlyIn(own, other) == nil {
			return d.selectedIn(own).with(lost, r)
		}
	}
	return own
}

// selectedIn returns a set without the policies that do not count the request.
func (d *Decision) selectedIn(set *policySet) *policySet {
	spared := func(p *Limit) bool { return !d.selects(p) }
	return &policySet{enforced: slices.DeleteFunc(slices.Clone(set.enforced), spared), shadow: slices.DeleteFunc(slices.Clone(set.shadow), spared)}
}

// paymentsOnlyIn returns the quotas and balances that charge the request in one set, and are not in the other.
func (d *Decision) paymentsOnlyIn(set, other *policySet) (list []*Limit) {
	for _, p := range set.enforced {
		if p.sells() && !slices.Contains(other.enforced, p) && d.applied(p) != nil {
			list = append(list, p)
		}
	}
	return list
}

// with returns a copy of the set that also has the payments of another route. If that makes too many policies, the payments stay.
func (s *policySet) with(payments []*Limit, of *route.CompiledRoute) *policySet {
	const room = MaxCharges - 1 // the layer's policy counts too
	enforced := slices.Concat(payments, s.enforced)
	enforced = enforced[:min(len(enforced), room)]
	slices.SortStableFunc(enforced, func(a, b *Limit) int { return chargeOrder(a.Rule) - chargeOrder(b.Rule) })
	return &policySet{enforced: enforced, shadow: s.shadow[:min(len(s.shadow), room-len(enforced))], paidAt: of}
}
