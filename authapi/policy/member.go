package policy

import (
	"sluice/raftfsm/state"
)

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
