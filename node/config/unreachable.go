package config

import (
	"fmt"

	"sluice/authapi/policy"
	"sluice/node/config/routes"
)

// unreachableNotes names the policies that allow more than a basic limit. Their authors often expect them to raise it.
func (c *Config) unreachableNotes() (notes []string) {
	limits, err := c.apiLimits()
	if err != nil {
		return nil
	}
	for _, u := range policy.UnreachablePolicies(limits, routes.API(c.Routes)) {
		basic, cure := c.basicLimitKey(u.Layer, u.Plan, u.Route), "raise that limit"
		if u.Route >= 0 && basic == "limits.anonymous" {
			cure = "set anonymous_limit in " + routes.Key(u.Route)
		}
		notes = append(notes, fmt.Sprintf("limits.policies[%d] (%s) allows %d, which is never reached because %s (%d) refuses first: "+
			"a policy only adds a limit, so %s", u.Policy, c.Limits.Policies[u.Policy].Name, u.Limit, basic, u.Basic.Limit, cure))
	}
	return notes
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
