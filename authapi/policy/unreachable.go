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
	if basic.Limit <= 0 || CapacityOf(basic) > p.capacity() {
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

// This part compares the buckets of a key before and after a change, as [Settings.ExplainKey] returns them.

// Unreached is a changed limit that its caller never gets.
type Unreached struct {
	Changed SubjectBucket
	First   SubjectBucket // refuses first, at every route
}

// Unreached returns the limits that differ from before, and that another of the key's limits keeps it from reaching. It leaves out a
// limit that only returns to its default, because the change has promised no number then.
func (set *Settings) Unreached(before, after Subject) (list []Unreached) {
	for _, changed := range after.Buckets {
		same := func(b SubjectBucket) bool { return b.Policy == changed.Policy && b.Rule == changed.Rule }
		if changed.Source == "" || !set.countsRequests(&changed) || slices.ContainsFunc(before.Buckets, same) {
			continue
		}
		hides := func(b SubjectBucket) bool {
			// The limits that are built in show in the key itself.
			builtIn := set.Configured(b.Policy) == nil && set.Configured(changed.Policy) == nil
			covers := set.countsRequests(&b) && set.countsEverywhere(&b) && set.breadth(&b) >= set.breadth(&changed)
			refusesAll := b.Rule.Limit == 0 && changed.Rule.Limit > 0
			return !builtIn && covers && (refusesAll || (&Limit{Rule: changed.Rule}).hiddenBy(b.Rule))
		}
		if i := slices.IndexFunc(after.Buckets, hides); i >= 0 {
			list = append(list, Unreached{changed, after.Buckets[i]})
		}
	}
	return list
}

// ReplacedRate returns the key's previous limit, if one with a longer window has replaced it, and lets more requests pass at once.
func ReplacedRate(before, after Subject) (replaced limiter.Rule, ok bool) {
	was, is := before.Buckets[0].Rule, after.Buckets[0].Rule
	kept := slices.ContainsFunc(after.Buckets, func(b SubjectBucket) bool {
		return !b.Managing && b.Bucket == before.Buckets[0].Bucket
	})
	return was, !kept && is.Length() > was.Length() && CapacityOf(is) > CapacityOf(was)
}

// countsRequests reports whether a bucket is enforced at routes, and has the same units as the basic limit.
func (set *Settings) countsRequests(b *SubjectBucket) bool {
	p := set.Configured(b.Policy)
	return !b.Shadow && !b.Managing && (p == nil || p.prices == nil)
}

// countsEverywhere reports whether a bucket counts the key's requests of all routes and methods.
func (set *Settings) countsEverywhere(b *SubjectBucket) bool {
	p := set.Configured(b.Policy)
	if p == nil {
		return !set.policies.freeRoutes
	}
	return len(p.routes) == 0 && len(p.methods) == 0 && p.when == nil && b.Route == ""
}

// breadth ranks a bucket by the callers that share it. A narrower one cannot keep them all from reaching a broader one.
func (set *Settings) breadth(b *SubjectBucket) int {
	p := set.Configured(b.Policy)
	switch {
	case p == nil, slices.Contains(p.by, ByKey):
		return 0
	case slices.Contains(p.by, ByOwner):
		return 1
	}
	return 2
}
