package policy

import (
	"cmp"
	"slices"

	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Tenant says whose subject a bucket counts. The cluster bounds the quotas of each tenant, and the tenant is part of a quota's ID.
// So a subject must always have the same Tenant. The zero value is for subjects without an account, such as addresses.
type Tenant struct {
	// ID names an organization or a user. If it is "", the policy is the tenant.
	ID string
	// Account is true if the subject is a key, owner, user or organization, and has no part that strangers can choose.
	Account bool
}

// NewCharge returns a charge for a subject under the policy with this namespace. It names the bucket and, if the limit is a quota,
// the quota. Every charge is made here, so that the two names always mean the same subject. NewCharge allocates nothing.
func NewCharge(limits Limits, space string, rule limiter.Rule, subject []byte, of Tenant, cost int64) limiter.Charge {
	c := limiter.Charge{Bucket: limits.Bucket(space, rule, subject), Rule: rule, Cost: cost}
	if rule.IsQuota(of.Account) {
		c.Quota = limiter.QuotaOf(cmp.Or(of.ID, space), space, rule, subject)
	}
	return c
}

// ResetTarget returns what a reset of the charge's limit must name in a cluster of this level.
func ResetTarget(policy string, c *limiter.Charge, level uint64) state.ResetTarget {
	t := state.ResetTarget{Bucket: slices.Clone(c.Bucket[:]), Policy: policy, Algorithm: uint8(c.Rule.Algorithm), Window: c.Rule.Length()}
	if !c.Quota.IsZero() && level >= state.LevelOf(state.TypeSyncQuotas) {
		t.Quota = slices.Clone(c.Quota[:])
	}
	return t
}

// tenant returns the Tenant of a subject under a configured policy. It uses only what is part of the subject, or follows from it:
// a key never changes its organization, but a user can act for several.
func (p *Limit) tenant(s *subjectOf) Tenant {
	var t Tenant
	switch first := p.by[0]; { // they are in the order of dimensions
	case first == ByOrganization, first == ByOwner, first == ByKey, first == ByAddress && s.claimed:
		t.ID = s.organization
	case first == ByUser:
		t.ID = s.user
	}
	t.Account = t.ID != "" && !slices.Contains(p.by, ByAddress)
	return t
}

// tenant returns the Tenant of the payer's own limit, and of its makers' limits.
func (p *Payer) tenant() Tenant {
	if p.key == "" {
		return Tenant{ID: p.user, Account: true}
	}
	return Tenant{ID: p.organization, Account: true}
}
