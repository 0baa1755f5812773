package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"sluice/authapi/policy/route"
	"sluice/node/config/netname"
	"sluice/node/config/routes"
	"sluice/node/internal/finding"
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

// newAnonymousFindings names the routes that begin to admit anonymous requests under the default limit in next. That limit passes
// a quick test, and then refuses health checks, assets and webhooks.
func (c *Config) newAnonymousFindings(next *Config) (found []Finding) {
	limit, usual := next.Limits.Anonymous, defaultLimits().Anonymous
	if limit.Limit != usual.Limit || limit.Window != usual.Window {
		return nil
	}
	anonymous := func(r routes.Entry) bool {
		return slices.ContainsFunc(r.Rules, func(rule routes.Rule) bool { return rule.Anonymous })
	}
	for i, r := range next.Routes {
		known := slices.ContainsFunc(c.Routes, func(old routes.Entry) bool { return old.Name == r.Name && anonymous(old) })
		if anonymous(r) && !r.AnonymousLimit.IsSet() && !known && !next.admitsOnlyExempt(&r) {
			found = append(found, finding.New(routes.Key(i)+".anonymous_limit",
				fmt.Sprintf("The route %s admits anonymous requests, but an address may send only %d a minute to all such routes together.", r.Name, limit.Limit),
				`For health checks, assets or webhooks, add anonymous_limit = { limit = 600, window = "1m" } to the route.`))
		}
	}
	return found
}

// openSiteFindings names a route for a whole site that begins to admit visitors in next, and still takes their Bearer tokens for Sluice's.
func (c *Config) openSiteFindings(next *Config) (found []Finding) {
	opens := func(r routes.Entry) bool {
		return r.Path == "/" && len(r.Rules) > 0 && !slices.ContainsFunc(r.Rules, func(rule routes.Rule) bool { return !rule.Anonymous })
	}
	list := routes.API(next.Routes)
	for i, r := range next.Routes {
		known := slices.ContainsFunc(c.Routes, func(old routes.Entry) bool { return old.Name == r.Name && opens(old) })
		places, err := route.NewPlaces(list[i].Credentials)
		if opens(r) && !known && err == nil && !list[i].NoCredentials && places.Bearer() {
			found = append(found, finding.New(routes.Key(i)+".credentials",
				fmt.Sprintf("The route %s admits visitors, but a request with your site's own Authorization: Bearer gets a 401 from Sluice.", r.Name),
				`If the site has such tokens, write credentials = ["x-api-key"] in the route.`))
		}
	}
	return found
}

// admitsOnlyExempt reports whether each of a route's allowed_networks is within an exempt network.
func (c *Config) admitsOnlyExempt(r *routes.Entry) bool {
	if r.AllowedNetworks == nil {
		return false
	}
	exempt, _ := netname.Prefixes(c.Limits.ExemptNetworks) // both lists are valid
	allowed, _ := netname.Prefixes(*r.AllowedNetworks)
	return !slices.ContainsFunc(allowed, func(a netip.Prefix) bool {
		return !slices.ContainsFunc(exempt, func(e netip.Prefix) bool { return e.Bits() <= a.Bits() && e.Contains(a.Addr()) })
	})
}
