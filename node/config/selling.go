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

// This file has the checks of what a seller's customers get, apart from prices.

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
