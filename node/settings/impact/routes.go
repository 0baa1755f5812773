package impact

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

// coverage is a route under some settings. Its zero value stands for no route.
type coverage struct {
	set   *policy.Settings
	route *route.CompiledRoute
}

// of returns the callers with a plan that the route admits. It is computed only for the plans that customers have, because
// all routes and plans together would cost their product.
func (v coverage) of(plan string) map[policy.Caller]policy.Payment {
	if v.route == nil {
		return nil
	}
	return v.set.Coverage(v.route, plan)
}

// ofAll is of for all plans.
func (v coverage) ofAll() map[policy.Caller]policy.Payment {
	all := v.of(policy.PlanNone)
	for _, plan := range v.set.Plans() {
		maps.Copy(all, v.of(v.set.StoredPlan(plan)))
	}
	return all
}

// rule returns the route's rule for a method, or nil.
func (v coverage) rule(method string) *route.Rule {
	if v.route == nil {
		return nil
	}
	return v.route.Requirement([]byte(method)).Rule
}

// routeChange is a route of the new settings. before is zero if the route is new, or if the previous settings are not known.
type routeChange struct {
	name          string
	before, after coverage
	// served is the route that had the requests for this route's path, or zero.
	served coverage
}

// scopesBefore returns the scopes that a request has needed.
func (r routeChange) scopesBefore(method string) []string {
	if rule := r.before.rule(method); rule != nil {
		return rule.Scopes
	}
	return nil
}

// losesScopedKeys reports whether the route may cease to admit some keys of owners that have needed a scope.
func (r routeChange) losesScopedKeys() bool {
	return slices.ContainsFunc(policy.UsualMethods, func(method string) bool {
		was, is := r.before.rule(method), r.after.rule(method)
		switch {
		case len(r.scopesBefore(method)) == 0:
			return false
		case is == nil || !slices.Equal(was.Plans(), is.Plans()):
			return true
		}
		// Both rules treat all their plans alike, so one stands for the others.
		caller := policy.Caller{Kind: policy.OwnersKeys, Plan: policy.PlanNone, Method: method}
		if len(is.Plans()) > 0 {
			caller.Plan = r.after.set.StoredPlan(is.Plans()[0])
		}
		return r.before.of(caller.Plan)[caller] != 0 && r.after.of(caller.Plan)[caller] == 0
	})
}

func (c *Change) routes() (all []routeChange) {
	for _, r := range c.After.Routes() {
		change := routeChange{name: r.Name, before: coverage{c.Before, c.previous(r)}, after: coverage{c.After, r}}
		change.served = change.before
		if change.served.route == nil {
			change.served.route = c.servedBefore(r)
		}
		all = append(all, change)
	}
	slices.SortStableFunc(all, func(a, b routeChange) int { return strings.Compare(a.name, b.name) })
	return all
}

// previous returns the route that had the same host and path, or else the same name, or nil.
func (c *Change) previous(r *route.CompiledRoute) *route.CompiledRoute {
	if c.Before == nil {
		return nil
	}
	for _, old := range c.Before.Routes() {
		if old.Place == r.Place {
			return old
		}
	}
	return c.Before.Route([]byte(r.Name))
}

// servedBefore returns the route that had the requests for the path of a new route, or nil.
func (c *Change) servedBefore(r *route.CompiledRoute) *route.CompiledRoute {
	if c.Before == nil {
		return nil
	}
	for _, old := range c.Before.Routes() {
		if old.Includes([]byte(r.Host()), []byte(r.Path)) {
			return old
		}
	}
	return nil
}

// accessNotes says how many customers a route now refuses, now admits, or no longer counts.
func (c *Change) accessNotes(n *counts, routes []routeChange) (notes []string) {
	refused, withoutTokens, admitted, uncounted := tallies{}, tallies{}, tallies{}, tallies{}
	for who, count := range n.customers {
		var refusing, onlyKeys, admitting, free []string
		for _, r := range routes {
			lost := c.access(who, r)
			if lost.admission {
				refusing = append(refusing, r.name)
			} else if lost.tokens {
				onlyKeys = append(onlyKeys, r.name)
			}
			if c.begunToAdmit(who, r) {
				admitting = append(admitting, r.name)
			}
			if lost.counting {
				free = append(free, r.name)
			}
		}
		if len(refusing) > 0 {
			refused.add(routesText(refusing), who.kind, count)
		}
		if len(onlyKeys) > 0 {
			withoutTokens.add(routesText(onlyKeys), who.kind, count)
		}
		if len(admitting) > 0 {
			admitted.add(routesText(admitting), who.kind, count)
		}
		if len(free) > 0 {
			uncounted.add(routesText(free), who.kind, count)
		}
	}
	for _, at := range slices.Sorted(maps.Keys(refused)) {
		notes = append(notes, n.phrase(refused[at], "is", "are")+" now refused at "+at)
	}
	for _, at := range slices.Sorted(maps.Keys(withoutTokens)) {
		notes = append(notes, n.phrase(withoutTokens[at], "can", "can")+" no longer be identified by an issuer's token at "+at+", but keys still work there")
	}
	for _, at := range slices.Sorted(maps.Keys(admitted)) {
		notes = append(notes, n.phrase(admitted[at], "is", "are")+" now admitted at "+at)
	}
	for _, at := range slices.Sorted(maps.Keys(uncounted)) {
		notes = append(notes, n.phrase(uncounted[at], "is", "are")+" now served uncounted at "+at)
	}
	return notes
}

// callerKinds returns the kinds of a customer's live requests.
func (who customer) callerKinds(set *policy.Settings) []string {
	if who.kind == kindOwner {
		return []string{policy.OwnersKeys, policy.OwnersTokens}
	}
	return []string{who.callerIn(set)}
}

// begunToAdmit reports whether a route admits a customer, all of whose live requests for its path were refused before.
func (c *Change) begunToAdmit(who customer, r routeChange) bool {
	admits := func(v coverage) bool {
		for caller := range v.of(who.planIn(v.set)) {
			if slices.Contains(who.callerKinds(v.set), caller.Kind) {
				return true
			}
		}
		return false
	}
	return r.served.route != nil && !admits(r.served) && admits(r.after)
}

// lacksScopes reports whether the customer's keys are known to have lacked a scope for a request to the route.
func (who customer) lacksScopes(r routeChange, method string) bool {
	has := strings.Fields(who.scopes)
	return who.scopesKnown && slices.ContainsFunc(r.scopesBefore(method), func(scope string) bool { return !state.ScopeAllows(has, scope) })
}

// losses says what a customer's live requests lose at one route.
type losses struct {
	admission bool
	// tokens means that only an issuer's tokens stop passing as the owner's. No record says which owners use tokens.
	tokens   bool
	counting bool // by a quota or a balance
}

// access returns what a customer loses at a route.
func (c *Change) access(who customer, r routeChange) (lost losses) {
	kinds := who.callerKinds(cmp.Or(c.Before, c.After))
	plan := who.planIn(c.After)
	var before map[policy.Caller]policy.Payment
	if c.Before != nil {
		before = r.before.of(who.planIn(c.Before))
	} else if c.losesPlan(cmp.Or(who.plan, who.inherited)) {
		before = r.after.ofAll() // the lost plan's terms are not known, so compare with those of all plans
	}
	after := r.after.of(plan)
	for caller, was := range before {
		if !slices.Contains(kinds, caller.Kind) {
			continue
		}
		if caller.Kind == policy.OwnersKeys && who.lacksScopes(r, caller.Method) {
			continue
		}
		caller.Plan = plan
		if who.kind == kindOrganization {
			caller.Kind = who.callerIn(c.After)
		}
		payment, admitted := after[caller]
		_, keysPass := after[policy.Caller{Kind: policy.OwnersKeys, Plan: plan, Method: caller.Method}]
		switch {
		case admitted:
			lost.counting = lost.counting || (was == policy.Counted && payment == policy.Uncounted)
		case caller.Kind == policy.OwnersTokens && keysPass:
			lost.tokens = true
		default:
			lost.admission = true
		}
	}
	return lost
}

func routesText(names []string) string {
	if len(names) == 1 {
		return "the route " + names[0]
	}
	return "the routes " + list(names)
}
