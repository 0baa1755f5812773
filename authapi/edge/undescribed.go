package edge

import (
	"github.com/valyala/fasthttp"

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

// pathHeaders are the headers in which proxies name a path. No dialect reads the last one, but nginx's manual suggests it.
var pathHeaders = [...]string{"X-Forwarded-Uri", "X-Original-Url", "X-Original-Uri"}

// namesPath reports whether one of pathHeaders has a value.
func namesPath(h *fasthttp.RequestHeader) bool {
	for _, name := range pathHeaders {
		for _, line := range h.PeekAll(name) {
			if len(line) > 0 {
				return true
			}
		}
	}
	return false
}

// lacksPath reports whether a check has to match a route, and d has no path for that.
func (e *Edge) lacksPath(c *Call, d *forwardedRequest) bool {
	if len(d.Path) > 0 || d.twice != "" || c.route.verify == dialectDescribed {
		return false
	}
	if e.cfg.HTTP.RoutesDefaultAllow || len(c.Settings.Routes()) == 0 {
		return false
	}
	// Programs call the plain endpoint without a description, to check only a credential.
	return c.route.verify != dialectForwarded || d.Given || namesPath(&c.HTTP.Request.Header)
}

// refusePathless returns the refusal of a check that lacks a path, and tells the operators.
func (e *Edge) refusePathless(c *Call) *web.Problem {
	mistake := mistakeNoForwardedURI
	switch {
	case !c.Client.Trusted:
		mistake = mistakeUntrusted
	case c.route.verify == dialectNginx:
		mistake = mistakeNoOriginalURL
	}
	if e.proxyMistakes[mistake].Note(c.Now) {
		e.log.Warn("forward-auth checks are refused, because no route can be matched",
			"address", c.HTTP.RemoteIP().String(), "route", c.Pattern(), "problem", proxyCures[mistake])
	}
	return route.Unclear("no_route", proxyCures[mistake])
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
