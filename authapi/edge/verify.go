package edge

import (
	"net/http"

	"github.com/valyala/fasthttp"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/requestlog"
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

// verify runs a forward-auth check.
func (e *Edge) verify(c *Call) error {
	e.readCheck(c)
	return e.decideCheck(c)
}

// readCheck finds what the request that a check describes has to meet.
func (e *Edge) readCheck(c *Call) {
	c.described.read(c.to.route.verify, &c.HTTP.Request, c.Header, c.Client.Trusted)
	d := &c.described.forwardedRequest
	var n route.Requirement // without a description, the check is of the credential and the query alone
	var site route.SiteVerdict
	switch {
	case e.lacksPath(c, d):
		n.Bad = e.refusePathless(c)
	case d.Given:
		n, site = d.Need(c.Settings, c.Header, e.cfg.HTTP.RoutesDefaultAllow, e.cfg.HTTP.NoPreflights)
	}
	c.to.enterDescribed(n)
	c.noteSite(site)
}

func (e *Edge) decideCheck(c *Call) error {
	d, n := &c.described.forwardedRequest, &c.to.need
	if allowed := n.Access.Networks; allowed != nil {
		if outside := e.checkSender(allowed, c.arrival(), c.described.asked != nil); outside != nil {
			return c.refuseAddress(outside)
		}
	}
	// Browsers send a preflight without a credential, and the application responds to it. So not even the check's query can require one.
	if n.Rule == route.PreflightRule {
		if err := c.takePreflight(); err != nil {
			return err
		}
		return c.to.route.Handle(c)
	}
	var query checkOptions
	if c.to.route.verify != dialectEnvoy { // Envoy sends the client's query
		query.args = c.HTTP.QueryArgs()
	}
	asked := query.cost()
	cost := c.raiseCost(asked)
	c.recordCheck(query, asked)
	refuseAnonymous := query.refusesAnonymous() || e.mayHidePath(c, d)
	c.to.open = c.to.open && !refuseAnonymous
	if err := e.auth.authenticate(c, cost, func() error { return c.permitDescribed(query, refuseAnonymous) }); err != nil {
		c.noteRefusedPreflight(err)
		return err
	}
	if err := c.checkClient(); err != nil {
		return err
	}
	return c.to.route.Handle(c)
}

// raiseCost returns the cost of a check whose query asks for this one.
func (c *Call) raiseCost(asked int64) int64 {
	if cost := c.to.cost(); asked <= cost {
		return cost
	}
	c.statedCost.units = min(asked, policy.MaxCost) // it raises fixed prices too
	return c.statedCost.units
}

// recordCheck keeps the terms of a check for [Edge.Replay].
func (c *Call) recordCheck(query checkOptions, asked int64) {
	kept := &c.record.entry.Terms
	kept.Pack(&requestlog.Terms{Via: requestlog.ViaForwardAuth, Method: c.described.method, Cost: asked})
	if c.described.Given {
		kept.AddFlags(requestlog.Described)
	}
	if bad := c.to.need.Bad; bad != nil {
		uncovered := c.described.Given && bad.Setting() != "" // see errNoRoute
		if !uncovered {
			kept.AddFlags(requestlog.Incomplete) // the proxy's headers are at fault
		}
	}
	if query.args == nil {
		return
	}
	for key, scope := range query.args.All() {
		if string(key) == "scope" {
			kept.AddScope(scope)
		}
	}
}

// checkOptions is the query of a check, in which an operator can tighten the rules. The zero value tightens nothing.
type checkOptions struct{ args *fasthttp.Args }

// cost returns the cost that the query states, or 0.
func (q checkOptions) cost() int64 {
	if q.args == nil {
		return 0
	}
	asked, err := fasthttp.ParseUint(q.args.Peek("cost"))
	if err != nil {
		return 0
	}
	return int64(asked)
}

// refusesAnonymous reports whether the query requires a credential.
func (q checkOptions) refusesAnonymous() bool {
	return q.args != nil && (string(q.args.Peek("anonymous")) == "deny" || q.args.Has("scope"))
}

// permit returns a problem if the caller lacks a scope that the query names.
func (q checkOptions) permit(who caller) error {
	if q.args == nil || !q.args.Has("scope") {
		return nil
	}
	for key, scope := range q.args.All() {
		if string(key) == "scope" && (len(scope) == 0 || !who.has(string(scope))) {
			return who.explainMissing(string(scope), problemScope(scope))
		}
	}
	return nil
}

// permitDescribed returns why the request that a check describes may not pass.
func (c *Call) permitDescribed(query checkOptions, refuseAnonymous bool) error {
	n := &c.to.need
	if n.Bad != nil {
		return n.Bad
	}
	if err := c.guardRoute(c.described.Host); err != nil {
		return err
	}
	if refuseAnonymous && c.Principal.Method == credential.MethodAnonymous {
		return web.NoCredential()
	}
	if n.Rule != nil {
		if err := c.caller().permitRule(n.Rule); err != nil {
			return err
		}
	}
	return query.permit(c.caller())
}

// problemScope is web.MissingScope for a scope from a query. It names the scope only if that is safe in a header.
func problemScope(scope []byte) *web.Problem {
	if s := string(scope); web.ScopeToken(s) {
		return web.MissingScope(s)
	}
	return web.MissingScope("*")
}

// handleVerify responds to a successful check with 200 and no body. Envoy accepts only 200, and nginx drops the connection after a
// check with a body.
func handleVerify(c *Call) error {
	h := &c.HTTP.Response.Header
	c.HTTP.SetStatusCode(http.StatusOK)
	h.SetContentLength(0) // for HEAD too, which fasthttp would leave without
	h.SetCanonical(web.HeaderCacheControl, web.ValueNoStore)
	c.setIdentity(h)
	if c.to.need.Access.OwnsAuthorization { // even without a token, so that the proxy replaces the client's value
		c.setAuthorization(h)
	} else if c.leavesAuthorization() {
		c.returnAuthorization(h)
	}
	return nil
}
