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
//
// A capped key always spends from the plan's bucket, however low its own limit is. A new window means a new bucket, so otherwise a
// customer could get a fresh limit by changing the window.
func (lv *Set) keyPolicy(k *state.APIKey, org *state.Organization) (p, ceiling *Limit, group *policyGroup) {
	plan, group := lv.keyPlan(org)
	if k.Environment == state.EnvTest {
		group = group.test
	}
	if k.Owner != "" {
		group = group.owned
	}
	if k.RateLimit <= 0 || k.RateWindow <= 0 {
		return plan, nil, group
	}
	own := limiter.Rule{Limit: k.RateLimit, Window: k.RateWindow, Algorithm: lv.policies.apiKey.Rule.Algorithm}
	if _, ok := own.Calendar(); ok {
		own.Algorithm = limiter.FixedWindow
	}
	if own.Algorithm == limiter.TokenBucket {
		own.Burst = own.Limit
	}
	switch exempt := &lv.policies.exempt; {
	case !k.RateCapped, slices.Contains(exempt.ExemptOrganizations, k.OrganizationID),
		group.plan == "" && slices.Contains(exempt.ExemptEnvironments, k.Environment):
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

// keyPlan returns the limit of an organization's plan, or the layer's limit without a plan, and the other policies of its keys.
func (lv *Set) keyPlan(org *state.Organization) (*Limit, *policyGroup) {
	return cmp.Or(lv.policies.keyPlans[org.Plan], lv.policies.apiKey), cmp.Or(lv.policies.keys[org.Plan], lv.policies.keys[""])
}

// AbovePlan reports whether a key may send more than its plan allows, in the long run or at once.
func (lv *Set) AbovePlan(k *state.APIKey, org *state.Organization) bool {
	plan, _ := lv.keyPlan(org)
	p, ceiling, _ := lv.keyPolicy(k, org)
	return ceiling == nil && (moreGenerous(p.Rule, plan.Rule) || p.most() > plan.most())
}

// capped reports whether the second policy of the decision is the ceiling of the first.
func (d *Decision) capped() bool { return d.n > 1 && d.policies[1].index == d.policies[0].index }

// count adds the verdicts to the metrics. A key's own limit and its ceiling have one label, so only one of them is counted.
func (d *Decision) count(whole limiter.Outcome) {
	skip := -1
	if d.capped() {
		if skip = 0; d.verdicts[0].Outcome == whole {
			skip = 1
		}
	}
	for i := range d.n {
		if i != skip {
			d.live.decisions.note(d.policies[i].index, &d.charges[i].Bucket, &d.verdicts[i], whole)
		}
	}
}
