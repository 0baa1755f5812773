package policy

import (
	"cmp"
	"slices"

	"sluice/limiter"
	"sluice/raftfsm/state"
)

// KeyCeiling lists the exceptions to the rule that a request has to pass both its key's own limit and the plan's. The zero value has none.
type KeyCeiling struct {
	// ExemptEnvironments exempts the keys of these environments ("live", "test") in organizations without a plan.
	ExemptEnvironments []string
	// ExemptOrganizations exempts all keys of the organizations with these ids.
	ExemptOrganizations []string
}

// nameCeiling is what headers call the plan's limit next to a key's own. No configured policy can have a dot in its name.
const nameCeiling = policyAPIKey + ".ceiling"

// keyPolicy returns the limit of a key, the ceiling if that needs a second bucket, and the other policies that count the key's requests.
// If the key spends from its maker's limit, it returns the maker's limit and ceiling.
//
// A capped key always spends from the plan's bucket, however low its own limit is. A new window means a new bucket, so otherwise a
// customer could get a fresh limit by changing the window.
func (set *Set) keyPolicy(k *state.APIKey, org *state.Organization) (p, ceiling *Limit, group *policyGroup) {
	plan, group := set.keyPlan(org)
	if k.Environment == state.EnvTest {
		group = group.test
	}
	if k.Owner != "" {
		group = group.owned
	}
	first, _ := k.Limits()
	own, ok := set.ownRule(first)
	switch {
	case !ok:
		return plan, nil, group
	case !set.underCeiling(first, k.OrganizationID, group):
	case own.Window == plan.Rule.Window && own.Algorithm == plan.Rule.Algorithm: // both name the same bucket
		own.Limit, own.Burst = min(own.Limit, plan.Rule.Limit), min(own.Burst, plan.Rule.Burst)
		if own == plan.Rule {
			return plan, nil, group
		}
	default:
		ceiling = newPolicy(nameCeiling, plan.index, plan.Rule)
		ceiling.Space = plan.Space
	}
	return newPolicy(policyAPIKey, plan.index, own), ceiling, group
}

// ownRule returns the rule of a key's own limit. ok is false if the key has none.
func (set *Set) ownRule(l state.KeyLimit) (own limiter.Rule, ok bool) {
	own = limiter.Rule{Limit: l.RateLimit, Window: l.RateWindow, Algorithm: set.policies.apiKey.Rule.Algorithm}
	if _, ok := own.Calendar(); ok {
		own.Algorithm = limiter.FixedWindow
	}
	if own.Algorithm == limiter.TokenBucket {
		own.Burst = own.Limit
	}
	return own, l.RateLimit > 0 && l.RateWindow > 0
}

// underCeiling reports whether the plan's limit applies besides a key's own.
func (set *Set) underCeiling(l state.KeyLimit, organizationID string, group *policyGroup) bool {
	exempt := &set.policies.exempt
	return l.RateCapped && !slices.Contains(exempt.ExemptOrganizations, organizationID) &&
		(group.plan != "" || !slices.Contains(exempt.ExemptEnvironments, l.Environment))
}

// LimitInForce is a limit that a key's requests have to pass.
type LimitInForce struct {
	Rule  limiter.Rule
	KeyID string // the key whose bucket counts the requests
	Own   bool   // the rule is that key's own limit, and not the plan's or the layer's
	Plan  string // the plan whose rule it is, or ""
}

// LimitsInForce returns the limits of a key, its makers and its plan, the tightest in the long run first. It leaves out a limit that
// cannot be reached because of another one.
func (set *Set) LimitsInForce(k *state.APIKey, org *state.Organization) (inForce []LimitInForce) {
	plan, group := set.keyPlan(org)
	first, narrower := k.Limits()
	var all []LimitInForce
	for _, l := range append([]state.KeyLimit{first}, narrower...) {
		if own, ok := set.ownRule(l); ok {
			all = append(all, LimitInForce{Rule: own, KeyID: l.KeyID, Own: true})
		}
	}
	if _, ok := set.ownRule(first); !ok || set.underCeiling(first, k.OrganizationID, group) {
		all = append(all, LimitInForce{Rule: plan.Rule, KeyID: first.KeyID, Plan: group.plan})
	}
	slices.SortStableFunc(all, func(a, b LimitInForce) int {
		switch {
		case moreGenerous(a.Rule, b.Rule):
			return 1
		case moreGenerous(b.Rule, a.Rule):
			return -1
		}
		return 0
	})
	most := func(r limiter.Rule) int64 { return (&Limit{Rule: r}).most() }
	for _, l := range all {
		if !slices.ContainsFunc(inForce, func(t LimitInForce) bool { return most(t.Rule) <= most(l.Rule) && t.Rule.Length() >= l.Rule.Length() }) {
			inForce = append(inForce, l)
		}
	}
	return inForce
}

// keyPlan returns the limit of an organization's plan, or the layer's limit without a plan, and the other policies of its keys.
func (set *Set) keyPlan(org *state.Organization) (*Limit, *policyGroup) {
	return cmp.Or(set.policies.keyPlans[org.Plan], set.policies.apiKey), cmp.Or(set.policies.keys[org.Plan], set.policies.keys[""])
}

// AbovePlan reports whether a key may send more than its plan allows, in the long run or at once.
func (set *Set) AbovePlan(k *state.APIKey, org *state.Organization) bool {
	plan, _ := set.keyPlan(org)
	p, ceiling, _ := set.keyPolicy(k, org)
	return ceiling == nil && (moreGenerous(p.Rule, plan.Rule) || p.most() > plan.most())
}

// count adds the verdicts to the metrics. The limits of a key, its ceiling and its makers come first and have one label, so only one of
// them is counted.
func (d *Decision) count(whole limiter.Outcome) {
	shown, end := 0, 1
	for ; end < d.n && d.policies[end].index == d.policies[0].index; end++ {
		if d.verdicts[shown].Outcome != whole {
			shown = end
		}
	}
	for i := range d.n {
		if i == shown || i >= end {
			d.live.decisions.note(d.policies[i].index, &d.charges[i].Bucket, &d.verdicts[i], whole)
		}
	}
}
