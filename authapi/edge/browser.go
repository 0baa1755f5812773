package edge

import (
	"net/http"

	"sluice/authapi/edge/browser"
	"sluice/authapi/policy/route"
	"sluice/authapi/web/header"
)

// Browser returns c as it concerns cookies and CSRF.
func (c *Call) Browser() browser.Request {
	return browser.Request{
		Rules: c.edge.cfg.Browsers, HTTP: c.HTTP, Header: c.Header, Now: c.Now,
		FromConsole: c.to.kind == KindConsole, ByCookie: c.sent.byCookie(),
	}
}

// respondsToPreflight reports whether the request is a CORS preflight that Sluice handles: one for its own endpoint, or for a gateway route
// with CORS settings. preflight.go is about all others.
func (e *Edge) respondsToPreflight(a arrival, end *endpoint, gateway *route.CompiledRoute) bool {
	switch {
	case !a.http.IsOptions() || !a.header.Preflight():
		return false
	case gateway != nil:
		return gateway.CORS != nil
	case end == nil || end.Any != nil:
		return false
	}
	return e.cfg.Browsers.CORS(nil) != nil || publicDocument(end)
}

// publicDocument reports whether every web page may read an endpoint. end may be nil.
func publicDocument(end *endpoint) bool {
	if end == nil {
		return false
	}
	r := end.Pick([]byte(http.MethodGet))
	return r != nil && r.Layer == LayerDocuments && !servesConsole(r)
}

// takePreflight spends from the address's limit for preflights, and from nothing that the request itself will need.
func (c *Call) takePreflight() error {
	c.decide().GatherPreflight()
	return c.take()
}

// respondToPreflight responds without a credential, because browsers send none. An origin that is not listed may read only public documents.
func (e *Edge) respondToPreflight(c *Call) error {
	if err := c.takePreflight(); err != nil {
		return err
	}
	c.HTTP.SetStatusCode(http.StatusNoContent)
	if publicDocument(c.to.end) {
		h := &c.HTTP.Response.Header
		h.Set("Access-Control-Allow-Origin", "*")
		h.Set("Access-Control-Allow-Headers", "*, Authorization") // the wildcard does not cover Authorization
	} else {
		c.blameOrigins()
	}
	if cors := e.cfg.Browsers.CORS(c.to.pages); cors != nil {
		cors.WritePreflight(&c.HTTP.Response.Header, c.Header.Get(header.Origin), c.Header.Values(header.AccessControlRequestHeaders))
	}
	return nil
}

// writeForBrowsers sets the security and CORS headers. An upstream's response gets only the CORS headers of its route.
func (e *Edge) writeForBrowsers(c *Call) {
	own := !c.response.proxied()
	if own {
		e.cfg.Browsers.WriteSecurity(&c.HTTP.Response.Header, c.response.source == sourceConsole)
	}
	hasRules := own || c.to.pages != nil
	if hasRules && !c.to.inLayer(LayerDocuments) { // public documents are for every page
		e.cfg.Browsers.WriteCORS(&c.HTTP.Response.Header, c.to.pages, c.Header.Get(header.Origin))
	}
}

// sentCookie returns the access token in the request's cookie. It returns nil if there is none or the route accepts no cookie:
// signing in must work even if the browser sends an old one.
func (c *Call) sentCookie() []byte {
	if c.to.route == nil || c.to.route.Auth == AuthNone || (c.to.route.Auth == AuthRule && !c.to.need.Cookies()) {
		return nil
	}
	return c.Browser().AccessCookie()
}

// guardRoute refuses a request if a page of another site may have made the browser add the credential.
func (c *Call) guardRoute(host []byte) error {
	switch {
	case c.Credential == nil: // the route has ignored the cookie of an ended session
	case c.sent.byCookie():
		return c.Browser().GuardRoute(&c.to.need, c.Principal.SessionID, host)
	case c.sent.origin == fromBasic:
		return c.Browser().GuardBasic(c.to.need.Route, host)
	}
	return nil
}
