package policy

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"sluice/limiter"
	"sluice/limiter/calendar"
	"sluice/raftfsm/state"
)

// Account has the records that decide a customer's limits.
type Account struct {
	Organization *state.Organization
	Owner        *state.Owner // nil if there is no owner, or if it has no record
	Now          time.Time    // says which overrides have expired
}

// terms is what makes a policy's limit differ from one customer to the next.
type terms struct {
	// plan is the owner's plan, or else the organization's. Both fields are "" for none.
	plan, organizationPlan           string
	overrides, organizationOverrides state.Overrides
	billing                          calendar.Billing
}

// newTerms returns the terms of an owner in an organization with this plan and these overrides. A plan that the settings no longer
// have is ignored.
func (set *Settings) newTerms(plan string, overrides state.Overrides, owner *state.OwnerTerms) terms {
	t := terms{overrides: owner.Overrides, organizationOverrides: overrides, billing: owner.Billing}
	plan = set.PlanName(plan)
	if plan != "" && set.policies.keyPlans[plan] != nil {
		t.plan = plan
		t.organizationPlan = plan
	}
	ownersPlan := set.PlanName(owner.Plan)
	if ownersPlan != "" && set.policies.keyPlans[ownersPlan] != nil {
		t.plan = ownersPlan
	}
	return t
}

// termsOf returns the terms of an account, whose organization may be nil.
func (set *Settings) termsOf(a Account) terms {
	if a.Organization == nil {
		return terms{}
	}
	owner := a.Owner.Terms(a.Organization)
	if set.IsSelfService(a.Organization) {
		owner = state.OwnerTerms{}
	}
	return set.newTerms(a.Organization.Plan, a.Organization.Overrides, &owner)
}

// The sources of a limit that is overridden, as explanations show them.
const (
	sourceOwner        = "an override for the owner"
	sourceOrganization = "an override for the organization"
)

// override returns the limit that replaces that of p at a time in Unix milliseconds. source is "" if there is no such limit.
func (t *terms) override(p *Limit, now int64) (limit int64, source string) {
	if p.IsBalance() { // the override is from a time when the policy had a limit
		return 0, ""
	}
	if limit, ok := t.overrides.Limit(p.Stored, now); ok && p.ofOwner() {
		return limit, sourceOwner
	}
	if limit, ok := t.organizationOverrides.Limit(p.Stored, now); ok && p.ofOrganization() {
		return limit, sourceOrganization
	}
	return 0, ""
}

// planFor returns the plan that decides the limit of p.
func (t *terms) planFor(p *Limit) string {
	if p.ofOwner() {
		return cmp.Or(t.plan, PlanNone)
	}
	return cmp.Or(t.organizationPlan, PlanNone)
}

// apply returns p with the customer's limit at a time in Unix milliseconds. It allocates nothing: an overridden limit is made in room.
func (t *terms) apply(p *Limit, now int64, room *packedLimit) *Limit {
	limit, source := t.override(p, now)
	if source != "" {
		return room.vary(p, withLimit(p.Rule, limit))
	}
	if p.byPlan == nil {
		return p
	}
	return cmp.Or(p.byPlan[t.planFor(p)], p)
}

// source returns where the result of apply comes from; see [SubjectBucket.Source].
func (t *terms) source(p *Limit, now int64) string {
	_, source := t.override(p, now)
	if source != "" {
		return source
	}
	plan := t.planFor(p)
	basicLimitOfPlan := p.Name == policyAPIKey && plan != PlanNone
	if basicLimitOfPlan || p.byPlan[plan] != nil {
		return "plan " + plan
	}
	return ""
}

// RuleFor returns the rule that a policy has for an account.
func (set *Settings) RuleFor(p *Limit, a Account) limiter.Rule {
	t, now := set.termsOf(a), a.Now.UnixMilli()
	if limit, source := t.override(p, now); source != "" {
		return withLimit(p.Rule, limit)
	}
	return cmp.Or(p.byPlan[t.planFor(p)], p).Rule
}

// ofOwner reports whether each bucket of p counts the keys or checks of at most one owner. Only then do an owner's terms change its limit.
// The owner's billing day applies to fewer policies; see [Settings.OwnerCalendars].
func (p *Limit) ofOwner() bool {
	return slices.Contains(p.by, ByOwner) || slices.Contains(p.by, ByKey) || slices.Contains(p.by, ByCheck) || p.Name == policyAPIKey
}

// ofOrganization reports whether each bucket of p belongs to one organization.
func (p *Limit) ofOrganization() bool { return p.ofOwner() || slices.Contains(p.by, ByOrganization) }

// withLimit returns r with another limit. A token bucket's burst changes in proportion.
func withLimit(r limiter.Rule, limit int64) limiter.Rule {
	if r.Burst > 0 && r.Limit > 0 {
		// Integers could overflow here. The 0.5 rounds to the nearest unit.
		burst := float64(r.Burst)/float64(r.Limit)*float64(limit) + 0.5
		r.Burst = int64(min(max(burst, 1), float64(MaxLimit)))
	}
	r.Limit = limit
	return r
}

// Configured returns the configured policy with this present or original name, or nil.
func (set *Settings) Configured(name string) *Limit {
	for _, p := range set.policies.configured {
		if p.Name == name || p.Stored == name {
			return p
		}
	}
	return nil
}

// Shadows returns the stored names of the policies that are not enforced.
func (set *Settings) Shadows() (names []string) {
	for _, p := range set.policies.configured {
		if p.Shadow {
			names = append(names, p.Stored)
		}
	}
	return names
}

// HasPolicy reports whether a built-in or configured policy has this name.
func (set *Settings) HasPolicy(name string) bool { return slices.Contains(set.policies.names, name) }

// CheckOverride returns why an owner, or else an organization, cannot have this limit under a policy. It returns "" if it can.
func (set *Settings) CheckOverride(policy string, limit int64, ofOwner bool) (problem string) {
	p := set.Configured(policy)
	switch {
	case limit < 0 || limit > MaxLimit:
		return fmt.Sprintf("must have a limit from 0 to %d", MaxLimit)
	case policy == policyAPIKey:
		return ""
	case p == nil:
		return fmt.Sprintf("must name api_key or one of limits.policies, not %.80q", policy)
	case p.IsBalance():
		return "must name a policy with a limit, and " + policy + " is a balance: add a grant instead"
	case ofOwner && !p.ofOwner():
		return "must name a policy by owner, key or check, and " + policy + " is not one"
	case !p.ofOrganization():
		return "must name a policy by organization, owner or key, and " + policy + " is not one"
	case limit > 0 && Never(withLimit(p.Rule, limit), p.advance):
		return fmt.Sprintf("must have a limit of 0, or one that covers the hold of %s, which is %d", policy, p.advance)
	}
	return ""
}

// PlanLimit returns a policy's limit for an owner of org who has this plan and no overrides. It returns 0 for an unknown policy.
func (set *Settings) PlanLimit(org *state.Organization, plan, policy string, now time.Time) int64 {
	t := set.newTerms(org.Plan, org.Overrides, &state.OwnerTerms{Plan: plan})
	p := set.Configured(policy)
	if policy == policyAPIKey {
		p = cmp.Or(set.policies.keyPlans[t.plan], set.policies.apiKey)
	}
	if p == nil {
		return 0
	}
	return t.apply(p, now.UnixMilli(), new(packedLimit)).Rule.Limit
}
