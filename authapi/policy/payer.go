package policy

import (
	"cmp"
	"slices"
	"time"

	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Payer says which limits the requests of one credential spend from. It is valid only with the set that made it.
type Payer struct {
	policy *Limit       // of the layer or the plan
	group  *policyGroup // the configured policies of the layer and plan
	terms  terms
	// own is a key's own limit, which takes the place of policy. Its window is 0 if there is none.
	own limiter.Rule
	// capped means that policy counts the key besides own.
	capped bool
	// seller means that the organization is a seller. For a personal session, it is known only if the settings depend on it.
	seller bool
	// selfService means that the organization's id counts as the owner; see selfservice.go.
	selfService bool
	admitted    bool // see AssumeAdmitted
	// shared means that several keys spend from the limit. self is then the key's id, and key that of the key that pays.
	shared   bool
	self     string
	narrower []state.KeyLimit // see [state.APIKey.Limits]
	// The ids that requests are counted by. owner is the stored one; see [Payer.countedOwner].
	key, user, organization, owner string
	// The customers for whom the buckets of the user and of the organization count; see [TenantOf].
	userTenant, organizationTenant limiter.Tenant
}

// Key holds what decides the limits of an API key. Nothing in it depends on the settings.
type Key struct {
	ID, Organization, Owner string
	Environment             string
	Plan                    string         // of the organization
	Tenant                  limiter.Tenant // of the organization; see [TenantOf]
	// First and Narrower are the results of [state.APIKey.Limits], and Shared is that of [state.APIKey.SharesItsLimit].
	First    state.KeyLimit
	Narrower []state.KeyLimit
	Shared   bool

	Terms        state.OwnerTerms // of the owner
	OrgOverrides state.Overrides
	Seller       bool // the organization is a seller
	// Foreign means that the key stands for a token of another issuer, to which scopes.self_service does not apply.
	Foreign bool
}

// KeyOf returns what decides the limits of k, which belongs to a. It leaves out the Tenant.
func KeyOf(k *state.APIKey, a Account) *Key {
	org := a.Organization
	key := &Key{
		ID: k.ID, Organization: k.OrganizationID, Owner: k.Owner, Environment: k.Environment,
		Shared: k.SharesItsLimit(), Terms: a.Owner.Terms(org),
		Plan: org.Plan, OrgOverrides: org.Overrides, Seller: org.Seller,
	}
	key.First, key.Narrower = k.Limits()
	return key
}

// PlanState is the part of the replicated state that decides a user's plan.
type PlanState interface {
	OrganizationState
	// PlannedOrganizations returns those of the user's organizations that have a plan.
	PlannedOrganizations(userID string) ([]state.Organization, error)
}

// UserPayer returns the limits of a user whose token is for the organization own.
func (set *Settings) UserPayer(plans PlanState, userID, own string) (p Payer, err error) {
	p.user = userID
	p.organization = own
	p.policy, p.group, err = set.userPolicy(plans, userID, own)
	if err != nil {
		return p, err
	}
	p.terms.organizationPlan = p.group.plan
	byOrganization := func(l *Limit) bool { return l.by[0] == ByOrganization } // it is the first of the dimensions
	if set.selfService == nil && !slices.ContainsFunc(set.policies.configured, byOrganization) {
		return p, nil // neither the list nor an override can apply, so the organization need not be read
	}
	org, err := plans.Organization(own)
	set.joinOrganization(&p, org)
	return p, err
}

// joinOrganization gives the payer of a session what follows from its organization, which may be nil.
func (set *Settings) joinOrganization(p *Payer, org *state.Organization) {
	if org != nil {
		p.seller = org.Seller
		p.terms.organizationOverrides = org.Overrides
	}
	if set.IsSelfService(org) {
		p.selfService = true
		p.group = p.group.owned
		p.terms.plan = p.terms.organizationPlan // as for a key, so that both get the same limit from a policy by owner
	}
}

// IsSelfService reports whether the credential belongs to a self-service organization.
func (p *Payer) IsSelfService() bool { return p.selfService }

// AssumeAdmitted lets a made-up caller pass rules without scopes, as if its organization had a plan.
func (p *Payer) AssumeAdmitted() { p.admitted = true }

// OfSeller reports whether the credential is known to belong to a seller.
func (p *Payer) OfSeller() bool { return p.seller }

// countedOwner returns the owner that policies count by, or "".
func (p *Payer) countedOwner() string {
	if p.selfService {
		return p.organization
	}
	return p.owner
}

// subject returns the id that the payer's own limit counts by.
func (p *Payer) subject() string { return cmp.Or(p.key, p.user) }

// IsSellersOwnKey reports whether the credential is a seller's key that belongs to none of its customers. Strangers cannot get one.
func (p *Payer) IsSellersOwnKey() bool { return p.key != "" && p.seller && p.owner == "" }

// Rule returns the limit of the payer's layer, plan or key.
func (p *Payer) Rule(now time.Time) limiter.Rule {
	limit, _ := new(keyLimits).of(p, now.UnixMilli())
	return limit.Rule
}

// PlanName is like Plan, but returns "" in place of PlanNone.
func (p *Payer) PlanName() string { return cmp.Or(p.terms.plan, p.terms.organizationPlan) }

// Plan returns the plan of the credential's owner or organization. It is PlanNone if the settings have no such plan.
func (p *Payer) Plan() string { return cmp.Or(p.PlanName(), PlanNone) }

// TimeZone returns the time zone of the credential's owner, or "".
func (p *Payer) TimeZone() string { return p.terms.billing.TimeZone() }

// userPolicy returns the limit of a user whose token is for the organization own, and the other policies that count the requests.
//
// Only own decides the other policies, and only its quotas pay. Anybody can make a user a member, and a user is an owner in the personal
// organization. So another organization's plan may raise the limit, but it must not lower it, pay for the requests or open a route.
func (set *Settings) userPolicy(plans PlanState, userID, own string) (*Limit, *policyGroup, error) {
	base, group := set.policies.user, set.policies.users[""]
	if len(set.policies.userPlans) == 0 {
		return base, group, nil // without reading the memberships, however many there are
	}
	planned, err := plans.PlannedOrganizations(userID)
	if err != nil {
		return nil, nil, err
	}
	for i := range planned {
		name := set.PlanName(planned[i].Plan)
		p := set.policies.userPlans[name]
		if p != nil && planned[i].ID == own {
			base = p
			group = set.policies.users[name]
		}
	}
	best := base
	for i := range planned {
		p := set.policies.userPlans[set.PlanName(planned[i].Plan)]
		// A higher rate is not enough: 2 a second would refuse a client that sends its 100 a minute at once.
		if p != nil && moreGenerous(p.Rule, best.Rule) && p.capacity() >= base.capacity() {
			best = p
		}
	}
	return best, group, nil
}
