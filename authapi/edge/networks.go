package edge

import (
	"net/http"
	"net/netip"

	"sluice/authapi/internal/header"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// This file enforces a route's allowed_networks. Like a block, they come before the credential, and a refusal spends nothing.
// No response shows the list.

func errNetwork(detail string, allowed *route.Networks) *web.Problem {
	return web.NewProblem(http.StatusForbidden, "network_not_allowed", detail).CausedBy(allowed.Setting)
}

// checkAddress returns the 403 for a client outside the networks, or nil. allowed must not be nil.
func checkAddress(allowed *route.Networks, client netip.Addr) *web.Problem {
	if !client.IsValid() || client.IsUnspecified() {
		return errNetwork("the route has allowed_networks, and the client's address is not known; a service must send it as ip", allowed)
	}
	if list := allowed.Excluding(client); list != nil {
		return errNetwork("this route is not allowed from "+client.String(), list)
	}
	return nil
}

// checkSender is checkAddress for a request that may have passed a proxy. A proxy is often inside the networks, so its own address
// would admit all its clients. For relayed, see [conn.Acceptor.HidesClient].
func (e *Edge) checkSender(allowed *route.Networks, a arrival, relayed bool) *web.Problem {
	if !e.acceptor.HidesClient(a.header, a.client, relayed) {
		return checkAddress(allowed, a.client.Addr)
	}
	mistake := " sends a forwarding header, but is not a trusted proxy: if it is your proxy, add it to trusted_proxies; otherwise remove the header"
	if a.client.Unnamed() {
		list := header.XForwardedFor
		if e.cfg.HTTP.Forwarded {
			list = header.Forwarded
		}
		mistake = " is in trusted_proxies, but names no client: make it send the client's address in " + list.String()
	}
	return errNetwork("the route has allowed_networks, and "+a.client.Addr.String()+mistake, allowed).
		CausedBy(web.NewSetting("trusted_proxies", e.cfg.HTTP.TrustedProxies))
}

// CheckNetworks returns the 403 for a check whose route does not admit its client's address, or nil. The credential of such a check
// needs no look-up.
func (c *Call) CheckNetworks(q *Check) *web.Problem {
	if q.Need.Access.Networks == nil {
		return nil
	}
	return checkAddress(q.Need.Access.Networks, c.edge.acceptor.Untranslated(q.Client))
}
