package policy

import (
	"sluice/raftfsm/state"
)

// MemberPayer returns the buckets of a user who chose to act for org. Only that organization's plan and quotas count.
func (lv *Set) MemberPayer(limits Limits, userID string, org *state.Organization) Payer {
	p := Payer{user: userID, organization: org.ID, policy: lv.policies.user, group: lv.policies.users[""]}
	if plan := lv.policies.userPlans[org.Plan]; plan != nil {
		p.policy, p.group = plan, lv.policies.users[org.Plan]
	}
	p.name(limits, userID)
	return p
}
