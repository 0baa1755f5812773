package authapi

import (
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// keyPolicy is what limits a key: its own limit, its organization's plan, or the layer's policy; and what else counts its
// requests.
func (lv *live) keyPolicy(k *state.APIKey, org *state.Organization) (*policy, *policyGroup) {
	p, group := lv.policies.apiKey, lv.policies.keys[""]
	if plan := lv.policies.keyPlans[org.Plan]; plan != nil {
		p, group = plan, lv.policies.keys[org.Plan]
	}
	if k.RateLimit > 0 && k.RateWindow > 0 {
		rule := limiter.Rule{Limit: k.RateLimit, Window: k.RateWindow, Algorithm: lv.policies.apiKey.rule.Algorithm}
		if rule.Algorithm == limiter.TokenBucket {
			rule.Burst = rule.Limit
		}
		p = newPolicy(policyAPIKey, lv.policies.apiKey.index, rule)
	}
	return p, group
}

// userPolicy is what limits a user whose token is of the organization own: a plan's policy or the layer's; what else counts
// the requests, and for which organization.
func (s *Server) userPolicy(lv *live, userID, own string) (p *policy, group *policyGroup, organization string, err error) {
	plan, organization, err := s.userPlan(lv, userID, own)
	if err != nil {
		return nil, nil, "", err
	}
	p = lv.policies.user
	if plan != "" {
		p = lv.policies.userPlans[plan]
	}
	return p, lv.policies.users[plan], organization, nil
}

// userPlan is the most generous plan of the user's organizations, and the organization that has it: that one's policies
// count the user's requests, or a member of several could spend one's plan on another's account. Of equal ones it is own,
// the token's organization, or else the first. Without a plan it is "" and own. Where the configuration has no plans that
// costs nothing, however many organizations there are.
func (s *Server) userPlan(lv *live, userID, own string) (plan, organization string, err error) {
	if len(lv.policies.userPlans) == 0 {
		return "", own, nil
	}
	planned, err := s.state.PlannedOrganizations(userID)
	if err != nil {
		return "", "", err
	}
	organization = own
	var best *policy
	for i := range planned {
		org := &planned[i]
		p := lv.policies.userPlans[org.Plan]
		if p == nil {
			continue
		}
		if best == nil || moreGenerous(p.rule, best.rule) || org.ID == own && !moreGenerous(best.rule, p.rule) {
			best, plan, organization = p, org.Plan, org.ID
		}
	}
	return plan, organization, nil
}

// count notes what else counts a credential's requests. cred.bucket is named already: where the limiter is not there yet
// it has no name, and cred is not kept.
func (s *Server) count(cred *credential, group *policyGroup, organization string) {
	cred.group, cred.organization = group, organization
	cred.buckets = group.fixedBuckets(s.limits, subjectOf{
		key: cred.principal.KeyID, user: cred.principal.UserID, organization: organization,
	})
}
