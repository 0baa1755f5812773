package edge

import (
	"slices"
	"strings"

	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/warning"
)

// This file tells the operators if an application gets one of Sluice's own calls. The caller sees only the application's response,
// which does not name the cause.

// telltalePatterns begin the patterns of the calls for keys, checks, usage and balances. Calls for accounts and documents are
// left out, because many applications have such paths themselves.
var telltalePatterns = []string{
	"/api/v1/api-keys", "/api/v1/organizations/{id}/api-keys", "/api/v1/keys",
	"/api/v1/limits", "/v1/GetRateLimits",
	"/api/v1/auth/usage", "/api/v1/organizations/{id}/usage",
	"/api/v1/auth/balances", "/api/v1/balances", "/api/v1/holds",
}

// isTelltale reports whether a request for r is probably meant for Sluice, on whichever host it arrives.
func isTelltale(r *Endpoint) bool {
	return slices.ContainsFunc(telltalePatterns, func(prefix string) bool { return strings.HasPrefix(r.Pattern, prefix) })
}

// noteMisdirected warns if a request that the route r has admitted looks like a call to Sluice. It ignores requests without a
// credential, so that a stranger cannot cause the warning. It allocates only when it logs.
func (e *Edge) noteMisdirected(c *Call, r *route.CompiledRoute) {
	if c.Credential == nil {
		return
	}
	var params [maxParams][]byte
	end := e.telltales.Find(c.HTTP.Request.URI().PathOriginal(), &params)
	if end == nil {
		return
	}
	own := end.Pick(c.HTTP.Method())
	if own == nil {
		return
	}
	e.cfg.Warnings.Report(warning.MisdirectedCall, "", func() []any {
		const maxHost = 255 // bytes
		host := route.HostOnly(c.HTTP.Request.URI().Host())
		return []any{"call", own.Method + " " + own.Pattern, "host", string(host[:min(len(host), maxHost)]), "route", r.Name, c.LogIDs()}
	})
}
