package edge

import (
	"bytes"
	"slices"

	"sluice/authapi/internal/header"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// This file refuses forward-auth checks that are about a request, but do not give Sluice its path. No route's rule could apply to
// such a check, so it would admit everybody.

// proxyMistake is why a check has no path that Sluice can use.
type proxyMistake uint8

const (
	mistakeUntrusted proxyMistake = iota
	mistakeNoForwardedURI
	mistakeNoOriginalURL
)

// proxyCures says what is wrong, and what to do. The texts quote nothing of a check, because anybody can send one.
var proxyCures = [...]string{
	mistakeUntrusted: "the sender of the check is not trusted to describe a request: if it is your proxy, add its address to trusted_proxies",
	mistakeNoForwardedURI: "X-Forwarded-Uri names no path: make the proxy send X-Forwarded-Uri, X-Forwarded-Method and X-Forwarded-Host " +
		"straight to a node, or send X-Original-URL and X-Original-Method to " + nginxPath,
	mistakeNoOriginalURL: "X-Original-URL names no path: make the proxy send X-Original-URL (not -URI) and X-Original-Method " +
		"straight to a node, or use X-Forwarded-Uri and X-Forwarded-Method at " + verifyPath,
}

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

// lacksPath reports whether a check has to match a route, and d has no path for that.
func (e *Edge) lacksPath(c *Call, d *forwardedRequest) bool {
	if d.twice != "" || c.to.route.verify == dialectDescribed || !e.needsRoute(c) {
		return false
	}
	if len(d.Path) > 0 {
		// A balancer before the node may have replaced the proxy's header. One route's rules would then apply to all paths.
		return c.to.route.verify == dialectNginx && namesItself(c)
	}
	// Programs call the plain endpoint without a description, to check only a credential.
	return c.to.route.verify != dialectForwarded || d.Given || namesPath(c)
}

// mayHidePath reports whether a check has no description, but an X-Original-URL that namesPath ignores. A proxy may have written
// that header, so the check must not admit a request without a credential.
func (e *Edge) mayHidePath(c *Call, d *forwardedRequest) bool {
	return !d.Given && e.needsRoute(c) && namesItself(c)
}

// refusePathless returns the refusal of a check that lacks a path, and tells the operators.
func (e *Edge) refusePathless(c *Call) *web.Problem {
	mistake := mistakeNoForwardedURI
	var cause web.Setting
	switch {
	case !c.Client.Trusted:
		mistake, cause = mistakeUntrusted, web.NewSetting("trusted_proxies", e.cfg.HTTP.TrustedProxies)
	case c.to.route.verify == dialectNginx:
		mistake = mistakeNoOriginalURL
	}
	if e.proxyMistakes[mistake].Note(c.Now) {
		e.log.Warn("forward-auth checks are refused, because no route can be matched",
			"address", c.HTTP.RemoteIP().String(), "route", c.Pattern(), "problem", proxyCures[mistake])
	}
	return route.Unclear("no_route", proxyCures[mistake]).CausedBy(cause)
}

// ProxyMistakes returns why checks had no usable path in the last ten minutes. Each text includes its cure.
func (e *Edge) ProxyMistakes() (list []string) {
	for mistake, cure := range proxyCures {
		if e.proxyMistakes[mistake].Recent(e.clock()) {
			list = append(list, cure)
		}
	}
	return list
}
