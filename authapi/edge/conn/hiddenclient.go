package conn

import (
	"bytes"
	"net"
	"net/http"
	"net/netip"
	"slices"

	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// Proxy is a kind of proxy whose own address has been taken for that of its client.
type Proxy int

const (
	NoProxy        Proxy = iota // as far as the request shows, the address is a client's
	SilentProxy                 // it is trusted, and names no client
	UntrustedProxy              // it is not trusted, and forwards for others
	OfficeProxy                 // an untrusted peer with a public address, which names only clients with internal addresses
	TCPProxy                    // it is trusted, but passes TCP on without a PROXY header that names the client
)

// HidingProxy returns the kind of proxy that cl.Addr belongs to. relayed means that the peer is Envoy's, and that h has Envoy's additions.
// It allocates nothing.
func (ac *Acceptor) HidingProxy(h *header.Request, cl *Client, relayed bool) Proxy {
	switch {
	case cl.blind:
		return TCPProxy
	case cl.Trusted && (!cl.named || ac.ListsProxy(cl.Addr)):
		return SilentProxy
	case cl.Trusted && (!cl.relays || !isInternal(cl.Addr)): // an office's proxy is the client of the trusted one
		return NoProxy
	case !cl.Trusted && !ac.peerForwards(h, cl, relayed):
		return NoProxy
	}
	some, public := ac.furtherClients(h, cl)
	switch {
	case cl.Trusted && !some:
		return NoProxy
	case some && !public && !isInternal(cl.Addr):
		return OfficeProxy
	}
	return UntrustedProxy
}

// ShowsNoProxy reports whether a request comes from inside a wide entry of TrustedProxies, and has no forwarding header.
func (ac *Acceptor) ShowsNoProxy(h *header.Request, cl *Client) bool {
	return cl.Trusted && !ac.ListsProxy(cl.Addr) && !hasForwardingHeader(h)
}

// ListsProxy reports whether TrustedProxies has addr as a single address. An address inside a wider network may be a client's.
func (ac *Acceptor) ListsProxy(addr netip.Addr) bool {
	return slices.Contains(ac.cfg.HTTP.TrustedProxies, netip.PrefixFrom(addr, addr.BitLen()))
}

// sharedAddresses are used inside carriers, clouds and VPNs (RFC 6598).
var sharedAddresses = netip.MustParsePrefix("100.64.0.0/10")

// isInternal reports whether addr cannot be reached from the internet.
func isInternal(addr netip.Addr) bool {
	return addr.IsPrivate() || !addr.IsGlobalUnicast() || sharedAddresses.Contains(addr)
}

// CheckInside returns nil if a peer may use a listener that asks for no credential: its address is internal, or a trusted proxy's.
// cure is what another peer can do.
func (ac *Acceptor) CheckInside(peer net.Addr, cure string) *web.Problem {
	addr := peerAddr(peer)
	if isInternal(ac.Untranslated(addr)) || ac.isTrusted(addr) {
		return nil
	}
	return web.NewProblem(http.StatusForbidden, "forbidden",
		"without a credential, this listener serves only internal addresses and trusted_proxies, and "+addr.String()+" is neither: "+cure)
}

// furtherClients reports whether cl.Addr has named other clients than itself, and whether one of them has a public address.
func (ac *Acceptor) furtherClients(h *header.Request, cl *Client) (some, public bool) {
	beyond := !cl.Trusted // the entries of trusted proxies come first
	lines := h.Values(ac.ListHeader())
	for i := len(lines) - 1; i >= 0; i-- {
		line := lines[i]
		for end := len(line); end >= 0; {
			start := ac.lastEntry(line[:end])
			entry := web.TrimSpace(line[start:end])
			end = start - 1
			if len(entry) == 0 {
				continue
			}
			addr, ok := ac.parseEntry(entry)
			addr = ac.Untranslated(addr)
			switch {
			case addr == cl.Addr:
				beyond = true
			case beyond && ok && !isInternal(addr):
				return true, true
			case beyond:
				some = true
			}
		}
	}
	return some, false
}

// peerForwards reports whether an untrusted peer has sent a forwarding header.
func (ac *Acceptor) peerForwards(h *header.Request, cl *Client, relayed bool) bool {
	if relayed {
		return h.Has(header.Forwarded) || ac.namesOthers(h, cl)
	}
	return hasForwardingHeader(h)
}

func hasForwardingHeader(h *header.Request) bool {
	return slices.ContainsFunc(h.Lines(), func(line header.Line) bool {
		_, describes := sourceOf(&line)
		return describes || line.Kind == header.XRealIP
	})
}

// namesOthers reports whether X-Forwarded-For has more than the peer's address, which Envoy appends by itself.
func (ac *Acceptor) namesOthers(h *header.Request, cl *Client) bool {
	for _, line := range h.Values(header.XForwardedFor) {
		for entry := range bytes.SplitSeq(line, []byte(",")) {
			entry = web.TrimSpace(entry)
			if len(entry) == 0 {
				continue
			}
			if addr, ok := parseForwarded(entry); !ok || ac.Untranslated(addr) != cl.peer {
				return true
			}
		}
	}
	return false
}
