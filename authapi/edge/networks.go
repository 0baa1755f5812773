package edge

import (
	"net/http"
	"net/netip"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/edge/conn"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web"
)

// This part enforces allowed_networks. Like a block, those of a route come before the credential, and a refusal spends nothing.
// No response shows the list.

func errNetwork(detail string, allowed *route.Networks) *web.Problem {
	if allowed.Finding != "" {
		detail += ": " + allowed.Finding
	}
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
// would admit all its clients. For relayed, see [conn.Acceptor.HidingProxy].
func (e *Edge) checkSender(allowed *route.Networks, a arrival, relayed bool) *web.Problem {
	mistake := e.proxyMistake(a, relayed)
	if mistake != "" {
		return e.errProxy(allowed, a.client.Addr, mistake)
	}
	return checkAddress(allowed, a.client.Addr)
}

// proxyMistake says why the address of a request is a proxy's, and what to do. It returns "" if the address is a client's.
func (e *Edge) proxyMistake(a arrival, relayed bool) (mistake string) {
	switch e.cfg.Acceptor.HidingProxy(a.header, a.client, relayed) {
	case conn.NoProxy:
	case conn.SilentProxy:
		mistake = "is in trusted_proxies, but names no client: make it send the client's address in " + e.cfg.Acceptor.ListHeader().String() +
			", and make each proxy after it keep that header"
	case conn.UntrustedProxy:
		mistake = "sends a forwarding header, but is not a trusted proxy: if it is a proxy in front of Sluice, add it to trusted_proxies; " +
			"if it is the outgoing proxy of an office, make it stop sending the header"
	case conn.OfficeProxy:
		mistake = "looks like the outgoing proxy of an office: make it stop sending " + e.cfg.Acceptor.ListHeader().String() +
			" and similar headers; do not trust it unless it is a proxy in front of Sluice"
	case conn.TCPProxy:
		mistake = "is in trusted_proxies, but names no client in a PROXY header: if it passes TCP on, let it send that protocol, and set " +
			"http.proxy_protocol = true; if it writes " + e.cfg.Acceptor.ListHeader().String() + " itself, write http.proxy_protocol = false"
	}
	return mistake
}

// checkUse is [credential.Entry.CheckUse] for the sender of a request. A key's networks admit no proxy's own address either.
// But backends call with their keys from the networks in which the proxies are, so a sender that shows no sign of a proxy passes.
func (c *Call) checkUse(cred *credential.Entry) *web.Problem {
	if cred.Networks() != nil && !c.edge.cfg.Acceptor.ShowsNoProxy(c.Header, &c.Client) {
		mistake := c.edge.proxyMistake(c.arrival(), c.described.asked != nil)
		if mistake != "" {
			return c.errKeyAtProxy(cred, c.Client.Addr, mistake)
		}
	}
	return cred.CheckUse(c.Client.Addr)
}

// checkStatedUse is checkUse for the client of a check.
func (c *Call) checkStatedUse(q *Check) *web.Problem {
	client := c.edge.cfg.Acceptor.Untranslated(q.Client)
	if q.Credential.Networks() != nil {
		mistake := c.edge.statedMistake(client, q.ClientIsProxy)
		if mistake != "" {
			return c.errKeyAtProxy(q.Credential, client, mistake)
		}
	}
	return q.Credential.CheckUse(client)
}

func (c *Call) errKeyAtProxy(cred *credential.Entry, proxy netip.Addr, mistake string) *web.Problem {
	c.record.entry.Terms.AddFlags(requestlog.Incomplete) // a replay would admit the proxy's address
	return cred.NetworkRefusal("the API key has allowed_networks, and " + proxy.String() + " " + mistake)
}

// statedMistake is proxyMistake for an address that comes without the client's request. isProxy is as [Check.ClientIsProxy].
// A loopback address is on the machine of the service that states it, so trusted_proxies says nothing about it.
func (e *Edge) statedMistake(client netip.Addr, isProxy bool) string {
	switch {
	case isProxy && client.IsValid():
		return "is a proxy: if it stands before the application, make the application trust it, and make it name its client; " +
			"if it is the outgoing proxy of the client's network, make it stop sending forwarding headers"
	case e.cfg.Acceptor.ListsProxy(client) && !client.IsLoopback():
		return "is in trusted_proxies, so it is not a client: use the address of that proxy's client"
	}
	return ""
}

// checkStated is checkAddress for an address that comes without the client's request.
func (e *Edge) checkStated(allowed *route.Networks, client netip.Addr) *web.Problem {
	mistake := e.statedMistake(client, false)
	if mistake != "" {
		return e.errProxy(allowed, client, mistake)
	}
	return checkAddress(allowed, client)
}

func (e *Edge) errProxy(allowed *route.Networks, proxy netip.Addr, mistake string) *web.Problem {
	return errNetwork("the route has allowed_networks, and "+proxy.String()+" "+mistake, allowed).
		CausedBy(web.NewSetting("trusted_proxies", e.cfg.HTTP.TrustedProxies))
}

// CheckNetworks returns the 403 for a check whose route does not admit its client's address, or nil. The credential of such a check
// needs no look-up.
func (c *Call) CheckNetworks(q *Check) *web.Problem {
	if q.Need.Access.Networks == nil {
		return nil
	}
	if q.ClientIsProxy && q.Client.IsValid() {
		return errNetwork("the route has allowed_networks, and "+q.Client.String()+" "+c.edge.statedMistake(q.Client, true), q.Need.Access.Networks)
	}
	return c.edge.checkStated(q.Need.Access.Networks, c.edge.cfg.Acceptor.Untranslated(q.Client))
}

// blocked reports whether an operator has blocked a client's address. An unknown address is not blocked.
func (e *Edge) blocked(addr netip.Addr, now time.Time) bool {
	return e.cfg.State.Blocked(addr, now.UnixMilli()) && !addr.IsUnspecified()
}

// blocked reports whether the check names a blocked client. c is the described call.
func (q *Check) blocked(c *Call) bool {
	return q.Client.IsValid() && c.edge.blocked(c.Client.Addr, c.Now)
}

func errBlocked() *web.Problem {
	return web.NewProblem(http.StatusForbidden, "address_blocked", "requests from this address are blocked")
}

// refuseAddress refuses a client for its address, before its credential is read. It shows the anonymous limit, and spends nothing.
func (c *Call) refuseAddress(p *web.Problem) error {
	c.decide().GatherUnreadable()
	c.decision.Peek()
	return p
}
