package policy

import (
	"cmp"
	"slices"

	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// Tenant says whose subject a bucket counts. Bounds count by Customer, and ID is part of a quota's name.
// So a subject must always have the same Tenant. The zero value is for subjects without an account, such as addresses.
type Tenant struct {
	// ID names an organization or a user. If it is "", the policy is the tenant.
	ID string
	// Account is true if the subject is a key, owner, user or organization, and has no part that strangers can choose.
	Account bool
	// Customer is the result of [TenantOf] for the customer whose memory the bucket uses, or 0 if there is no customer.
	Customer limiter.Tenant
}

// NewCharge returns a charge for a subject under the policy with this namespace. It names the bucket and, if the limit is a quota,
// the quota. Every charge but those of balances is made here, so that the two names always mean the same subject.
// NewCharge allocates nothing.
func NewCharge(limits Limits, space string, rule limiter.Rule, subject []byte, of Tenant, cost int64) limiter.Charge {
	if rule.Algorithm == limiter.Slots {
		c := limiter.SlotsCharge(limiter.QuotaOf(cmp.Or(of.ID, space), space, rule, subject), rule.Limit)
		c.Tenant = of.Customer
		return c
	}
	c := limiter.Charge{
		Bucket: limits.Bucket(space, rule, subject), Rule: rule, Cost: cost,
		Tenant: of.Customer, ResumeIfLost: OfSignIn(space),
	}
	if rule.IsQuota(of.Account) {
		c.Quota = limiter.QuotaOf(cmp.Or(of.ID, space), space, rule, subject)
	}
	return c
}

// BalanceCharge returns a charge for a balance of this customer.
func BalanceCharge(name quota.BalanceName, customer limiter.Tenant, cost int64) limiter.Charge {
	c := limiter.BalanceCharge(name.ID(), cost)
	c.Tenant = customer
	return c
}

// ResetTarget returns what a reset of the charge's limit must name.
func ResetTarget(policy string, c *limiter.Charge) state.ResetTarget {
	t := state.ResetTarget{
		Bucket: slices.Clone(c.Bucket[:]), Policy: policy,
		Algorithm: uint8(c.Rule.Algorithm), Window: c.Rule.Length(),
	}
	if !c.Quota.IsZero() {
		t.Quota = slices.Clone(c.Quota[:])
	}
	return t
}
