package policy

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// This file finds the routes that treat a key or a member differently than an operator would expect. The command that changes
// the caller and the command that changes the settings both ask here, so their order does not matter.

// Risk is what may go wrong with a key or a member, depending on the routes. Callers that the routes treat alike have equal
// values. The zero value means no risk.
type Risk struct {
	kind              riskKind
	plan, environment string
	scopes            string // separated by spaces
}

type riskKind int

const (
	skipsQuota riskKind = iota + 1
	spendsLiveUnits
	viewerWrites
)

// riskWarnings are formats that take the routes.
var riskWarnings = map[riskKind]string{
	skipsQuota: "a key without an owner skips the quota by owner, and uses %s for free: " +
		"give it an owner with `sluice key update KEY --owner OWNER`, or require a plan that its organization lacks in the rules",
	spendsLiveUnits: "a test key spends the same quota or credits as its owner's live keys at %s: " +
		`add environments = ["live"] to the rules to refuse test keys, or to the policy to exempt them`,
	viewerWrites: "a viewer can write to %s, because a rule without scopes admits every role: " +
		`require a scope such as "orders:write" for the methods that write`,
}

// AtRisk reports whether a key can have a [Risk] under any settings. A customer's live key cannot, so its account need not be read.
func AtRisk(k *state.APIKey) bool {
	if k.Owner != "" {
		return k.Environment == state.EnvTest
	}
	// A backend's key must have no owner.
	return !slices.ContainsFunc(k.Scopes, func(scope string) bool {
		return scope == "*" || (scope != state.ScopeRotateSelf && slices.Contains(builtInResources, resourceOf(scope)))
	})
}

// KeyRisk returns the risk of a key in its account.
func (set *Settings) KeyRisk(k *state.APIKey, a Account) Risk {
	if !AtRisk(k) {
		return Risk{}
	}
	scopes := set.CountedScopes(set.IsSelfService(a.Organization), k.Scopes)
	r := Risk{kind: skipsQuota, plan: set.termsOf(a).plan, environment: k.Environment, scopes: strings.Join(scopes, " ")}
	switch {
	case set.CountedOwner(a.Organization, k.Owner) == "":
	case k.Environment == state.EnvTest:
		r.kind = spendsLiveUnits
	default:
		return Risk{}
	}
	return r
}

// MemberRisk returns the risk of a role in an organization.
func (set *Settings) MemberRisk(role string, org *state.Organization) Risk {
	if role != state.RoleViewer {
		return Risk{}
	}
	return Risk{kind: viewerWrites, plan: set.termsOf(Account{Organization: org}).plan, environment: state.EnvLive}
}

// RoutesAtRisk returns the sorted names of the routes at which a risk comes true. The risk must come from this Settings.
func (set *Settings) RoutesAtRisk(risk Risk) (names []string) {
	for _, r := range set.Routes() {
		if slices.ContainsFunc(UsualMethods, func(method string) bool { return set.comesTrue(risk, r, method) }) {
			names = append(names, r.Name)
		}
	}
	slices.Sort(names)
	return names
}

func (set *Settings) comesTrue(risk Risk, r *route.CompiledRoute, method string) bool {
	need := r.Requirement([]byte(method))
	if risk.kind == 0 || !set.admitsRisk(risk, need.Rule) {
		return false
	}
	if risk.kind == viewerWrites {
		return method != http.MethodGet
	}
	if need.Rule.Cost == 0 {
		return false
	}
	if risk.kind == spendsLiveUnits {
		live := set.soldAt(&need, risk.plan, state.EnvLive, true)
		return slices.ContainsFunc(set.soldAt(&need, risk.plan, state.EnvTest, true), func(p *Limit) bool {
			return !slices.Contains(p.by, ByKey) && slices.ContainsFunc(live, func(q *Limit) bool { return q.Stored == p.Stored })
		})
	}
	pays := func(plan string, owned bool) bool { return len(set.soldAt(&need, plan, risk.environment, owned)) > 0 }
	onlyOwnersPay := func(plan string) bool { return pays(plan, true) && !pays(plan, false) }
	return !pays(risk.plan, false) && slices.ContainsFunc(append(set.Plans(), ""), onlyOwnersPay)
}

// admitsRisk reports whether a rule admits the caller because of its credential. rule may be nil.
func (set *Settings) admitsRisk(risk Risk, rule *route.Rule) bool {
	holder := Holder{Plan: cmp.Or(risk.plan, PlanNone), Scopes: strings.Fields(risk.scopes), Test: risk.environment == state.EnvTest}
	return rule != nil && !rule.Anonymous && set.admits(&holder, rule)
}

// soldAt returns the quotas and balances that a key's request spends.
func (set *Settings) soldAt(need *route.Requirement, plan, environment string, owned bool) []*Limit {
	payer := set.sellersKey(plan, environment, owned)
	return payer.sold(need)
}

// Warning says what happens at these routes, and how to cure it. It returns "" for no routes.
func (r Risk) Warning(routes []string) string {
	if len(routes) == 0 {
		return ""
	}
	return fmt.Sprintf(riskWarnings[r.kind], NameRoutes(routes, 3))
}

// NameRoutes returns a text such as "the routes a, b and 2 more", with at most so many names. routes must not be empty.
func NameRoutes(routes []string, most int) string {
	if len(routes) == 1 {
		return "the route " + routes[0]
	}
	return "the routes " + web.NameSome(routes, most)
}
