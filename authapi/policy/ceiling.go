package policy

import (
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

// KeyPayer returns the limits of an API key. If the key spends from its maker's limit, that limit is the payer's own. KeyPayer
// allocates nothing, so it can run for each request.
//
// A capped key always spends from the plan's bucket, however low its own limit is. A new window means a new bucket, so otherwise a
// customer could get a fresh limit by changing the window.
func (set *Settings) KeyPayer(k *Key) Payer {
	p := Payer{
		key: k.First.KeyID, self: k.ID, shared: k.Shared, narrower: k.Narrower,
		organization: k.Organization, organizationTenant: k.Tenant, seller: k.Seller, owner: k.Owner,
	}
	p.selfService = set.selfService != nil && !k.Seller && !k.Foreign
	p.terms = set.newTerms(k.Plan, k.OrgOverrides, &k.Terms)
	if p.selfService {
		p.terms.billing = "" // a former seller's owners keep their billing days, and each day would be a further quota
	}
	p.policy, p.group = set.keyPlan(p.terms.plan)
	if k.Environment == state.EnvTest {
		p.group = p.group.test
	}
	if k.Owner != "" || p.selfService {
		p.group = p.group.owned
	}
	if own, ok := set.ownRule(k.First); ok {
		p.own = own
		p.capped = set.underCeiling(k.First, k.Organization, p.group)
	}
	return p
}

// keyLimits is the memory for the limits that are made for one key. They are made for each request, because they would take
// several times as much memory as all else that is cached about a key.
type keyLimits struct {
	overridden, own, ceiling packedLimit
	narrower                 *[state.MaxKeyChain]packedLimit // nil until it is needed
}

// of returns the payer's limit at a time in Unix milliseconds, and its ceiling if that needs a second bucket. They are valid until
// the next call.
func (l *keyLimits) of(p *Payer, now int64) (limit, ceiling *Limit) {
	plan := p.terms.apply(p.policy, now, &l.overridden)
	own := p.own
	switch {
	case own.Window == 0: // the key has no own limit
		return plan, nil
	case !p.capped: // its own limit replaces the plan's
	case own.Window == plan.Rule.Window && own.Algorithm == plan.Rule.Algorithm:
		// Both limits name the same bucket, so two charges would count the request twice. The lower limit stands for both.
		own.Limit = min(own.Limit, plan.Rule.Limit)
		own.Burst = min(own.Burst, plan.Rule.Burst)
		if own == plan.Rule {
			return plan, nil
		}
	default:
		ceiling = l.ceiling.set(nameCeiling, plan.index, plan.Rule)
		ceiling.Space = plan.Space // the plan's bucket, with what the key spent before it got its own limit
	}
	return l.own.set(policyAPIKey, plan.index, own), ceiling
}

// ownRule returns the rule of a key's own limit. ok is false if the key has none.
func (set *Settings) ownRule(l state.KeyLimit) (own limiter.Rule, ok bool) {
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
func (set *Settings) underCeiling(l state.KeyLimit, organizationID string, group *policyGroup) bool {
	exempt := &set.policies.keyCeiling
	if !l.RateCapped || slices.Contains(exempt.ExemptOrganizations, organizationID) {
		return false
	}
	exemptEnvironment := group.plan == "" && slices.Contains(exempt.ExemptEnvironments, l.Environment)
	return !exemptEnvironment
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
func (set *Settings) LimitsInForce(k *state.APIKey, a Account) (inForce []LimitInForce) {
	p := set.KeyPayer(KeyOf(k, a))
	plan := p.terms.apply(p.policy, a.Now.UnixMilli(), new(packedLimit))
	first, narrower := k.Limits()
	var all []LimitInForce
	for _, l := range append([]state.KeyLimit{first}, narrower...) {
		if own, ok := set.ownRule(l); ok {
			all = append(all, LimitInForce{Rule: own, KeyID: l.KeyID, Own: true})
		}
	}
	if p.own.Window == 0 || p.capped {
		all = append(all, LimitInForce{Rule: plan.Rule, KeyID: first.KeyID, Plan: p.terms.plan})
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
	for _, l := range all {
		hides := func(tighter LimitInForce) bool {
			return CapacityOf(tighter.Rule) <= CapacityOf(l.Rule) && tighter.Rule.Length() >= l.Rule.Length()
		}
		if !slices.ContainsFunc(inForce, hides) {
			inForce = append(inForce, l)
		}
	}
	return inForce
}

// keyPlan returns the limit of an organization's plan, or the layer's limit without a plan, and the other policies of its keys.
func (set *Settings) keyPlan(plan string) (*Limit, *policyGroup) {
	limit := set.policies.keyPlans[plan]
	if limit != nil {
		return limit, set.policies.keys[plan]
	}
	return set.policies.apiKey, set.policies.keys[""]
}

// AbovePlan reports whether a key may send more than its plan allows, in the long run or at once.
func (set *Settings) AbovePlan(k *state.APIKey, a Account) bool {
	p := set.KeyPayer(KeyOf(k, a))
	if p.own.Window == 0 || p.capped {
		return false
	}
	return moreGenerous(p.own, p.policy.Rule) || CapacityOf(p.own) > p.policy.capacity()
}

// countVerdicts adds the verdicts to the metrics. The limits of a key, its ceiling and its makers come first and have
// one label. So only one of them is counted: the first whose outcome is that of the whole request, or else the last.
func (d *Decision) countVerdicts(whole limiter.Outcome) {
	chosen := 0
	ownEnd := 1 // the position after the limits with the first label
	for ownEnd < d.n && d.policies[ownEnd].index == d.policies[0].index {
		if d.verdicts[chosen].Outcome != whole {
			chosen = ownEnd
		}
		ownEnd++
	}
	for i := range d.n {
		if i == chosen || i >= ownEnd {
			d.live.decisions.note(d.policies[i].index, &d.charges[i].Bucket, &d.verdicts[i], whole)
		}
	}
}
