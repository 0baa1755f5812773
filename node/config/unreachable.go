package config

import (
	"fmt"

	"sluice/authapi/policy"
	"sluice/node/config/routes"
	"sluice/node/internal/finding"
)

// unreachableFindings names the policies that allow more than a basic limit. Their authors often expect them to raise it.
// It also names the routes at which basic_limit = false changes nothing.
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
	for i := range list {
		if policy.KeepsBasicLimit(&list[i], limits.Policies) {
			found = append(found, finding.New(routes.Key(i)+".basic_limit",
				fmt.Sprintf("%s (%s) has basic_limit = false, but the basic limit still applies because no policy takes its place", routes.Key(i), list[i].Name),
				`add a rate such as by = ["key"], window = "1m", without shadow, refund or a cost from the response (docs/protect/routes.md#a-higher-limit-for-one-route)`))
		}
	}
	return found
}

// basicLimitKey returns the setting that holds a layer's limit. plan may be "", and the route's index may be -1.
func (c *Config) basicLimitKey(layer, plan string, route int) string {
	switch {
	case plan != "":
		return "plans." + plan
	case layer == "anonymous" && route >= 0 && c.Routes[route].AnonymousLimit.IsSet():
		return routes.Key(route) + ".anonymous_limit"
	}
	return "limits." + layer
}
