package policy

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"

	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

// The kinds of a Caller, as warnings name them.
const (
	OwnersKeys    = "live keys with an owner"
	OwnerlessKeys = "live keys without an owner"
	TestKeys      = "test keys"
	Users         = "signed-in users"
	ForeignTokens = "tokens of issuers without claims.owner"
	OwnersTokens  = "tokens that name an owner"
)

var callerKinds = []string{OwnersKeys, OwnerlessKeys, TestKeys, Users, ForeignTokens, OwnersTokens}

// Caller stands for the requests that rules and policies treat alike.
type Caller struct {
	Kind   string
	Plan   string // the stored name, or PlanNone
	Method string
}

// Payment says whether an admitted request spends a quota or a balance.
type Payment int

// The payments. The zero value means that the request is not admitted.
const (
	Free Payment = iota + 1 // its rule has a cost of 0, or needs no credential
	Counted
	Uncounted
)

// usualMethods are the methods that warnings consider.
var usualMethods = []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete}

// Coverage returns the callers that a route admits, and how each pays.
func (set *Set) Coverage(r *route.CompiledRoute) map[Caller]Payment {
	plans := append(set.Plans(), "")
	coverage := map[Caller]Payment{}
	for _, method := range usualMethods {
		need := r.Requirement([]byte(method))
		for _, plan := range plans {
			for _, kind := range callerKinds {
				payment := set.payment(&need, kind, plan)
				if payment != 0 {
					coverage[Caller{kind, cmp.Or(set.StoredPlan(plan), PlanNone), method}] = payment
				}
			}
		}
	}
	return coverage
}

// UncountedWarning returns a warning if a change of plan lets a kind of caller pass routes without the quota or balance that has
// counted it there. Otherwise it returns "".
func UncountedWarning(set *Set, kind string, before, after Account) string {
	was, now := set.termsOf(before).plan, set.termsOf(after).plan
	if was == now {
		return ""
	}
	var names []string
	for _, r := range set.Routes() {
		loses := func(method string) bool {
			need := r.Requirement([]byte(method))
			return set.payment(&need, kind, was) == Counted && set.payment(&need, kind, now) == Uncounted
		}
		if slices.ContainsFunc(usualMethods, loses) {
			names = append(names, r.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	cause := "without a plan"
	if now != "" {
		cause = "with the plan " + now
	}
	return fmt.Sprintf("requests are now served uncounted at %s, because no quota or balance counts them %s: "+
		"if they should pay, add one for them, or keep them out with plans in the rules", NameRoutes(names, 3), cause)
}

// LostGuards compares the route from with the route to, which gets its requests after a change. It returns the method that loses the
// most kinds of guards, and those kinds. method is "" if the routes admit no method in common.
func LostGuards(before, after *Set, from, to string) (method string, lost []string) {
	reach := route.Reach{Guarded: before.Route([]byte(from)), Route: after.Route([]byte(to))}
	if reach.Guarded == nil || reach.Route == nil {
		return "", nil
	}
	unpaid, now := map[string]bool{}, after.Coverage(reach.Route)
	for caller, was := range before.Coverage(reach.Guarded) {
		if was == Counted && now[caller] != 0 && now[caller] != Counted {
			unpaid[caller.Method] = true
		}
	}
	methods := slices.Clone(usualMethods)
	reach.Guarded.EachRule(func(named []string, _ *route.Rule) { methods = append(methods, named...) })
	for _, m := range methods {
		own, wanted := reach.Route.Requirement([]byte(m)).Rule, reach.Guarded.Requirement([]byte(m)).Rule
		if m == "*" || own == nil || wanted == nil {
			continue
		}
		ofRoute := map[route.Guard]bool{route.GuardNetworks: reach.LacksNetworks(), route.GuardPayment: unpaid[m]}
		var kinds []string
		for _, kind := range route.Guards {
			if ofRoute[kind] || reach.Lacks(kind, own, wanted) {
				kinds = append(kinds, string(kind))
			}
		}
		if method == "" || len(kinds) > len(lost) {
			method, lost = m, kinds
		}
	}
	return method, lost
}

// UnpaidBesideStatedCosts returns the routes at which a caller can POST for free to an upstream, although a quota or a balance charges
// that caller what the upstream's responses state at another route. They are in the order of [Set.Routes].
func UnpaidBesideStatedCosts(set *Set) (unpaid []*route.CompiledRoute) {
	sold := slices.DeleteFunc(slices.Clone(set.Routes()), func(r *route.CompiledRoute) bool { return !set.chargesStatedCosts(r) })
	for _, r := range set.Routes() {
		if slices.ContainsFunc(sold, func(paid *route.CompiledRoute) bool { return r.SharesUpstream(paid) && set.postsForFree(r, paid) }) {
			unpaid = append(unpaid, r)
		}
	}
	return unpaid
}

// chargesStatedCosts reports whether a quota or a balance reads costs from the responses of a route.
func (set *Set) chargesStatedCosts(r *route.CompiledRoute) bool {
	return slices.ContainsFunc(set.policies.configured, func(p *Limit) bool {
		if p.prices == nil || p.Shadow || !p.sells() || !p.hasRoute(r.Name) {
			return false
		}
		prices := p.prices.At(r.Name)
		return prices.Untagged.Finder != nil || prices.AllFields.HasFields()
	})
}

// postsForFree reports whether a caller who pays for a POST at the route paid can send one to r without paying.
func (set *Set) postsForFree(r, paid *route.CompiledRoute) bool {
	free, sold := r.Requirement([]byte(http.MethodPost)), paid.Requirement([]byte(http.MethodPost))
	reach := route.Reach{Route: paid, Guarded: r}
	if free.Rule == nil || sold.Rule == nil || reach.Lacks(route.GuardScopes, sold.Rule, free.Rule) || reach.LacksNetworks() {
		return false
	}
	for _, plan := range append(set.Plans(), "") {
		for _, kind := range callerKinds {
			// A rule with cost = 0 is free on purpose.
			isFree := free.Rule.Anonymous || set.payment(&free, kind, plan) == Uncounted
			if isFree && set.payment(&sold, kind, plan) == Counted {
				return true
			}
		}
	}
	return false
}

// payment returns how a kind of caller with a plan ("" for none) pays for a request, or 0 if it is not admitted.
func (set *Set) payment(need *route.Requirement, kind, plan string) Payment {
	group, environment := set.policies.users[plan], state.EnvLive
	keys := set.policies.keys[plan]
	switch kind {
	case OwnersKeys, OwnersTokens:
		group = keys.owned
	case OwnerlessKeys:
		group = keys
	case TestKeys:
		group = keys.test.owned
		environment = state.EnvTest
	}
	counts := func(p *Limit) bool { return p.sells() && need.Methods.Among(p.methods) }
	ofOtherIssuer := kind == ForeignTokens || kind == OwnersTokens
	rule := need.Rule
	canPass := func(a Audience) bool { return a.kind == kind && a.CanPass(need.Route, rule) }
	switch {
	case rule == nil, !rule.AdmitsPlan(cmp.Or(plan, PlanNone)), !rule.AdmitsEnvironment(environment):
		return 0
	case ofOtherIssuer && !slices.ContainsFunc(set.audiences, canPass), !ofOtherIssuer && !rule.AdmitsOwn():
		return 0
	case rule.Anonymous:
		return Free
	case !ofOtherIssuer && slices.ContainsFunc(rule.Scopes, set.ForeignScope):
		return 0
	case rule.Cost == 0:
		return Free
	case slices.ContainsFunc(group.routes[need.Route.Slot()].enforced, counts):
		return Counted
	}
	return Uncounted
}

// sells reports whether a configured policy is a balance, or a quota for each customer.
func (p *Limit) sells() bool {
	if p.IsBalance() {
		return true
	}
	// All customers share a bucket that is only by route, and a client gets a new bucket with each new address or value.
	return p.Rule.IsQuota(true) && !p.common() && !p.strangersChoose()
}

// UnsharedPlanWarning returns the warning for giving a plan to one customer, which is ByOrganization or ByOwner. It returns "" if there
// is no such plan, or if a policy counts the requests of all that customer's keys together.
func UnsharedPlanWarning(set *Set, plan string, customer Dimension) string {
	plan = set.PlanName(plan)
	shares := func(p *Limit) bool {
		apart := slices.ContainsFunc(p.by, func(d Dimension) bool { return d != ByOrganization && d != ByOwner && d != ByRoute })
		ofCustomer := slices.Contains(p.by, customer) || slices.Contains(p.by, ByOwner)
		return ofCustomer && !apart && !p.Shadow && !p.isSlots() && emptyOrHas(p.plans, plan)
	}
	if !set.HasPlan(plan) || slices.ContainsFunc(set.policies.configured, shares) {
		return ""
	}
	counted := "each key and each user"
	if customer == ByOwner {
		counted = "each key"
	}
	return fmt.Sprintf("the plan %s counts %s separately, so a second key gets the whole limit again: "+
		`to make them share a limit, add a policy with by = [%q] and plans = [%[1]q]`, plan, counted, customer)
}
