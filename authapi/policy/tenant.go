package policy

import (
	"cmp"
	"encoding/binary"
	"slices"

	"sluice/limiter"
	"sluice/raftfsm/state"
)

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
