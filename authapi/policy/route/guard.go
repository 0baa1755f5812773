package route

import (
	"fmt"
	"net/netip"
	"slices"

	"sluice/raftfsm/state"
)

// Guard is a kind of condition that a route can have. Its text identifies a finding, so it must not change.
type Guard string

// The kinds of guards. Package policy compares payments.
const (
	GuardCredential   Guard = "credential"
	GuardScopes       Guard = "scopes" // or require
	GuardPlans        Guard = "plans"
	GuardEnvironments Guard = "environments"
	GuardNetworks     Guard = "networks"
	GuardPayment      Guard = "payment"
)

// Guards lists all kinds.
var Guards = []Guard{GuardCredential, GuardScopes, GuardPlans, GuardEnvironments, GuardNetworks, GuardPayment}

// guardsText returns a text that two routes have in common if they have the same rules and networks.
func (r *CompiledRoute) guardsText() string {
	var b []byte
	r.EachRule(func(methods []string, rule *Rule) {
		b = fmt.Appendf(b, "%q %v %v %q %q %q", methods, rule.Anonymous, rule.Cost == 0, rule.Scopes, rule.plans, rule.environments)
		for _, table := range slices.Concat(rule.Require...) {
			b = fmt.Appendf(b, "; %q %q", table.Issuer.Values, table.Audience.Values)
			for _, claim := range table.Others {
				b = fmt.Appendf(b, " %q %q", claim.Name, claim.Values)
			}
		}
		b = append(b, '\n')
	})
	if n := r.access.Networks; n != nil {
		for _, network := range n.list {
			b = append(network.AppendTo(b), ' ')
		}
	}
	return string(b) + "\n"
}

// Rules returns the rules of both routes for a method. own is nil if Route refuses the method. If Guarded refuses it, wanted is its
// first rule.
func (r *Reach) Rules(method []byte) (own, wanted *Rule) {
	wanted = r.Guarded.rule(method)
	if wanted == nil {
		wanted = &r.Guarded.rules[0]
	}
	return r.Route.rule(method), wanted
}

// Decides reports whether a value in a rule of Route is its author's decision to differ from Guarded. Otherwise it may have been copied
// from a route further above. has reports whether a rule has the value.
func (r *Reach) Decides(has func(*Rule) bool) bool {
	return r.decides(func(above *CompiledRoute) bool {
		for i := range above.rules {
			if has(&above.rules[i]) {
				return true
			}
		}
		return false
	})
}

func (r *Reach) decides(has func(above *CompiledRoute) bool) bool {
	return r.Narrower && (r.OfParent || !slices.ContainsFunc(r.Above, has))
}

// OpensOnPurpose reports whether own admits anonymous requests by its author's decision. That waives all guards but the networks.
func (r *Reach) OpensOnPurpose(own *Rule) bool {
	return own.Anonymous && r.Decides(func(rule *Rule) bool { return rule.Anonymous })
}

// LacksNetworks reports whether Route lacks the networks of Guarded.
func (r *Reach) LacksNetworks() bool {
	own := r.Route.access.Networks
	if own.within(r.Guarded.access.Networks) {
		return false
	}
	return own == nil || !r.decides(func(above *CompiledRoute) bool {
		return own.within(above.access.Networks) && above.access.Networks.within(own)
	})
}

// Lacks reports whether own lacks a guard of wanted. The rules are the results of [Reach.Rules].
func (r *Reach) Lacks(kind Guard, own, wanted *Rule) bool {
	switch {
	case !wanted.has(kind):
		return false
	case !own.has(kind):
		return !r.OpensOnPurpose(own)
	case own.implies(kind, wanted):
		return false
	}
	return !r.Decides(func(rule *Rule) bool { return rule.has(kind) && rule.implies(kind, own) && own.implies(kind, rule) })
}

// Guards returns some kinds of the guards of Guarded, for a [Barrier] with this finding. wanted is a result of [Reach.Rules].
func (r *Reach) Guards(kinds []Guard, wanted *Rule, finding string) (*Rule, *Networks) {
	rule := &Rule{Anonymous: true}
	var networks *Networks
	for _, kind := range kinds {
		switch kind {
		case GuardCredential:
			rule.NeedsAdmission = wanted.NeedsAdmission
		case GuardScopes:
			rule.Scopes, rule.Require = wanted.Scopes, wanted.Require
		case GuardPlans:
			rule.plans = wanted.plans
		case GuardEnvironments:
			rule.environments = wanted.environments
		case GuardNetworks:
			networks = new(*r.Guarded.access.Networks)
			networks.Finding = finding
		case GuardPayment:
		}
		rule.Anonymous = rule.Anonymous && !wanted.has(kind)
	}
	return rule, networks
}

// has reports whether the rule has a kind of guard. An anonymous rule has none, because callers can leave out their credential.
func (r *Rule) has(kind Guard) bool {
	if r.Anonymous {
		return false
	}
	switch kind {
	case GuardCredential:
		return true
	case GuardScopes:
		return len(r.Scopes) > 0 || r.Require != nil
	case GuardPlans:
		return r.plans != nil
	case GuardEnvironments:
		return !r.AdmitsEnvironment(state.EnvLive) || !r.AdmitsEnvironment(state.EnvTest)
	case GuardNetworks, GuardPayment: // they belong to the route
	}
	return false
}

// implies reports whether whoever passes a guard of r passes that of other too. Both rules have that kind of guard.
func (r *Rule) implies(kind Guard, other *Rule) bool {
	switch kind {
	case GuardScopes:
		required := func(wanted Require) bool {
			return slices.ContainsFunc(r.Require, func(own Require) bool { return own.implies(wanted) })
		}
		return every(other.Scopes, func(scope string) bool { return state.ScopeAllows(r.Scopes, scope) }) && every(other.Require, required)
	case GuardPlans:
		return subset(r.plans, other.plans)
	case GuardEnvironments:
		return subset(r.environments, other.environments)
	case GuardCredential, GuardNetworks, GuardPayment:
	}
	return true
}

func (r Require) implies(other Require) bool {
	return every(r, func(own ClaimTable) bool { return slices.ContainsFunc(other, own.implies) })
}

func (t *ClaimTable) implies(other ClaimTable) bool {
	narrows := func(own, wanted Claim) bool {
		return own.Name == wanted.Name && own.Values != nil && subset(own.Values, wanted.Values)
	}
	required := func(wanted Claim) bool {
		return slices.ContainsFunc(t.Others, func(own Claim) bool { return narrows(own, wanted) })
	}
	audienceFits := other.Audience.Values == nil || narrows(t.Audience, other.Audience)
	return narrows(t.Issuer, other.Issuer) && audienceFits && every(other.Others, required)
}

// within reports whether other admits every address that n admits. Both are the lists of single routes, or nil.
func (n *Networks) within(other *Networks) bool {
	switch {
	case other == nil, n == nil:
		return other == nil
	case slices.Equal(n.list, other.list):
		return true
	}
	return every(n.list, func(own netip.Prefix) bool {
		return slices.ContainsFunc(other.list, func(p netip.Prefix) bool { return p.Bits() <= own.Bits() && p.Contains(own.Addr()) })
	})
}

func every[T any](list []T, holds func(T) bool) bool {
	return !slices.ContainsFunc(list, func(entry T) bool { return !holds(entry) })
}

// subset reports whether the sorted list of has every entry of list.
func subset(list, of []string) bool {
	return every(list, func(entry string) bool {
		_, found := slices.BinarySearch(of, entry)
		return found
	})
}
