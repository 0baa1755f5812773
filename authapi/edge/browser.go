package edge

import (
	"bytes"
	"errors"
	"net/http"
	"regexp"

	"sluice/authapi/edge/browser"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/traffic/warning"
	"sluice/authapi/web"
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
// with CORS settings. browser.go is about all others.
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

// This part is about the CORS preflights that Sluice does not handle itself. Anybody can send one, and a handler that ignores the
// method treats it like a GET.

// IsUncheckedPreflight reports whether an admitted request is a preflight that no credential has got past its route's rules.
func (c *Call) IsUncheckedPreflight() bool {
	n := &c.to.need
	return n.Preflight && (n.Waived || c.Credential == nil)
}

// plainOrigin matches an origin that the status may show. Any client can choose one, so it must not be able to form a sentence.
var plainOrigin = regexp.MustCompile(`^[a-z]{1,20}://[A-Za-z0-9.:_\[\]-]{1,100}$`)

// noteRefusedPreflight tells the operators if a request that has failed with err is a preflight that its route does not forward.
// The page's developer sees only a CORS error.
func (c *Call) noteRefusedPreflight(err error) {
	r := c.to.need.Route
	if !c.to.need.Preflight || r == nil || !isRefusal(err) {
		return
	}
	cause := r.PreflightsOff(c.edge.cfg.HTTP.NoPreflights)
	if cause == "" {
		return
	}
	c.Blame(cause)
	// `sluice probe` sends a preflight in order to see it refused.
	if bytes.Contains(c.described.queryOr(&c.HTTP.Request), []byte(requestlog.ProbeParameter+"=")) {
		return
	}
	c.edge.cfg.Warnings.Report(warning.RefusedPreflight, r.Name, func() []any {
		const maxOrigin = 300 // bytes
		origin := c.Header.Get(header.Origin)
		if plainOrigin.Match(origin) {
			c.edge.cfg.Warnings.Describe(warning.RefusedPreflight, r.Name, " from "+string(origin))
		}
		return []any{"route", r.Name, "origin", string(origin[:min(len(origin), maxOrigin)]), c.LogIDs()}
	})
}

// isRefusal reports whether err comes from a rule or a limit, and not from a node that cannot decide.
func isRefusal(err error) bool {
	if p, ok := errors.AsType[*web.Problem](err); ok {
		return p.Status < http.StatusInternalServerError
	}
	return errors.Is(err, policy.ErrRefused)
}
