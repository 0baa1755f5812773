package config

import (
	"fmt"

	"sluice/authapi/policy"
	"sluice/node/base/finding"
	"sluice/node/config/routes"
)

// unreachableFindings names the policies that allow more than a basic limit. Their authors often expect them to raise it.
func (c *Config) unreachableFindings() (found []Finding) {
	limits, err := c.apiLimits()
	if err != nil {
		return nil
	}
	list := routes.API(c.Routes)
	for _, u := range policy.UnreachablePolicies(limits, list) {
		basic, cure := c.basicLimitKey(u.Layer, u.Plan, u.Route), "raise that limit"
		if u.Route >= 0 && basic == "limits.anonymous" {
			cure = "set anonymous_limit in " + routes.Key(u.Route)
		}
		if u.Replaces {
			cure += ", or set basic_limit = false in the routes that the policy is for"
		}
		key := fmt.Sprintf("limits.policies[%d]", u.Policy)
		cause := fmt.Sprintf("%s (%s) allows %d, which is never reached because %s (%d) refuses first",
			key, c.Limits.Policies[u.Policy].Name, u.Limit, basic, u.Basic.Limit)
		found = append(found, finding.New(key+".limit", cause, "a policy only adds a limit, so "+cure))
	}
	return found
}
