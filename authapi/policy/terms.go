package policy

import (
	"cmp"
	"fmt"
	"slices"

	"sluice/limiter"
)

// terms is what makes a policy's limit differ from one customer to the next.
type terms struct {
	// plan is the owner's plan, or else the organization's. Both fields are "" for none.
	plan, organizationPlan string
}

// ofOwner reports whether each bucket of p counts the keys of at most one owner. Only then do an owner's terms change its limit.
func (p *Limit) ofOwner() bool { return slices.Contains(p.by, ByOwner) || slices.Contains(p.by, ByKey) }

// under returns a configured policy as it applies to a customer.
func (p *Limit) under(t *terms) *Limit {
	if p.byPlan == nil {
		return p
	}
	plan := t.organizationPlan
	if p.ofOwner() {
		plan = t.plan
	}
	return cmp.Or(p.byPlan[cmp.Or(plan, PlanNone)], p)
}

// withLimit returns r with another limit. A token bucket's burst changes in proportion.
func withLimit(r limiter.Rule, limit int64) limiter.Rule {
	if r.Burst > 0 && r.Limit > 0 {
		r.Burst = int64(min(max(float64(r.Burst)/float64(r.Limit)*float64(limit)+0.5, 1), float64(MaxLimit)))
	}
	r.Limit = limit
	return r
}

// Configured returns the configured policy with this name, or nil.
func (set *Set) Configured(name string) *Limit {
	if i := slices.IndexFunc(set.policies.configured, func(p *Limit) bool { return p.Name == name }); i >= 0 {
		return set.policies.configured[i]
	}
	return nil
}

// CheckOverride returns why an owner, or else an organization, cannot have this limit under a policy. It returns "" if it can.
func (set *Set) CheckOverride(policy string, limit int64, ofOwner bool) (problem string) {
	switch p := set.Configured(policy); {
	case limit < 0 || limit > MaxLimit:
		return fmt.Sprintf("must have a limit from 0 to %d", MaxLimit)
	case policy == policyAPIKey:
		return ""
	case p == nil:
		return fmt.Sprintf("must name api_key or one of limits.policies, not %.80q", policy)
	case ofOwner && !p.ofOwner():
		return "must name a policy by owner or key, and " + policy + " is not one"
	case !p.ofOwner() && p.by[0] != ByOrganization:
		return "must name a policy by organization, owner or key, and " + policy + " is not one"
	case limit > 0 && Never(withLimit(p.Rule, limit), p.hold):
		return fmt.Sprintf("must have a limit of 0, or one that covers the hold of %s, which is %d", policy, p.hold)
	}
	return ""
}
