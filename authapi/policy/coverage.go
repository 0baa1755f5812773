package policy

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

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

// UsualMethods are the methods that warnings consider.
var UsualMethods = []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete}

// Coverage returns the callers with a plan that a route admits, and how each pays. The plan is a stored name, or PlanNone.
func (set *Settings) Coverage(r *route.CompiledRoute, plan string) map[Caller]Payment {
	name := set.PlanName(plan)
	if plan == PlanNone {
		name = ""
	}
	coverage := map[Caller]Payment{}
	for _, method := range UsualMethods {
		need := r.Requirement([]byte(method))
		for _, kind := range callerKinds {
			if payment := set.payment(&need, kind, name); payment != 0 {
				coverage[Caller{kind, plan, method}] = payment
			}
		}
	}
	return coverage
}

// UncountedWarning returns a warning if a change of plan lets a kind of caller pass routes without the quota or balance that has
// counted it there. A quota does not make up for a balance. Otherwise it returns "".
func UncountedWarning(set *Settings, kind string, before, after Account) string {
	was, now := set.termsOf(before).plan, set.termsOf(after).plan
	if was == now {
		return ""
	}
	spendsBalance := func(need *route.Requirement, plan string) bool {
		payer := set.payerOf(kind, plan)
		return slices.ContainsFunc(payer.sold(need), (*Limit).IsBalance)
	}
	var uncounted, unpaid, warnings []string
	for _, r := range set.Routes() {
		for _, method := range UsualMethods {
			need := r.Requirement([]byte(method))
			switch payment := set.payment(&need, kind, now); {
			case set.payment(&need, kind, was) != Counted:
			case payment == Uncounted:
				uncounted = append(uncounted, r.Name)
			case payment == Counted && spendsBalance(&need, was) && !spendsBalance(&need, now):
				unpaid = append(unpaid, r.Name)
			}
		}
	}
	cause := "without a plan"
	if now != "" {
		cause = "with the plan " + now
	}
	add := func(routes []string, format string) {
		if routes != nil {
			warnings = append(warnings, fmt.Sprintf(format, NameRoutes(slices.Compact(slices.Sorted(slices.Values(routes))), 3), cause))
		}
	}
	add(uncounted, "requests are now served uncounted at %s, because no quota or balance counts them %s")
	add(unpaid, "requests now spend no credits at %s, because no balance counts them %s")
	if warnings == nil {
		return ""
	}
	return strings.Join(warnings, "; ") + ": if they should pay, add one for them, or keep them out with plans in the rules"
}

// UnpaidBesideStatedCosts returns the routes at which a caller can POST for free to an upstream, although a quota or a balance charges
// that caller what the upstream's responses state at another route. They are in the order of [Settings.Routes].
func UnpaidBesideStatedCosts(set *Settings) (unpaid []*route.CompiledRoute) {
	sold := slices.DeleteFunc(slices.Clone(set.Routes()), func(r *route.CompiledRoute) bool { return !set.chargesStatedCosts(r) })
	for _, r := range set.Routes() {
		if slices.ContainsFunc(sold, func(paid *route.CompiledRoute) bool { return r.SharesUpstream(paid) && set.postsForFree(r, paid) }) {
			unpaid = append(unpaid, r)
		}
	}
	return unpaid
}

// chargesStatedCosts reports whether a quota or a balance reads costs from the responses of a route.
func (set *Settings) chargesStatedCosts(r *route.CompiledRoute) bool {
	return slices.ContainsFunc(set.policies.configured, func(p *Limit) bool {
		if p.prices == nil || p.Shadow || !p.sells() || !p.hasRoute(r.Name) {
			return false
		}
		prices := p.prices.At(r.Name)
		return prices.Untagged.Finder != nil || prices.AllFields.HasFields()
	})
}

// postsForFree reports whether a caller who pays for a POST at the route paid can send one to r without paying.
func (set *Settings) postsForFree(r, paid *route.CompiledRoute) bool {
	free, sold := r.Requirement([]byte(http.MethodPost)), paid.Requirement([]byte(http.MethodPost))
	reach := route.Reach{Route: paid, Guarded: r}
	if free.Rule == nil || sold.Rule == nil || reach.Lacks(route.GuardScopes, sold.Rule, free.Rule) || reach.LacksNetworks() {
		return false
	}
	for _, plan := range append(set.Plans(), "") {
		for _, kind := range callerKinds {
			// A rule with cost = 0 is free on purpose.
			isFree := free.Rule.Anonymous || set.payment(&free, kind, plan) == Uncounted
			if isFree && set.payment(&sold, kind, plan) == Counted && set.canPay(&sold, kind, plan) {
				return true
			}
		}
	}
	return false
}

// payment returns how a kind of caller with a plan ("" for none) pays for a request, or 0 if it is not admitted. The caller has every
// scope and claim that it can get.
func (set *Settings) payment(need *route.Requirement, kind, plan string) Payment {
	rule := need.Rule
	if rule == nil || (!rule.Anonymous && !readsCredential(need, kind)) {
		return 0
	}
	payer := set.payerOf(kind, plan)
	holder, asked := Holder{Plan: payer.Plan(), Scopes: []string{"*"}, Test: kind == TestKeys}, *rule
	if kind == ForeignTokens || kind == OwnersTokens {
		if !slices.ContainsFunc(set.audiences, func(a Audience) bool { return a.kind == kind && a.CanPass(need.Route, rule) }) {
			return 0
		}
		asked.Require, asked.Scopes = nil, nil // its issuer can give it these
	}
	switch unmet, _ := Unmet(set, &holder, &asked); {
	case unmet != NeedsNothing:
		return 0
	case rule.Anonymous, rule.Cost == 0:
		return Free
	case payer.sold(need) != nil:
		return Counted
	}
	return Uncounted
}

// readsCredential reports whether a request's route has a place for the credential of a kind of caller.
func readsCredential(need *route.Requirement, kind string) bool {
	switch places := need.Route.Places; kind {
	case Users:
		return places.Tokens() || need.Cookies()
	case ForeignTokens, OwnersTokens:
		return places.Tokens()
	default:
		return !places.None()
	}
}

// canPay reports whether a kind of caller can have each balance that a request spends. Otherwise the request is always refused.
func (set *Settings) canPay(need *route.Requirement, kind, plan string) bool {
	payer := set.payerOf(kind, plan)
	return !slices.ContainsFunc(payer.sold(need), payer.lacksBalance)
}

// payerOf returns the limits of a kind of caller whose organization is a seller, and has this plan.
func (set *Settings) payerOf(kind, plan string) Payer {
	switch kind {
	case Users, ForeignTokens:
		return set.MemberPayer("user", &state.Organization{ID: "organization", Seller: true, Plan: plan})
	case TestKeys:
		return set.sellersKey(plan, state.EnvTest, true)
	}
	return set.sellersKey(plan, state.EnvLive, kind != OwnerlessKeys)
}

// sellersKey returns the limits of a key whose organization is a seller, and has this plan.
func (set *Settings) sellersKey(plan, environment string, owned bool) Payer {
	key := &Key{ID: "key", Organization: "organization", Seller: true, Plan: plan, Environment: environment}
	if owned {
		key.Owner = "owner"
	}
	return set.KeyPayer(key)
}

// sold returns the quotas and balances that count a request of p, or nil.
func (p *Payer) sold(need *route.Requirement) (list []*Limit) {
	for _, l := range p.group.routes[need.Route.Slot()].enforced {
		if l.sells() && need.Methods.Among(l.methods) {
			list = append(list, l)
		}
	}
	return list
}

// IsSold reports whether a valid policy is a balance, or a quota for each customer.
func IsSold(p *Policy) bool { return newConfigured(*p, 0).sells() }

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
func UnsharedPlanWarning(set *Settings, plan string, customer Dimension) string {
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
