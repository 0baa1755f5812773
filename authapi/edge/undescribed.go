package edge

import (
	"bytes"
	"slices"

	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/warning"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This file is about forward-auth checks that do not give Sluice a path that it can trust. No route's rule can apply to such a check.
// So it always needs a credential. If any route exists, it must also say that it asks about nothing else.

// hasPath reports whether a trusted proxy has named the path of the request that a check is about.
func (c *Call) hasPath() bool {
	// A balancer before the node may have replaced the proxy's header. One route's rules would then apply to all paths.
	return len(c.described.Path) > 0 && (c.to.route.verify != dialectNginx || !namesItself(c))
}

// namesItself reports whether X-Original-URL is exactly the target of the check. Azure's Application Gateway and IIS add this header to
// every request.
func namesItself(c *Call) bool {
	lines := c.Header.Values(header.XOriginalURL)
	return len(lines) == 1 && bytes.Equal(lines[0], c.HTTP.Request.Header.RequestURI())
}

// describingHeaders are sent only in a check about a request. No dialect reads X-Original-URI, but nginx's manual suggests it.
var describingHeaders = [...]header.Kind{
	header.XForwardedURI, header.XForwardedMethod, header.XForwardedSite, header.XOriginalURI, header.XOriginalMethod, header.XOriginalURL,
}

// lostPath reports whether something shows that a check without a path is about a request.
func (c *Call) lostPath(query *checkOptions) bool {
	sent := func(kind header.Kind) bool {
		if kind == header.XOriginalURL && namesItself(c) {
			return false
		}
		return slices.ContainsFunc(c.Header.Values(kind), func(line []byte) bool { return len(line) > 0 })
	}
	return c.to.route.verify != dialectForwarded || query.described || slices.ContainsFunc(describingHeaders[:], sent)
}

// refusePathless returns the refusal of a check without a path that could skip a route's rules, and tells the operators. It returns nil for
// any other check without a path.
func (e *Edge) refusePathless(c *Call, query *checkOptions) *web.Problem {
	if len(c.Settings.Routes()) == 0 || c.described.twice != "" || c.described.asked != nil { // the last two have their own errors
		return nil
	}
	lost := c.lostPath(query)
	if !lost && query.needsCredential {
		return nil
	}
	mistake := warning.CheckWithoutURI
	var cause web.Setting
	switch {
	case !c.Client.Trusted:
		mistake, cause = warning.CheckUntrusted, web.NewSetting("trusted_proxies", e.cfg.HTTP.TrustedProxies)
	case c.to.route.verify == dialectNginx:
		mistake = warning.CheckWithoutURL
	}
	detail := mistake.Cure
	if !lost {
		// Any client can send such a check, also through a trusted balancer. So the status must not advise trusting its sender.
		mistake, detail = warning.CheckWithoutURI, bareCheck
	}
	e.cfg.Warnings.Report(mistake, "", func() []any { return []any{"address", c.HTTP.RemoteIP().String(), "route", c.Pattern()} })
	return route.Unclear("no_route", detail).CausedBy(cause)
}

const bareCheck = "this check names no path, so it would skip the routes' rules. A proxy must be in trusted_proxies, and send X-Forwarded-Uri, " +
	"X-Forwarded-Method and X-Forwarded-Host. Only a program that asks about a credential, and not about a request, adds ?anonymous=deny instead"
