package route

import "slices"

// OwnPrefixes are Sluice's, with all that is below them, on every host that serves the API. The list must not grow, because a
// new entry would take paths from applications.
var OwnPrefixes = []string{
	"/api/v1/auth", "/api/v1/organizations", "/api/v1/api-keys", "/api/v1/audit-logs", "/api/v1/limits", "/api/v1/health",
	"/oauth2", "/.well-known/jwks.json", "/.well-known/oauth-authorization-server", "/livez", "/readyz", "/openapi.json",
	"/console", "/v1/GetRateLimits",
}

// YieldingPaths are Sluice's endpoints that a gateway route can hide, unless api_hosts is set.
var YieldingPaths = []string{
	"/api/v1/balances", "/api/v1/balances/{id}", "/api/v1/balances/{id}/entries", "/api/v1/balances/{id}/grants",
	"/api/v1/balances/{id}/grants/{grant_id}", "/api/v1/balances/{id}/clear", "/api/v1/balances/{id}/holds",
	"/api/v1/holds/{id}/settle", "/api/v1/holds/{id}/renew",
	"/.well-known/openid-configuration", "/.well-known/oauth-protected-resource",
}

// OwnPrefix returns the entry of OwnPrefixes that path is at or below, or "".
func OwnPrefix[T string | []byte](path T) string {
	for _, own := range OwnPrefixes {
		if n := len(own); (len(path) == n || len(path) > n && path[n] == '/') && string(path[:n]) == own {
			return own
		}
	}
	return ""
}

// ServesBrowsers reports whether a browser can open an upstream's answer as a page of this host. It cannot if every request
// needs a credential in a header, because links, forms and frames send none. They do send HTTP Basic. [NewPlaces]
// refuses the header Cookie.
func (r *CompiledRoute) ServesBrowsers(host []byte) bool {
	if r.Upstreams == nil || !r.serves(HostOnly(host)) {
		return false
	}
	return r.Places.Basic() || len(r.Places.Parameters()) > 0 || slices.ContainsFunc(r.rules, func(p Rule) bool { return p.Anonymous || p.cookies })
}

// Covering returns the route of a plain path on a host, or nil. It ignores other readings, so it is not enough to admit a request.
func (m *Matcher) Covering(host, path string) *CompiledRoute {
	return m.first([]byte(host), []byte(path), nil, 0, nil)
}
