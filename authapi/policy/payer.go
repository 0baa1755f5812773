package policy

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"sluice/limiter"
	"sluice/limiter/quota"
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

// MemberPayer returns the limits of a user who chose to act for org. Only that organization's plan and quotas count.
func (set *Settings) MemberPayer(userID string, org *state.Organization) Payer {
	p := Payer{user: userID, organization: org.ID, policy: set.policies.user, group: set.policies.users[""]}
	name := set.PlanName(org.Plan)
	plan := set.policies.userPlans[name]
	if plan != nil {
		p.policy = plan
		p.group = set.policies.users[name]
	}
	p.terms.organizationPlan = p.group.plan
	set.joinOrganization(&p, org)
	return p
}

// ForeignPayer returns the limits of a subject of another issuer. Its plan is the most generous of plans that is configured.
// A subject without an organization counts as an organization by itself.
//
// The names contain the issuer and a control character. So they differ from all ids of this cluster and from the names of other issuers.
func (set *Settings) ForeignPayer(issuer, subject, organization string, plans []string) (p Payer) {
	p.user = issuer + quota.ForeignUser + subject
	p.organization = p.user
	if organization != "" {
		p.organization = issuer + quota.ForeignOrganization + organization
	}
	p.policy = set.policies.user
	plan := ""
	for _, name := range plans {
		name = set.PlanName(name)
		limit := set.policies.userPlans[name]
		if limit == nil {
			continue
		}
		// The first plan replaces the layer's limit even if it is lower.
		if plan == "" || moreGenerous(limit.Rule, p.policy.Rule) {
			p.policy = limit
			plan = name
		}
	}
	p.group = set.policies.users[plan]
	p.terms.organizationPlan = plan
	return p
}

// Organization returns the name under which policies count the payer's organization. It contains no zero byte.
func (p *Payer) Organization() string { return p.organization }

// childNames are what headers call the lower limits of keys that also spend from their maker's, down the chain of makers.
var childNames = func() (names [state.MaxKeyChain]string) {
	for i := range names {
		names[i] = policyAPIKey + ".child"
		if i > 0 {
			names[i] += strconv.Itoa(i + 1)
		}
	}
	return names
}()

// child returns the limit of p.narrower[i]. It is valid until the next call with the same i.
func (l *keyLimits) child(set *Settings, p *Payer, i int) *Limit {
	if l.narrower == nil {
		l.narrower = new([state.MaxKeyChain]packedLimit)
	}
	rule, _ := set.ownRule(p.narrower[i])
	limit := l.narrower[i].set(childNames[i], p.policy.index, rule)
	limit.Space = policyAPIKey // the name depends on the key's place in the chain, and its bucket must not
	return limit
}

// All customers share the limiter's memory, and the one that holds most is refused first. The limiter knows a customer by a number,
// which is the same on all nodes. A credential gets its numbers when it is looked up, so that a request computes no further hash.

// TenantOf returns the number by which the limiter knows a [state.Organization.Tenant]. The hash is keyed, so a user
// cannot choose an id that has another customer's number. The result is 0 only if the limiter has not started.
func TenantOf(limits Limits, customer string) limiter.Tenant {
	id := limits.Bucket("tenant", limiter.Rule{}, []byte(customer))
	if id == (limiter.BucketID{}) {
		return 0
	}
	return limiter.Tenant(max(binary.LittleEndian.Uint32(id[4:]), 1)) // the first byte depends only on the policy
}

// WithCustomer returns the payer of a token with its tenants set. The parameter customer is the customer for whom the payer's
// organization counts.
func (p Payer) WithCustomer(limits Limits, customer string) Payer {
	p.organizationTenant = TenantOf(limits, customer)
	p.userTenant = p.organizationTenant
	if p.user != customer {
		p.userTenant = TenantOf(limits, p.user)
	}
	return p
}

// OrganizationTenant returns the Tenant of subjects that the payer's organization chooses, such as the keys of its checks.
func (p *Payer) OrganizationTenant() Tenant {
	return Tenant{ID: p.organization, Customer: p.organizationTenant}
}

// tenant returns the Tenant of the payer's own limit, and of its makers' limits.
//
// A user's own limit has no Customer, because each user has only one such bucket. So if a thief fills the room with a stolen key,
// the owner can still sign in and revoke the key.
func (p *Payer) tenant() Tenant {
	if p.key == "" {
		return Tenant{ID: p.user, Account: true}
	}
	return Tenant{ID: p.organization, Account: true, Customer: p.organizationTenant}
}

// tenant returns the Tenant of a subject under a configured policy. It uses only what is part of the subject, or follows from it:
// a key never changes its organization, but a user can act for several.
func (p *Limit) tenant(s *subjectParts) Tenant {
	var t Tenant
	if p.byChoice {
		return t // or one key with made-up values could fill the room that its customer's other keys need
	}
	first := p.by[0] // they are in the order of dimensions
	// The subject of a claimed address includes the organization; see Limit.charge.
	claimedAddress := s.claimed && p.ofNoAccount() && !p.common()
	switch {
	case first == ByOrganization, first == ByOwner, first == ByKey, claimedAddress:
		t.ID = s.organization
		t.Customer = s.organizationTenant
	case first == ByUser:
		t.ID = s.user
		t.Customer = s.userTenant
	}
	t.Account = t.ID != "" && !slices.Contains(p.by, ByAddress) // strangers can choose their address
	return t
}

// OrganizationState is the part of the replicated state that has the organizations.
type OrganizationState interface {
	// Organization returns the organization with this id, or nil.
	Organization(id string) (*state.Organization, error)
}

// ReadTenant is [Payer.OrganizationTenant] without a credential. An organization that the state does not have counts for itself.
func ReadTenant(limits Limits, from OrganizationState, organization string) (Tenant, error) {
	org, err := from.Organization(organization)
	if org == nil {
		org = &state.Organization{ID: organization}
	}
	return Tenant{ID: organization, Customer: TenantOf(limits, org.Tenant())}, err
}

// Customer identifies whose credential it is, so that making more keys, tokens or organizations does not make more customers. A
// seller's customers share its account. Their name is the owner, or for a key without one the key that pays.
func (p *Payer) Customer() (account uint32, name string) {
	switch {
	case p.key == "":
		return uint32(p.userTenant), ""
	case p.seller:
		return uint32(p.organizationTenant), cmp.Or(p.owner, p.key)
	}
	return uint32(p.organizationTenant), ""
}
