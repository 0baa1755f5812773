package policy

import (
	"cmp"
	"maps"
	"slices"

	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Unreachable is a policy whose limit a caller never gets, because its basic limit refuses first.
type Unreachable struct {
	Policy int // index
	Limit  int64
	Layer  string
	Plan   string // whose limit is the basic one, or ""
	Route  int    // the index of the route of anonymous requests, or -1
	Basic  limiter.Rule
	// Replaces means that the policy would take the place of the basic limit at a route with NoBasicLimit.
	Replaces bool
}

// UnreachablePolicies returns the policies by address, key or user that allow more than the basic limit does.
func UnreachablePolicies(limits LimitConfig, routes []route.Route) (list []Unreachable) {
	limits.Policies = WithParents(limits.Policies, routes)
	for i, from := range limits.Policies {
		p := newConfigured(from, i)
		switch {
		case p.Shadow || windowless(p.Rule) || p.prices != nil: // a price has other units
		case slices.ContainsFunc(routes, func(r route.Route) bool { return p.escapesBasicAt(&r, limits.Policies) }):
		case slices.Contains(p.by, ByKey):
			list = append(list, p.unreachableInPlans(policyAPIKey, limits.APIKey, limits.Plans)...)
		case slices.Contains(p.by, ByUser):
			list = append(list, p.unreachableInPlans(policyUser, limits.User, limits.Plans)...)
		case slices.Contains(p.by, ByAddress):
			list = append(list, p.unreachableByAddress(limits.Anonymous, routes)...)
		}
	}
	return list
}

// escapesBasicAt reports whether p counts keys or users at a route that is free of the basic limit.
func (p *Limit) escapesBasicAt(r *route.Route, policies []Policy) bool {
	byCaller := slices.Contains(p.by, ByKey) || slices.Contains(p.by, ByUser)
	return byCaller && p.hasRoute(RouteName(r)) && len(replacementsAt(r, policies)) > 0
}

// hiddenBy reports whether basic admits less than p, both at once and over time. A limit of 0 is meant to refuse everything.
func (p *Limit) hiddenBy(basic limiter.Rule) bool {
	if basic.Limit <= 0 || capacityOf(basic) > p.capacity() {
		return false
	}
	if p.Rule.Algorithm == limiter.TokenBucket { // its window only states a rate
		return moreGenerous(p.Rule, basic)
	}
	windows := (p.Rule.Length() + basic.Length() - 1) / basic.Length() // of basic in one of p, rounded up
	return float64(basic.Limit)*float64(windows)+float64(basic.Burst) < float64(p.Rule.Limit)
}

// allows returns the largest number that p's author has written: its limit or its burst.
func (p *Limit) allows() int64 { return max(p.Rule.Limit, p.capacity()) }

// unreachableInPlans checks each of p's limits for a plan. It reports p's general limit only if no plan reaches it, because
// that may be meant for the highest plan.
func (p *Limit) unreachableInPlans(layer string, basic limiter.Rule, plans map[string]limiter.Rule) (list []Unreachable) {
	var general []Unreachable // the first plan that cannot reach p's general limit
	reached := false          // some plan can reach it
	for _, plan := range append([]string{""}, slices.Sorted(maps.Keys(plans))...) {
		name := cmp.Or(plan, PlanNone)
		limit := cmp.Or(p.byPlan[name], p)
		isGeneral := limit == p
		u := Unreachable{
			Policy: p.index, Limit: limit.allows(), Layer: layer, Plan: plan, Route: -1,
			Basic: cmp.Or(plans[plan], basic), Replaces: p.replacesBasic(),
		}
		switch {
		case !emptyOrHas(p.plans, name):
		case !limit.hiddenBy(u.Basic):
			reached = reached || isGeneral
		case !isGeneral:
			list = append(list, u)
		case general == nil:
			general = []Unreachable{u}
		}
	}
	if reached {
		return list
	}
	return append(general, list...)
}

// unreachableByAddress checks a policy that is meant for anonymous requests: it names only their layer, or a route that admits them.
func (p *Limit) unreachableByAddress(anonymous limiter.Rule, routes []route.Route) (list []Unreachable) {
	onlyAnonymous := slices.Equal(p.layers, []string{policyAnonymous})
	reached := !p.hiddenBy(anonymous)
	u := Unreachable{Policy: p.index, Limit: p.allows(), Layer: policyAnonymous, Route: -1, Basic: anonymous}
	open := func(rule route.RouteRule) bool { return rule.Anonymous && rule.Overlaps(p.methods) }
	for i, r := range routes {
		at := u
		at.Route = i
		at.Basic = *cmp.Or(r.AnonymousLimit, &anonymous)
		meantForAnonymous := onlyAnonymous || slices.ContainsFunc(r.Rules, open)
		switch {
		case !p.counts(policyAnonymous, state.EnvLive, "", &route.CompiledRoute{Name: RouteName(&r)}):
		case !p.hiddenBy(at.Basic):
			reached = true
		case len(p.routes) > 0 && meantForAnonymous:
			list = append(list, at)
		}
	}
	if len(p.routes) == 0 && onlyAnonymous && !reached {
		return []Unreachable{u}
	}
	return list
}
