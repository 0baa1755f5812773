package policy

import "sluice/limiter/quota"

// ForeignPayer returns the limits of a subject of another issuer. Its plan is the most generous of plans that is configured.
// A subject without an organization counts as an organization by itself.
//
// The names contain the issuer and a control character. So they differ from all ids of this cluster and from the names of other issuers.
func (set *Set) ForeignPayer(issuer, subject, organization string, plans []string) (p Payer) {
	p.user = issuer + quota.ForeignUser + subject
	if p.organization = p.user; organization != "" {
		p.organization = issuer + quota.ForeignOrganization + organization
	}
	p.policy = set.policies.user
	plan := ""
	for _, name := range plans {
		name = set.PlanName(name)
		if limit := set.policies.userPlans[name]; limit != nil && (plan == "" || moreGenerous(limit.Rule, p.policy.Rule)) {
			p.policy, plan = limit, name
		}
	}
	p.group, p.terms.organizationPlan = set.policies.users[plan], plan
	return p
}

// Organization returns the name under which policies count the payer's organization. It contains no zero byte.
func (p *Payer) Organization() string { return p.organization }
