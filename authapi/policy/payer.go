package policy

import (
	"cmp"
	"strings"

	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Payer holds the buckets that the requests of one credential spend from. It is immutable, and valid only with the set that made it.
type Payer struct {
	policy *Limit // of the layer, the plan or the key itself
	bucket limiter.BucketID
	// ceiling is the plan's limit if it counts a key in a separate bucket, besides the key's own limit. Otherwise it is nil.
	ceiling       *Limit
	ceilingBucket limiter.BucketID
	family        *family // nil unless several keys spend from the limit
	// The configured policies of the layer and plan, and their buckets by policyGroup.fixed.
	group   *policyGroup
	buckets []limiter.BucketID
	// The ids that requests are counted by.
	key, user, organization, owner string
}

// PlanState is the part of the replicated state that decides a user's plan.
type PlanState interface {
	// PlannedOrganizations returns those of the user's organizations that have a plan.
	PlannedOrganizations(userID string) ([]state.Organization, error)
}

// KeyPayer returns the buckets of an API key. id is k.ID; the result keeps it, so pass a copy that does not hold the whole
// record in memory.
func (set *Set) KeyPayer(limits Limits, id string, k *state.APIKey, org *state.Organization) Payer {
	p := Payer{key: id, organization: k.OrganizationID, owner: k.Owner}
	p.policy, p.ceiling, p.group = set.keyPolicy(k, org)
	if p.family = set.newFamily(limits, id, k); p.family != nil {
		first, _ := k.Limits()
		p.key = strings.Clone(first.KeyID)
	}
	p.name(limits, p.key)
	return p
}

// UserPayer returns the buckets of a user whose token is for the organization own.
func (set *Set) UserPayer(limits Limits, plans PlanState, userID, own string) (p Payer, err error) {
	p.user, p.organization = userID, own
	if p.policy, p.group, err = set.userPolicy(plans, userID, own); err != nil {
		return Payer{}, err
	}
	p.name(limits, userID)
	return p, nil
}

// name asks the limiter for the buckets. The layer's comes first: if it has a name, so have all.
func (p *Payer) name(limits Limits, subject string) {
	p.bucket = limits.Bucket(p.policy.Space, p.policy.Rule, []byte(subject))
	if p.ceiling != nil {
		p.ceilingBucket = limits.Bucket(p.ceiling.Space, p.ceiling.Rule, []byte(subject))
	}
	p.buckets = p.group.fixedBuckets(limits, subjectOf{key: p.key, user: p.user, organization: p.organization, owner: p.owner})
}

// Named reports whether the buckets have names. They have none while the limiter has not started, and then p must not be cached.
func (p *Payer) Named() bool { return p.bucket != (limiter.BucketID{}) }

// Plan returns the plan of the credential's organization. It is PlanNone if there is no plan, or if the settings no longer have it.
func (p *Payer) Plan() string { return cmp.Or(p.group.plan, PlanNone) }

// userPolicy returns the limit of a user whose token is for the organization own, and the other policies that count the requests.
//
// Only own decides the other policies, and only its quotas pay. Anybody can make a user a member, and a user is an owner in the personal
// organization. So another organization's plan may raise the limit, but it must not lower it, pay for the requests or open a route.
func (set *Set) userPolicy(plans PlanState, userID, own string) (*Limit, *policyGroup, error) {
	base, group := set.policies.user, set.policies.users[""]
	if len(set.policies.userPlans) == 0 {
		return base, group, nil // without reading the memberships, however many there are
	}
	planned, err := plans.PlannedOrganizations(userID)
	if err != nil {
		return nil, nil, err
	}
	for i := range planned {
		if p := set.policies.userPlans[planned[i].Plan]; p != nil && planned[i].ID == own {
			base, group = p, set.policies.users[planned[i].Plan]
		}
	}
	best := base
	for i := range planned {
		// A higher rate is not enough: 2 a second would refuse a client that sends its 100 a minute at once.
		if p := set.policies.userPlans[planned[i].Plan]; p != nil && moreGenerous(p.Rule, best.Rule) && p.most() >= base.most() {
			best = p
		}
	}
	return best, group, nil
}
