package edge

import (
	"net/http"

	"github.com/valyala/fasthttp"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// VerifyRoutes returns the routes of the forward-auth check.
func VerifyRoutes() []Route {
	return []Route{
		{Method: "ANY", Pattern: verifyPath, Handle: handleVerify, Layer: LayerAll, Query: AnyQuery, Auth: AuthRule, verify: dialectForwarded},
		{Method: "ANY", Pattern: nginxPath, Handle: handleVerify, Layer: LayerAll, Query: AnyQuery, Auth: AuthRule, verify: dialectNginx},
		{Method: "ANY", Pattern: envoyPath + "/*", Handle: handleVerify, Layer: LayerAll, Query: AnyQuery, Auth: AuthRule, verify: dialectEnvoy},
	}
}

// describe reads the description in the route's dialect. Only trusted proxies can give one.
func (c *Call) describe() forwardedRequest {
	switch a := c.asked; {
	case c.route.verify == dialectDescribed:
		return newForwardedRequest(a.Method, a.Scheme, a.Host, a.Path)
	case c.Client.Trusted:
		return readForwarded(c.route.verify, &c.HTTP.Request, c.Header)
	}
	return forwardedRequest{}
}

// verify runs a forward-auth check.
func (e *Edge) verify(c *Call) error {
	d := c.describe()
	if d.Given {
		c.entry.Method, c.entry.Host, c.entry.Path, c.described = d.method, d.Host, d.Path, true
	}
	var n route.Requirement
	switch {
	case e.lacksPath(c, &d):
		n.Bad = e.refusePathless(c)
	case d.Given:
		n = d.Need(c.Settings, c.Header, e.cfg.HTTP.RoutesDefaultAllow)
		c.target = n.Counted
		if n.Route != nil {
			c.places, c.describedQuery = n.Route.Places, d.Query
		}
	}
	c.need = n
	if n.Rule == route.PreflightRule {
		if err := c.takePreflight(); err != nil {
			return err
		}
		return c.route.Handle(c)
	}
	cost := int64(1)
	if n.Rule != nil {
		cost, c.open = n.Rule.Cost, n.Rule.Anonymous
	}
	// The operator can tighten the rules in the check's query. Envoy sends the client's query, so that one is ignored.
	var args *fasthttp.Args
	if c.route.verify != dialectEnvoy {
		args = c.HTTP.QueryArgs()
		if asked, err := fasthttp.ParseUint(args.Peek("cost")); err == nil && int64(asked) > cost {
			cost = min(int64(asked), policy.MaxCost)
			c.stated = cost // it raises fixed prices too
		}
	}
	refuseAnonymous := args != nil && (string(args.Peek("anonymous")) == "deny" || args.Has("scope"))
	refuseAnonymous = refuseAnonymous || e.mayHidePath(c, &d)
	c.open = c.open && !refuseAnonymous
	if err := e.auth.authenticate(c, cost, func() error { return c.permitDescribed(d.Host, args, refuseAnonymous) }); err != nil {
		return err
	}
	return c.route.Handle(c)
}

// permitDescribed returns why the request that a check describes may not pass. args is the check's query, or nil.
func (c *Call) permitDescribed(host []byte, args *fasthttp.Args, refuseAnonymous bool) error {
	n := &c.need
	if n.Bad != nil {
		return n.Bad
	}
	if err := c.guardRoute(host); err != nil {
		return err
	}
	if refuseAnonymous && c.Principal.Method == credential.MethodAnonymous {
		return web.NoCredential()
	}
	if n.Rule != nil {
		if err := c.permitRule(n.Rule); err != nil {
			return err
		}
	}
	if args != nil && args.Has("scope") {
		for key, scope := range args.All() {
			if string(key) == "scope" && (len(scope) == 0 || !c.has(string(scope))) {
				return problemScope(scope)
			}
		}
	}
	return nil
}

// problemScope is web.MissingScope for a scope from a query. It names the scope only if that is safe in a header.
func problemScope(scope []byte) *web.Problem {
	if s := string(scope); web.ScopeToken(s) {
		return web.MissingScope(s)
	}
	return web.MissingScope("*")
}

// writeErrorCode repeats the code of a check's refusal in a header: nginx's auth_request drops the body.
func (c *Call) writeErrorCode(code string) {
	if c.route != nil && c.route.verify != 0 {
		c.scratch = append(c.scratch[:0], code...)
		c.HTTP.Response.Header.SetCanonical(web.HeaderErrorCode, c.scratch)
	}
}

// handleVerify answers a successful check with 200 and no body. Envoy accepts only 200, and nginx drops the connection after a
// check with a body.
func handleVerify(c *Call) error {
	h := &c.HTTP.Response.Header
	c.HTTP.SetStatusCode(http.StatusOK)
	h.SetContentLength(0) // for HEAD too, which fasthttp would leave without
	h.SetCanonical(web.HeaderCacheControl, web.ValueNoStore)
	c.setIdentity(h)
	return nil
}
