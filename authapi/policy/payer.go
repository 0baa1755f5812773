package policy

import (
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Payer holds the buckets that the requests of one credential spend from. It is immutable, and valid only with the set that made it.
type Payer struct {
	policy *Limit // of the layer, the plan or the key itself
	bucket limiter.BucketID
	// The configured policies of the layer and plan, and their buckets by policyGroup.fixed.
	group   *policyGroup
	buckets []limiter.BucketID
	// The ids that requests are counted by.
	key, user, organization string
}

// PlanState is the part of the replicated state that decides a user's plan.
type PlanState interface {
	// PlannedOrganizations returns those of the user's organizations that have a plan.
	PlannedOrganizations(userID string) ([]state.Organization, error)
}

// KeyPayer returns the buckets of an API key. id is k.ID; the result keeps it, so pass a copy that does not hold the whole
// record in memory.
func (lv *Set) KeyPayer(limits Limits, id string, k *state.APIKey, org *state.Organization) Payer {
	p := Payer{key: id, organization: k.OrganizationID}
	p.policy, p.group = lv.keyPolicy(k, org)
	p.name(limits, id)
	return p
}

// UserPayer returns the buckets of a user whose token is for the organization own.
func (lv *Set) UserPayer(limits Limits, plans PlanState, userID, own string) (p Payer, err error) {
	p.user = userID
	if p.policy, p.group, p.organization, err = lv.userPolicy(plans, userID, own); err != nil {
		return Payer{}, err
	}
	p.name(limits, userID)
	return p, nil
}

// name asks the limiter for the buckets. The layer's comes first: if it has a name, so have all.
func (p *Payer) name(limits Limits, subject string) {
	p.bucket = limits.Bucket(p.policy.Space, p.policy.Rule, []byte(subject))
	p.buckets = p.group.fixedBuckets(limits, subjectOf{key: p.key, user: p.user, organization: p.organization})
}

// Named reports whether the buckets have names. They have none while the limiter has not started, and then p must not be cached.
func (p *Payer) Named() bool { return p.bucket != (limiter.BucketID{}) }

// keyPolicy returns a key's limit: its own, its organization's plan, or the layer's. It also returns the configured policies.
func (lv *Set) keyPolicy(k *state.APIKey, org *state.Organization) (*Limit, *policyGroup) {
	p, group := lv.policies.apiKey, lv.policies.keys[""]
	if plan := lv.policies.keyPlans[org.Plan]; plan != nil {
		p, group = plan, lv.policies.keys[org.Plan]
	}
	if k.RateLimit > 0 && k.RateWindow > 0 {
		rule := limiter.Rule{Limit: k.RateLimit, Window: k.RateWindow, Algorithm: lv.policies.apiKey.Rule.Algorithm}
		if rule.Algorithm == limiter.TokenBucket {
			rule.Burst = rule.Limit
		}
		p = newPolicy(policyAPIKey, lv.policies.apiKey.index, rule)
	}
	return p, group
}

// userPolicy returns the limit of a user whose token is for the organization own: a plan's or the layer's. It also returns the
// configured policies, and the organization that they charge.
func (lv *Set) userPolicy(plans PlanState, userID, own string) (p *Limit, group *policyGroup, organization string, err error) {
	plan, organization, err := lv.userPlan(plans, userID, own)
	if err != nil {
		return nil, nil, "", err
	}
	p = lv.policies.user
	if plan != "" {
		p = lv.policies.userPlans[plan]
	}
	return p, lv.policies.users[plan], organization, nil
}

// userPlan returns the most generous plan of the user's organizations, and the organization that has it. That organization is
// charged; otherwise a member of two could use the rate of one and the quota of the other. In a tie own wins, then the first.
// Without a plan the result is "" and own. If no plans are configured, nothing is read.
func (lv *Set) userPlan(plans PlanState, userID, own string) (plan, organization string, err error) {
	if len(lv.policies.userPlans) == 0 {
		return "", own, nil
	}
	planned, err := plans.PlannedOrganizations(userID)
	if err != nil {
		return "", "", err
	}
	organization = own
	var best *Limit
	for i := range planned {
		org := &planned[i]
		p := lv.policies.userPlans[org.Plan]
		if p == nil {
			continue
		}
		if best == nil || moreGenerous(p.Rule, best.Rule) || org.ID == own && !moreGenerous(best.Rule, p.Rule) {
			best, plan, organization = p, org.Plan, org.ID
		}
	}
	return plan, organization, nil
}
