package edge

import (
	"net/netip"

	"sluice/authapi/policy/route"
	"sluice/authapi/warning"
)

// This file tells the operators about proxies whose checks leave a client the choice of another site's rules.

// noteSite warns if the site that a check names does not protect the route of its request.
func (c *Call) noteSite(v route.SiteVerdict) {
	kind, named := warning.CheckWithoutSite, v.Exposed
	if v.Unrouted {
		kind, named = warning.SiteWithoutRoute, c.to.need.Route
	}
	if named == nil {
		return
	}
	sender, warnings := c.checkSenderAddress(), c.edge.cfg.Warnings
	warnings.ReportAddress(kind, sender, func() []any {
		// Only the settings' text reaches the status, because an older proxy file passes a client's X-Forwarded-Site on.
		guarded := named.Host()
		if guarded == "" {
			guarded = "the host of the route " + named.Name
		}
		warnings.Describe(kind, sender.String(), " (for "+guarded+")")
		return []any{"address", sender.String(), "route", named.Name, "host", named.Host()}
	})
}

// checkSenderAddress returns the address of the proxy that has sent a check.
func (c *Call) checkSenderAddress() netip.Addr {
	if c.described.asked != nil {
		return c.described.asked.Proxy
	}
	return c.edge.acceptor.Direct(c.HTTP).Addr
}
