package edge

import (
	"bytes"
	"slices"

	"sluice/authapi/internal/header"
	"sluice/authapi/policy/route"
	"sluice/authapi/warning"
	"sluice/authapi/web"
)

// This file refuses forward-auth checks that are about a request, but do not give Sluice its path. No route's rule could apply to
// such a check, so it would admit everybody.

// hasValue reports whether some line of a header is not empty.
func hasValue(h *header.Request, kind header.Kind) bool {
	return slices.ContainsFunc(h.Values(kind), func(line []byte) bool { return len(line) > 0 })
}

// namesItself reports whether X-Original-URL is exactly the target of the check. Azure's Application Gateway and IIS add this header to
// every request.
func namesItself(c *Call) bool {
	lines := c.Header.Values(header.XOriginalURL)
	return len(lines) == 1 && bytes.Equal(lines[0], c.HTTP.Request.Header.RequestURI())
}

// namesPath reports whether a check names the path of another request. No dialect reads X-Original-URI, but nginx's manual suggests it.
//
// The client of a misconfigured proxy can ask for the check's own URL, so that the proxy's header names the check. Therefore only the form
// that balancers write is ignored, and only if no header names a method: a client cannot remove what its proxy adds.
func namesPath(c *Call) bool {
	h := c.Header
	switch {
	case hasValue(h, header.XForwardedURI), hasValue(h, header.XOriginalURI):
		return true
	case !hasValue(h, header.XOriginalURL):
		return false
	case namesItself(c):
		return hasValue(h, header.XForwardedMethod) || hasValue(h, header.XOriginalMethod)
	}
	return true
}

// needsRoute reports whether a request may pass only by the rule of a route.
func (e *Edge) needsRoute(c *Call) bool {
	return !e.cfg.HTTP.RoutesDefaultAllow && len(c.Settings.Routes()) > 0
}

// mustDescribe reports whether a check says with described=1 that it is about a request, and some route could apply to that request.
// A balancer can delete a check's headers, but leaves its query. Any such parameter counts, because a proxy may append the client's query.
func mustDescribe(c *Call) bool {
	if c.to.route.verify == dialectEnvoy || len(c.Settings.Routes()) == 0 { // Envoy sends only the client's query
		return false
	}
	for key, value := range c.HTTP.QueryArgs().All() {
		if string(key) == "described" && string(value) == "1" {
			return true
		}
	}
	return false
}

// lacksPath reports whether a check has to match a route, and d has no path for that.
func (e *Edge) lacksPath(c *Call, d *forwardedRequest) bool {
	in := c.to.route.verify
	// A balancer before the node may have replaced the proxy's header. One route's rules would then apply to all paths.
	replaced := in == dialectNginx && namesItself(c)
	hasPath := len(d.Path) > 0 && !replaced
	switch {
	case hasPath, d.twice != "", in == dialectDescribed:
		return false
	case mustDescribe(c):
		return true
	}
	// Programs call the plain endpoint without a description, to check only a credential.
	plain := in == dialectForwarded && !d.Given && !namesPath(c)
	return !plain && e.needsRoute(c)
}

// mayHidePath reports whether a check has no description, but an X-Original-URL that namesPath ignores. A proxy may have written
// that header, so the check must not admit a request without a credential.
func (e *Edge) mayHidePath(c *Call, d *forwardedRequest) bool {
	return !d.Given && e.needsRoute(c) && namesItself(c)
}

// refusePathless returns the refusal of a check that lacks a path, and tells the operators.
func (e *Edge) refusePathless(c *Call) *web.Problem {
	mistake := warning.CheckWithoutURI
	var cause web.Setting
	switch {
	case !c.Client.Trusted:
		mistake, cause = warning.CheckUntrusted, web.NewSetting("trusted_proxies", e.cfg.HTTP.TrustedProxies)
	case c.to.route.verify == dialectNginx:
		mistake = warning.CheckWithoutURL
	}
	e.cfg.Warnings.Report(mistake, "", func() []any { return []any{"address", c.HTTP.RemoteIP().String(), "route", c.Pattern()} })
	return route.Unclear("no_route", mistake.Cure).CausedBy(cause)
}
