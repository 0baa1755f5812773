package edge

import (
	"net/http"
	"net/netip"

	"sluice/authapi/edge/refusal"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This file tells the operators which settings have refused a request. Code that compares a request with a setting names it, with
// [web.Problem.CausedBy]. If it returns no problem, it calls [Call.Blame]. Limits are named by their policies instead.

// Blame names a setting as a cause in the request's record. If the call fails later, its refusal has the setting too.
func (c *Call) Blame(s web.Setting) { c.record.entry.Setting = c.record.entry.Setting.And(s) }

// blameRefusal names the settings behind p, and those that the code which made p cannot know of.
func (c *Call) blameRefusal(p *web.Problem) {
	c.Blame(p.Setting())
	if c.to.kind == kindOnBehalf {
		return // the headers are those of the service, and not of its customer
	}
	// Sluice cannot tell whether a place that it does not read has a key. So it always says where it has looked.
	foundNone := p.Status == http.StatusUnauthorized && c.checkResults.fingerprint == 0
	if r := c.to.need.Route; r != nil && c.to.target != nil && foundNone {
		c.Blame(r.CredentialsSetting())
		if !c.to.need.Cookies() && c.Browser().AccessCookie() != nil {
			c.Blame(r.Setting("cookies", false))
		}
	}
	c.blameOrigins()
}

// blameOrigins names the list of origins if a browser will hide Sluice's response from the page that sent the request.
func (c *Call) blameOrigins() {
	origin, host := c.Header.Get(header.Origin), c.described.Host
	if !c.described.Given {
		host = c.HTTP.Request.Header.Host()
	}
	if c.to.inLayer(LayerDocuments) || !c.edge.cfg.Browsers.Hides(c.to.pages, origin, host) {
		return
	}
	const effect = " (does not list the request's Origin, so its page sees only a CORS error)"
	if r := c.to.need.Route; c.to.pages != nil {
		c.Blame(r.Setting("cors.origins", r.Settings.CORS.Origins) + effect)
		return
	}
	c.Blame(web.NewSetting("cors.origins", c.edge.cfg.HTTP.CORS.Origins) + effect)
}

// statusClosed is what nginx's logs show for a connection that was closed without a response.
const statusClosed = 444

// NoteTooManyConnections remembers that a connection was closed, because its address has too many.
func (e *Edge) NoteTooManyConnections(addr netip.Addr) {
	e.refused.Add(&refusal.Note{
		At: e.cfg.Clock().UnixMilli(), Status: statusClosed, Address: addr, IPv6Prefix: e.Live().IPv6Prefix(),
		Detail:  "the connection or HTTP/2 stream was closed, because the address has too many",
		Setting: web.NewSetting("http.max_connections_per_address", e.cfg.HTTP.MaxConnsPerIP),
	})
}
