package edge

import (
	"cmp"
	"net/http"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web"
)

// VerifyRoutes returns the routes of the forward-auth check.
func VerifyRoutes() []Endpoint {
	return []Endpoint{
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
	d, query := &c.described.forwardedRequest, &c.described.options
	if c.to.route.verify != dialectEnvoy { // Envoy sends the client's query
		*query = readOptions(c.HTTP.QueryArgs())
	}
	var n route.Requirement // without a description, the check is of the credential and the query alone
	n.Bad = cmp.Or(c.refuseMisspelt(query), c.refuseForgedIdentity())
	if n.Bad == nil && !c.hasPath() {
		n.Bad = e.refusePathless(c, query)
		query.needsCredential = true
	}
	if n.Bad == nil && d.Given {
		n = d.Need(c.Settings, c.Settings.Sites(), c.Header, e.cfg.HTTP.RoutesDefaultAllow, e.cfg.HTTP.NoPreflights)
	}
	c.to.enterDescribed(n)
}

func (e *Edge) decideCheck(c *Call) error {
	query, n := &c.described.options, &c.to.need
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
	cost := c.raiseCost(query.cost)
	c.recordCheck(query)
	c.to.open = c.to.open && !query.needsCredential
	if err := e.auth.authenticate(c, cost, func() error { return c.permitDescribed(query) }); err != nil {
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
func (c *Call) recordCheck(query *checkOptions) {
	kept := &c.record.entry.Terms
	kept.Pack(&requestlog.Terms{Via: requestlog.ViaForwardAuth, Method: c.described.method, Cost: query.cost})
	if c.described.Given {
		kept.AddFlags(requestlog.Described)
	}
	if bad := c.to.need.Bad; bad != nil {
		uncovered := c.described.Given && bad.Setting() != "" // see errNoRoute
		if !uncovered {
			kept.AddFlags(requestlog.Incomplete) // the proxy's headers are at fault
		}
	}
	if query.scoped == nil {
		return
	}
	for key, scope := range query.scoped.All() {
		if string(key) == "scope" {
			kept.AddScope(scope)
		}
	}
}

// permitDescribed returns why the request that a check describes may not pass.
func (c *Call) permitDescribed(query *checkOptions) error {
	n := &c.to.need
	if n.Bad != nil {
		return n.Bad
	}
	if err := c.guardRoute(c.described.Host); err != nil {
		return err
	}
	if query.needsCredential && c.Principal.Method == credential.MethodAnonymous {
		return web.NoCredential()
	}
	rule := n.Rule
	if rule == nil && query.scoped == nil { // a query's scope stands in only for a missing rule, because it must never open a route
		rule = route.OpenRule
	}
	if rule != nil {
		if err := c.caller().permitRule(rule); err != nil {
			return err
		}
	}
	return query.permit(c.caller())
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
