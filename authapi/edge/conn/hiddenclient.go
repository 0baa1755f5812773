package conn

import (
	"bytes"
	"slices"

	"sluice/authapi/internal/header"
	"sluice/authapi/web"
)

// HidesClient reports whether cl.Addr is that of a proxy and not of its client. Either a trusted peer names no client, or an untrusted
// one sends a forwarding header. relayed means that the peer is Envoy's, and that h has Envoy's additions. It allocates nothing.
func (ac *Acceptor) HidesClient(h *header.Request, cl *Client, relayed bool) bool {
	switch {
	case cl.Trusted:
		// A private address that names further clients is a balancer before the trusted proxy. A public one is an office's own proxy.
		return cl.Unnamed() || (cl.relays && cl.Addr.IsPrivate())
	case relayed:
		return h.Has(header.Forwarded) || ac.namesOthers(h, cl)
	}
	return hasForwardingHeader(h)
}

// Unnamed reports whether the peer is a trusted proxy that names no client.
func (cl *Client) Unnamed() bool { return cl.Trusted && !cl.named }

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
