package config

import (
	"cmp"
	"slices"
	"strings"

	"sluice/authapi/policy/route"
	"sluice/node/config/routes"
)

// siteFindings lists the hosts with unequal routes. That is no error, because the settings cannot tell whether the proxies name their sites.
func (c *Config) siteFindings() []Finding {
	set, err := c.Compile()
	if err != nil {
		return nil // Validate reports it
	}
	set.CompareSites(!c.CORS.ForwardPreflights)
	unequal := set.Sites().Inequalities()
	mayBeAsked := len(c.TrustedProxies) > 0 || c.GRPC.Listen != "" ||
		slices.ContainsFunc(unequal, func(u route.Inequality) bool { return u.Route.Upstreams == nil })
	if unequal == nil || !mayBeAsked {
		return nil
	}
	const otherHosts = "all other hosts"
	var hosts []string
	for _, u := range unequal {
		hosts = append(hosts, u.Hosts[:]...)
	}
	hosts = slices.Compact(slices.Sorted(slices.Values(hosts)))
	cure := "For each site of such a proxy, " + route.SiteCure + ". Write $host there only if your application tells hosts apart. An alias needs equal routes."
	if hosts[0] == "" {
		hosts = append(hosts[1:], otherHosts)
		cure += " If a route without a host belongs to a site, give it that host. For a health check by address, copy its route for the site's host."
	}
	first, names := unequal[0], strings.Join(hosts, ", ")
	return []Finding{{
		Setting: routes.Key(first.Route.Index),
		Cause: "These hosts have unequal routes: " + names + ". For example, " + first.Path + " differs between " + cmp.Or(first.Hosts[0], otherHosts) +
			" and " + cmp.Or(first.Hosts[1], otherHosts) + ". A forward-auth check about such a path gets a 403, unless its proxy names a site that has a route.",
		Cure:    cure + " See docs/protect/proxies.md#several-hosts.",
		Subject: "sites " + names,
	}}
}
