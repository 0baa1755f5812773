package edge

import (
	"net/http"
	"slices"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/authapi/web/console"
	"sluice/authapi/web/header"
)

// ConsoleConfig says where the public listener serves the console.
//
// A script that an upstream serves has the gateway's origin, and could use a session of that origin. So the console and its
// sessions exist only on hosts where no upstream can serve a page.
type ConsoleConfig struct {
	Off bool
	// Host is the console's host name in lower case. Configured routes do not apply to it. If it is empty, the console is served
	// with the API, unless a route is its [ConsoleConfig.Rival].
	Host string
	// Echo is the URL of an upstream that never serves a page, so that its routes do not count. It is for `sluice dev`.
	Echo string
}

// Rival returns a route that turns the console off on a host, or nil. If the host is listed in api_hosts, that is a route whose
// pages a browser can open there. Otherwise it is any gateway route.
func (c *ConsoleConfig) Rival(routes []*route.CompiledRoute, host []byte, listed bool) *route.CompiledRoute {
	application := func(u route.Upstream) bool { return u.URL != c.Echo }
	for _, r := range routes {
		if slices.ContainsFunc(r.Upstreams, application) && (!listed || r.ServesBrowsers(host)) {
			return r
		}
	}
	return nil
}

// isHost reports whether a Host header names the console's own host.
func (c *ConsoleConfig) isHost(host []byte) bool {
	return c.Host != "" && web.EqualFold(route.HostOnly(host), c.Host)
}

const consolePattern = console.Path + "*"

// servesConsole reports whether r is the route of the console's pages. r may be nil.
func servesConsole(r *Endpoint) bool { return r != nil && r.Pattern == consolePattern }

// MountConsole sets the handler of the console's pages. On hosts without the API, they give way to gateway routes.
func (e *Edge) MountConsole(handle Handler) {
	r := &Endpoint{Method: "GET", Pattern: consolePattern, Handle: handle, Layer: LayerDocuments, Query: AnyQuery, Yields: true, AnyHost: true}
	r.stats = e.requests.Route(r.Pattern, r.Method, groupOf(r))
	e.yielding.Add(r.Method, r.Pattern, r)
}

// Console is a call as it concerns the console.
type Console struct{ *Call }

// Console returns the console's view of c.
func (c *Call) Console() Console { return Console{c} }

// Absent returns the reason why the console is not served on the request's host, or "" if it is.
func (c Console) Absent() string { return c.edge.consoleAbsent(c.arrival()) }

func (e *Edge) consoleAbsent(a arrival) string {
	cfg, host := &e.cfg.Console, a.http.Request.URI().Host()
	switch {
	case cfg.Off:
		return "the console is turned off on this listener (console.public)"
	case cfg.isHost(host):
		return ""
	case cfg.Host != "":
		return "the console is served only on the host " + cfg.Host + " (console.host)"
	case cfg.Rival(a.routing.live.Routes(), host, e.listedHost(host)) != nil:
		return "this host has gateway routes, whose scripts could act as a signed-in user: give the console a host name of its own with console.host"
	case !e.apiHost(host):
		return "the console is served only on the hosts of the API (api_hosts)"
	}
	return ""
}

// claimsConsole reports whether a request says that the console made it.
func claimsConsole(h *header.Request) bool {
	return string(h.Get(header.XSessionMode)) == console.Mode
}

// vetConsole returns a problem unless the console's own page can have made the request. cors.origins do not count.
func (e *Edge) vetConsole(a arrival) *web.Problem {
	if why := e.consoleAbsent(a); why != "" {
		return web.NewProblem(http.StatusBadRequest, "invalid_request", why)
	}
	site, origin := a.header.Get(header.SecFetchSite), a.header.Get(header.Origin)
	if console.Foreign(string(site), string(origin), string(a.http.Request.Header.Host())) {
		return web.NewProblem(http.StatusBadRequest, "invalid_request", "only the console's own pages may use its sessions: Origin and Host differ")
	}
	return nil
}

// CSRF returns the CSRF token in the console's cookie, "" if the browser has no session or another page asks.
func (c Console) CSRF() string {
	if c.edge.vetConsole(c.arrival()) != nil {
		return ""
	}
	return c.Call.Browser().ConsoleCSRFCookie()
}

// WriteFile responds with a file of the console, which brings its own security headers.
func (c Console) WriteFile(a console.Answer) {
	c.response.source = sourceConsole
	c.HTTP.SetStatusCode(a.Status)
	for name, value := range a.Header {
		c.HTTP.Response.Header.Set(name, value)
	}
	c.HTTP.Response.SetBodyRaw(a.Body)
}
