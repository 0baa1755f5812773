package policy

import (
	"sluice/limiter/quota"
)

// This file tells whether the settings still use a stored record.

// AppliesOverride reports whether an override for an owner, or else for an organization, changes a policy's limit.
func (set *Settings) AppliesOverride(policy string, ofOwner bool) bool {
	// Requests look an override up by the policy's original name, so they never find one that is stored under a later name.
	return set.StoredPolicy(policy) == policy && set.CheckOverride(policy, 0, ofOwner) == ""
}

// SpendsBalance reports whether a policy spends this balance.
func (set *Settings) SpendsBalance(name quota.BalanceName) bool {
	p := set.Configured(name.Policy)
	return p.IsBalance() && p.Stored == name.Policy && p.BalanceBy() == name.By
}

// CountsQuota reports whether a configured policy counts in this quota.
func (set *Settings) CountsQuota(limits Limits, id quota.ID, label *quota.Label) bool {
	p, of := set.Configured(label.Policy.Name), label.Subject
	if p == nil || p.byChoice || set.LacksRoute(p.Name, of.Route) {
		return false
	}
	subject := subjectParts{organization: of.Organization, owner: of.Owner, key: of.Key, user: of.User, route: of.Route}
	return p.charge(limits, &subject, 1).Quota == id
}

// LacksRoute reports whether a policy exists, but has no counter for a route with this name. It is false for an empty name.
func (set *Settings) LacksRoute(policy, route string) bool {
	p := set.Configured(policy)
	if p == nil || route == "" {
		return false
	}
	selected := set.Route([]byte(route)) != nil && p.hasRoute(route) && p.counterAt(route) == route
	return !selected
}
