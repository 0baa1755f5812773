package config

import (
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/node/base/finding"
	"sluice/node/config/routes"
)

// This file has the checks of limits that count other callers than their author expects.

// tellsCallersApart reports whether the policy has a dimension in which different callers have different values.
func (p *PolicyConfig) tellsCallersApart() bool {
	return slices.ContainsFunc(p.By, func(d string) bool {
		return slices.Contains([]string{"address", "key", "owner", "user", "organization", "check", "descriptor"}, d)
	})
}

// exemptFindings names the policies through which other callers can cause a 429 for an exempt network.
func (c *Config) exemptFindings() []Finding {
	if len(c.Limits.ExemptNetworks) == 0 {
		return nil
	}
	var shared []string
	for _, p := range c.Limits.Policies {
		// Exempt networks skip a policy by address. The other dimensions give them their own counter, or count no requests.
		if !p.tellsCallersApart() && !p.Shadow {
			shared = append(shared, p.Name)
		}
	}
	if len(shared) == 0 {
		return nil
	}
	return []Finding{finding.New("limits.exempt_networks",
		"limits.exempt_networks lifts only limits by address, so those networks still get a 429 if others use up "+
			"a counter of these policies: "+strings.Join(shared, ", ")+".",
		"If a monitor must always pass, give it a route that these policies do not count.")}
}

// defaultPlanFindings warns of a plan whose name suggests that it applies without being assigned.
func (c *Config) defaultPlanFindings() []Finding {
	if _, ok := c.Plans["default"]; !ok {
		return nil
	}
	return []Finding{finding.New("plans.default",
		"plans.default is an ordinary plan, so it applies to nobody until you give it to an owner or an organization",
		"for callers without a plan, set limits.api_key and limits.user instead; if you assign this plan, give it another name")}
}

// basicLimitFindings names the routes at which basic_limit = false changes nothing, so that no row of effects can show it.
func (c *Config) basicLimitFindings() (found []Finding) {
	limits, err := c.apiLimits()
	if err != nil {
		return nil
	}
	list := routes.API(c.Routes)
	for i := range list {
		if policy.KeepsBasicLimit(&list[i], limits.Policies) {
			found = append(found, finding.New(routes.Key(i)+".basic_limit",
				fmt.Sprintf("%s (%s) has basic_limit = false, but the basic limit still applies because no policy takes its place", routes.Key(i), list[i].Name),
				`for visitors, set anonymous_limit in the route instead; for keys and users, add rates with by = ["key"] and by = ["user"], `+
					"without shadow, refund or a cost from the response (docs/protect/routes.md#a-higher-limit-for-one-route)"))
		}
	}
	return found
}
