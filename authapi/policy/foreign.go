package policy

import "sluice/limiter/quota"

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
