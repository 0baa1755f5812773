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
	kinds := []string{OwnersKeys, OwnerlessKeys, TestKeys, Users, ForeignTokens, OwnersTokens}
	plans := append(set.Plans(), "")
	coverage := map[Caller]Payment{}
	for _, method := range usualMethods {
		need := r.Requirement([]byte(method))
		for _, plan := range plans {
			for _, kind := range kinds {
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

// UnsharedPlanWarning returns the warning for giving a plan to an organization that is one customer. It returns "" if there is no such
// plan, or if a policy counts the requests of all that customer's keys together.
func UnsharedPlanWarning(set *Set, plan string) string {
	plan = set.PlanName(plan)
	shares := func(p *Limit) bool {
		apart := slices.ContainsFunc(p.by, func(d Dimension) bool { return d != ByOrganization && d != ByOwner && d != ByRoute })
		return p.ofOrganization() && !apart && !p.Shadow && !p.isSlots() && emptyOrHas(p.plans, plan)
	}
	if !set.HasPlan(plan) || slices.ContainsFunc(set.policies.configured, shares) {
		return ""
	}
	return fmt.Sprintf("the plan %s counts each key and each user separately, so a second key gets the whole limit again: "+
		`to make them share a limit, add a policy with by = ["organization"] and plans = [%[1]q]`, plan)
}
