package config

import (
	"fmt"
	"slices"
	"strings"
)

// everywherePaths are answered on every host: balancers ask for health by address, and a check comes with the host that it is about.
var everywherePaths = []string{"/livez", "/readyz", "/api/v1/auth/verify"}

// ownHost reports whether the API itself would answer every request for one of its paths on host. "" means any host.
func (c *Config) ownHost(host, path string) bool {
	return len(c.APIHosts) == 0 || slices.Contains(c.APIHosts, host) ||
		slices.ContainsFunc(everywherePaths, func(own string) bool { return below(path, own) })
}

// routeNotes says what in valid routes may surprise.
func (c *Config) routeNotes() []string {
	var notes []string
	byHost := false
	for i, r := range c.Routes {
		if r.Host != "" && !byHost {
			byHost = true
			notes = append(notes, fmt.Sprintf("routes[%d].host: rules differ by host, so a proxy that asks Sluice has to name the host that it uses itself, as nginx does "+
				"with $host and not with $http_host: docs/proxies.md", i))
		}
		if hidden := c.hiddenPaths(&r); len(hidden) > 0 {
			notes = append(notes, fmt.Sprintf("routes[%d].path is %s, and Sluice itself answers below %s: if the upstream has such paths, "+
				"name the hosts of Sluice's API in api_hosts", i, r.Path, strings.Join(hidden, ", ")))
		}
		for j, other := range c.Routes[:i] {
			if other.Host == r.Host && other.Path != r.Path && strings.EqualFold(other.Path, r.Path) && !other.CaseSensitive && !r.CaseSensitive {
				notes = append(notes, fmt.Sprintf("routes[%d].path and routes[%d].path differ in case alone, so requests have to meet the rules of both: "+
					"if the application tells them apart, set case_sensitive in both", j, i))
			}
		}
	}
	return notes
}

// hiddenPaths are those of the API that a route covers and that its upstream never gets.
func (c *Config) hiddenPaths(r *RouteConfig) []string {
	if !r.gateway() || len(c.APIHosts) > 0 && !slices.Contains(c.APIHosts, r.Host) {
		return nil
	}
	var hidden []string
	for _, own := range ownPaths {
		if below(own, r.Path) {
			hidden = append(hidden, own)
		}
	}
	return hidden
}
