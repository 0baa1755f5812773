package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/policy/advice"
	"sluice/node/base/finding"
	"sluice/node/config/routes"
)

// This part has the checks of limits that count other callers than their author expects.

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

// This part has the checks of what a seller's customers get, apart from prices.

// shadowNoticeFindings names the shadow policies with notify_at.
func (c *Config) shadowNoticeFindings() (found []Finding) {
	for i, p := range c.Limits.Policies {
		if key := fmt.Sprintf("limits.policies[%d]", i); p.Shadow && len(p.NotifyAt) > 0 {
			found = append(found, finding.New(key+".notify_at",
				fmt.Sprintf("%s (%s) has shadow = true, so its notify_at writes no event", key, p.Name),
				"remove shadow. To allow overage, also raise the limit, and set notify_at to the percentage that is included"))
		}
	}
	return found
}

// openAIBases are the ends of the paths at or below which OpenAI's clients call.
var openAIBases = []string{"/v1", "/chat", "/completions", "/responses", "/embeddings"}

// openAIErrorFindings names the routes that sell to OpenAI's clients, and whose refusals those clients cannot read.
func (c *Config) openAIErrorFindings() (found []Finding) {
	limits, err := c.apiLimits()
	if err != nil {
		return nil
	}
	list, sold := routes.API(c.Routes), map[int]bool{}
	for i := range limits.Policies {
		for _, priced := range advice.PricedRoutes(&limits.Policies[i], list) {
			sold[priced.Route] = sold[priced.Route] || (priced.ReadsUsage && policy.IsSold(&limits.Policies[i]))
		}
	}
	for i, r := range c.Routes {
		path, key := strings.TrimSuffix(r.Path, "/"), routes.Key(i)
		called := path == "" || slices.ContainsFunc(openAIBases, func(end string) bool { return strings.HasSuffix(path, end) })
		if sold[i] && called && c.origins.Omitted(key+".errors") {
			found = append(found, finding.New(key+".errors",
				fmt.Sprintf(`%s (%s): errors is not set, so OpenAI's clients show a refusal only as "402 status code (no body)"`, key, cmp.Or(r.Name, r.Path)),
				`set errors = "openai" in the route, or errors = "" if your customers use other clients`))
		}
	}
	return found
}
