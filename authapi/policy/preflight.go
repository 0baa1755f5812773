package policy

import (
	"maps"
	"slices"

	"sluice/authapi/policy/route"
	"sluice/limiter"
)

// A browser may send a CORS preflight before each request, and sends no credential with it. So preflights count by address, and must
// not be refused before the requests themselves are.

// policyPreflights counts them. The dot keeps it apart from the names of configured policies.
const policyPreflights = policyDocuments + ".preflights"

// newPreflightLimits returns the limits by [route.CompiledRoute.Slot]. Routes share a bucket, unless they allow more than the rest.
func (p *policies) newPreflightLimits(routes []*route.CompiledRoute) []*Limit {
	index := slices.Index(builtInNames, policyPreflights)
	general := newLimit(policyPreflights, index, p.preflightRule(nil))
	list := slices.Repeat([]*Limit{general}, len(routes)+1)
	for _, r := range routes {
		rule := p.preflightRule(r)
		if !moreGenerous(rule, general.Rule) {
			continue
		}
		counter := r
		for counter.Parent != nil && p.preflightRule(counter.Parent) == rule {
			counter = counter.Parent
		}
		own := newLimit(policyPreflights, index, rule)
		own.Space += "/" + counter.Place
		list[r.Slot()] = own
	}
	return list
}

// preflightRule returns the greater of the limit for documents and the highest rate of one caller at a route (nil for none).
func (p *policies) preflightRule(r *route.CompiledRoute) limiter.Rule {
	highest := p.documents.Rule
	consider := func(l *Limit) {
		if !isRate(l.Rule) || l.Rule.Length() < 1 { // CheckPolicies also runs for rules that are not valid
			return
		}
		rule := l.Rule
		if rule.Length() < 60 || rule.Algorithm == limiter.TokenBucket {
			// A short window or a small burst would refuse parallel preflights that the limit for documents admits.
			rule = perMinute(min(rule.Limit*60/rule.Length()+rule.Burst, MaxLimit))
		}
		if moreGenerous(rule, highest) {
			highest = rule
		}
	}
	consider(p.addresses[r.Slot()].anonymous)
	consider(p.apiKey)
	consider(p.user)
	for _, plan := range slices.Sorted(maps.Keys(p.keyPlans)) { // in order, so that all nodes choose the same of two equal rates
		consider(p.keyPlans[plan])
	}
	for _, c := range p.configured {
		if !c.limitsEachCallerAt(r) {
			continue
		}
		consider(c)
		for _, plan := range slices.Sorted(maps.Keys(c.byPlan)) {
			consider(c.byPlan[plan])
		}
	}
	return highest
}

// namesCaller reports whether d tells callers apart. An organization does not: a seller's holds the keys of all its customers.
func (d Dimension) namesCaller() bool {
	return d == ByAddress || d == ByKey || d == ByUser || d == ByOwner
}

// limitsEachCallerAt reports whether a configured policy bounds the number of each caller's requests at a route (nil for none).
func (p *Limit) limitsEachCallerAt(r *route.CompiledRoute) bool {
	switch {
	case p.Shadow, windowless(p.Rule), p.prices != nil: // a price has other units
		return false
	case !slices.ContainsFunc(p.by, Dimension.namesCaller): // a total says nothing about what one browser may send
		return false
	case r == nil:
		return len(p.routes) == 0 && !slices.Contains(p.by, ByRoute)
	}
	return p.hasRoute(r.Name)
}

// GatherPreflight adds the address's limit for preflights, and no other policy.
func (d *Decision) GatherPreflight() {
	d.addAddress(d.live.policies.preflights[d.Route.Slot()], 1)
}
