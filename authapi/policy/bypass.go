package policy

import (
	"cmp"
	"iter"
	"math/big"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

// This file finds the ways around a guard. Package route finds the pairs of routes, and compares all their guards but the payment.

// Bypass is a way around a guard: a request with this method reaches paths of a route without one kind of its guards.
type Bypass struct {
	route.Reach
	Guard  route.Guard
	Method string
	// Wanted is the rule of the guarded route.
	Wanted *route.Rule
	// Policy is a quota or a balance that the request does not spend, if the guard is the payment.
	Policy string
}

// Bypasses returns the ways around the guards of the routes: at most one for each two routes and kind of guard.
func (set *Settings) Bypasses() iter.Seq[Bypass] {
	return func(yield func(Bypass) bool) {
		s := newBypassSearch(set)
		var pair [2]*route.CompiledRoute
		var found []Bypass // for that pair
		for reach := range set.matcher.Reaches(s.payment, func(_, _ *route.CompiledRoute) bool { return false }) {
			if next := [2]*route.CompiledRoute{reach.Route, reach.Guarded}; next != pair {
				pair, found = next, found[:0]
			}
			known := len(found)
			found = s.appendBypasses(found, &reach)
			for _, b := range found[known:] {
				if !yield(b) {
					return
				}
			}
		}
	}
}

type bypassSearch struct {
	// callers are the kinds of callers that rules and policies can tell apart. A set of them is a big.Int with a bit for each.
	callers []route.Caller
	methods []string // the usual ones, and one that no setting names
	routes  []tolls  // by slot
	// admitted caches the callers that a rule admits.
	admitted map[*route.Rule]*big.Int
	scratch  big.Int
}

// sellingPolicy is an enforced quota or balance.
type sellingPolicy struct {
	*Limit
	priced  []string // the routes that its prices name
	callers *big.Int // whom it counts
}

// tolls has what requests pay at one route.
type tolls struct {
	policies []*sellingPolicy
	methods  []string // those that its rules or policies name, beyond the usual ones
	differs  bool     // its rules or policies name any method
	byMethod map[string]*toll
}

// toll is what the requests of one method pay at one route, unless their rule is free.
type toll struct {
	policies []*sellingPolicy // those that charge something
	callers  big.Int          // whom they count
	named    []string         // the nearest among the route and its ancestors that each policy names, even if it charges nothing
}

func newBypassSearch(set *Settings) *bypassSearch {
	s := &bypassSearch{admitted: map[*route.Rule]*big.Int{}, routes: make([]tolls, len(set.Routes())+1)}
	s.callers = []route.Caller{{Layer: policyAnonymous, Environment: state.EnvLive}}
	for _, plan := range append(set.Plans(), "") {
		s.callers = append(s.callers, route.Caller{Layer: policyUser, Environment: state.EnvLive, Plan: plan})
		if set.selfService != nil { // the sessions of such an organization have an owner
			s.callers = append(s.callers, route.Caller{Layer: policyUser, Environment: state.EnvLive, Plan: plan, Owned: true})
		}
		for _, environment := range []string{state.EnvLive, state.EnvTest} {
			s.callers = append(s.callers, route.Caller{Layer: policyAPIKey, Environment: environment, Plan: plan}, route.Caller{Layer: policyAPIKey, Environment: environment, Plan: plan, Owned: true})
		}
	}
	for _, p := range set.policies.configured {
		if !p.Shadow && !p.isSlots() && p.sells() {
			s.addPolicy(p, set.Routes())
		}
	}
	s.methods = slices.Concat(UsualMethods, []string{http.MethodHead, http.MethodOptions})
	var named []string
	for _, r := range set.Routes() {
		at := &s.routes[r.Slot()]
		r.EachRule(func(methods []string, _ *route.Rule) { at.methods = append(at.methods, methods...) })
		for _, p := range at.policies {
			at.methods = append(at.methods, p.methods...)
		}
		at.differs = slices.ContainsFunc(at.methods, func(method string) bool { return method != "*" })
		at.methods = slices.DeleteFunc(at.methods, func(method string) bool { return method == "*" || slices.Contains(s.methods, method) })
		at.byMethod = map[string]*toll{}
		named = append(named, at.methods...)
	}
	other := "PURGE"
	for slices.Contains(named, other) {
		other += "X"
	}
	s.methods = append(s.methods, other)
	return s
}

func (s *bypassSearch) addPolicy(limit *Limit, routes []*route.CompiledRoute) {
	p := &sellingPolicy{Limit: limit, priced: limit.prices.NamedRoutes()}
	for _, r := range routes {
		if !p.hasRoute(r.Name) {
			continue
		}
		if p.callers == nil { // they are the same at all its routes
			p.callers = s.callersWith(func(c route.Caller) bool {
				if c.Layer == policyUser && c.Owned {
					return p.countsOwnedSession(c.Plan, r)
				}
				return p.counts(c.Layer, c.Environment, c.Plan, r) && (c.Owned || p.IsBalance() || !slices.Contains(p.by, ByOwner))
			})
		}
		if p.callers.Sign() != 0 {
			s.routes[r.Slot()].policies = append(s.routes[r.Slot()].policies, p)
		}
	}
}

func (s *bypassSearch) callersWith(has func(route.Caller) bool) *big.Int {
	callers := new(big.Int)
	for i, c := range s.callers {
		if has(c) {
			callers.SetBit(callers, i, 1)
		}
	}
	return callers
}

// payment returns the names of the quotas and balances that charge some request at a route.
func (s *bypassSearch) payment(r *route.CompiledRoute) string {
	var names []string
	for _, p := range s.routes[r.Slot()].policies {
		if p.chargesAt(r) {
			names = append(names, p.Name)
		}
	}
	return strings.Join(names, " ")
}

// otherMethod returns the method that stands for all those that no setting names.
func (s *bypassSearch) otherMethod() string { return s.methods[len(s.methods)-1] }

// methodTerms are the rules and tolls of some methods at both routes of a way. own is nil if the route refuses the methods.
type methodTerms struct {
	own, wanted         *route.Rule
	ownToll, wantedToll *toll
}

// methodGroup has the methods with the same terms.
type methodGroup struct {
	terms   methodTerms
	methods []string
}

// byTerms groups all methods by their terms on a way.
func (s *bypassSearch) byTerms(reach *route.Reach) (groups []*methodGroup) {
	termsOf := func(method string) methodTerms {
		own, wanted := reach.Rules([]byte(method))
		return methodTerms{own, wanted, s.toll(reach.Route, method), s.toll(reach.Guarded, method)}
	}
	at, guarded := &s.routes[reach.Route.Slot()], &s.routes[reach.Guarded.Slot()]
	if !at.differs && !guarded.differs {
		return []*methodGroup{{termsOf(s.methods[0]), s.methods}}
	}
	for _, method := range slices.Concat(s.methods, at.methods, guarded.methods) {
		terms := termsOf(method)
		i := slices.IndexFunc(groups, func(g *methodGroup) bool { return g.terms == terms })
		if i < 0 {
			i, groups = len(groups), append(groups, &methodGroup{terms: terms})
		}
		groups[i].methods = append(groups[i].methods, method)
	}
	return groups
}

// lack is what the requests on a way need not meet.
type lack struct {
	kinds []route.Guard
	// policy is a quota or a balance that they do not spend, and unpaid are the callers who gain by that. It is nil if all pay.
	policy string
	unpaid *big.Int
}

func (s *bypassSearch) lacking(reach *route.Reach, t *methodTerms) (l lack) {
	if t.own == nil {
		return l
	}
	l.policy, l.unpaid = s.unpaid(reach, t.own, t.wanted, t.ownToll, t.wantedToll)
	for _, kind := range route.Guards {
		unpaid, outside := kind == route.GuardPayment && l.policy != "", kind == route.GuardNetworks && reach.LacksNetworks()
		if unpaid || outside || reach.Lacks(kind, t.own, t.wanted) {
			l.kinds = append(l.kinds, kind)
		}
	}
	return l
}

// appendBypasses appends a Bypass for each kind of guard that a route lacks, unless found has one of that kind.
func (s *bypassSearch) appendBypasses(found []Bypass, reach *route.Reach) []Bypass {
	for _, g := range s.byTerms(reach) {
		lacking := s.lacking(reach, &g.terms)
		for _, kind := range lacking.kinds {
			if slices.ContainsFunc(found, func(b Bypass) bool { return b.Guard == kind }) {
				continue
			}
			b := Bypass{Reach: *reach, Guard: kind, Method: g.methods[0], Wanted: g.terms.wanted}
			if kind == route.GuardPayment {
				b.Policy = lacking.policy
			}
			found = append(found, b)
		}
	}
	return found
}

// toll returns what the requests of a method pay at a route. Methods that pay alike at a route get the same pointer.
func (s *bypassSearch) toll(r *route.CompiledRoute, method string) *toll {
	at := &s.routes[r.Slot()]
	if !slices.ContainsFunc(at.policies, func(p *sellingPolicy) bool { return len(p.methods) > 0 }) {
		method = ""
	}
	if t := at.byMethod[method]; t != nil {
		return t
	}
	t, methods := new(toll), route.Methods{Sent: []byte(method)}
	for _, p := range at.policies {
		if !methods.Among(p.methods) {
			continue
		}
		if name, found := p.parents.Nearest(r.Name, slices.Concat(p.routes, p.priced)); found {
			t.named = append(t.named, name)
		}
		if p.chargesAt(r) {
			t.policies = append(t.policies, p)
			t.callers.Or(&t.callers, p.callers)
		}
	}
	at.byMethod[method] = t
	return t
}

// chargesAt reports whether some request to a route has another price than a fixed 0.
func (p *sellingPolicy) chargesAt(r *route.CompiledRoute) bool {
	if p.prices == nil {
		return true
	}
	prices := p.prices.At(r.Name)
	costs := func(row *price.Price) bool { return row.CostOr(1) > 0 }
	return costs(prices.Untagged) || slices.ContainsFunc(prices.Tagged, costs)
}

// unpaid returns the name of a policy of the guarded route that the other route lacks, and the callers who escape such policies.
// It returns "" and nil if there is none.
func (s *bypassSearch) unpaid(reach *route.Reach, own, wanted *route.Rule, ownToll, wantedToll *toll) (name string, callers *big.Int) {
	if !charges(wanted, wantedToll) || reach.OpensOnPurpose(own) {
		return "", nil
	}
	if own.Cost == 0 && reach.Decides(func(rule *route.Rule) bool { return rule.Cost == 0 }) {
		return "", nil
	}
	escaping := func(p *sellingPolicy) *big.Int {
		if own.Cost == 0 || !slices.Contains(ownToll.policies, p) {
			return p.callers
		}
		return new(big.Int)
	}
	if reach.Narrower {
		// A policy that names a route further above was not chosen for this route.
		chosen := func(name string) bool {
			isAbove := func(r *route.CompiledRoute) bool { return r.Name == name }
			return name == reach.Route.Name || (name != reach.Guarded.Name && !slices.ContainsFunc(reach.Above, isAbove))
		}
		if own.Cost > 0 && slices.ContainsFunc(ownToll.named, chosen) {
			return "", nil
		}
	} else {
		free := s.scratch.And(s.admits(own), s.admits(wanted))
		if own.Cost > 0 {
			free.AndNot(free, &ownToll.callers)
		}
		escaping = func(p *sellingPolicy) *big.Int { return new(big.Int).And(free, p.callers) }
	}
	for _, p := range wantedToll.policies {
		if some := escaping(p); some.Sign() != 0 {
			name, callers = cmp.Or(name, p.Name), new(big.Int).Or(cmp.Or(callers, some), some)
		}
	}
	return name, callers
}

// charges reports whether a rule's requests must pay. If it is anonymous, callers can leave out their credential, unless a balance
// refuses them for that.
func charges(rule *route.Rule, t *toll) bool {
	const anonymous = 0 // its bit
	return rule.Cost > 0 && len(t.policies) > 0 && (!rule.Anonymous || t.callers.Bit(anonymous) == 1)
}

// admits returns the callers that a rule admits, if they have its scopes.
func (s *bypassSearch) admits(rule *route.Rule) *big.Int {
	if s.admitted[rule] == nil {
		s.admitted[rule] = s.callersWith(func(c route.Caller) bool {
			if c.Layer == policyAnonymous {
				return rule.Anonymous
			}
			return rule.AdmitsPlan(cmp.Or(c.Plan, PlanNone)) && rule.AdmitsEnvironment(c.Environment)
		})
	}
	return s.admitted[rule]
}
