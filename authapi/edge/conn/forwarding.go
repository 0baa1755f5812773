package conn

import (
	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// SetForwarded sets X-Forwarded-For, -Proto and -Host for an upstream. Incoming values are kept only from a trusted proxy.
// list is an empty buffer.
func (ac *Acceptor) SetForwarded(h web.HeaderSetter, ctx *fasthttp.RequestCtx, in *header.Request, cl *Client, list []byte) {
	proto := ac.ForwardedScheme(ctx, in, cl)
	if proto == nil {
		proto = schemeHTTP
	}
	switch {
	case cl.Trusted && ac.cfg.HTTP.Forwarded:
		// Proxies that write Forwarded may leave a client's own X-Forwarded-* alone.
		if cl.Addr != cl.peer {
			list = append(cl.Addr.AppendTo(list), ", "...)
		}
	case cl.Trusted:
		for _, line := range in.Values(header.XForwardedFor) {
			if len(line) > 0 {
				list = append(append(list, line...), ", "...)
			}
		}
	}
	list = cl.peer.AppendTo(list)
	h.SetCanonical(headerForwardedFor, list)
	h.SetCanonical(headerForwardedProto, proto)
	h.SetCanonical(headerForwardedHost, ac.ForwardedHost(ctx, in, cl))
}

// ForwardedScheme returns the scheme that a trusted proxy names, otherwise https for a connection with TLS, otherwise nil.
func (ac *Acceptor) ForwardedScheme(ctx *fasthttp.RequestCtx, in *header.Request, cl *Client) (scheme []byte) {
	switch {
	case cl.Trusted && ac.cfg.HTTP.Forwarded:
		hop, _ := parseHop(cl.hop)
		scheme = clientScheme(hop.proto)
	case cl.Trusted:
		scheme = clientScheme(in.Values(header.XForwardedProto)...)
	}
	if scheme == nil && ctx.IsTLS() {
		return schemeHTTPS
	}
	return scheme
}

// ForwardedHost returns the host that the client asked for: the one that a trusted proxy names, otherwise Host.
func (ac *Acceptor) ForwardedHost(ctx *fasthttp.RequestCtx, in *header.Request, cl *Client) []byte {
	switch {
	case cl.Trusted && ac.cfg.HTTP.Forwarded:
		if hop, _ := parseHop(cl.hop); len(hop.host) > 0 {
			return hop.host
		}
	case cl.Trusted:
		if lines := in.Values(header.XForwardedHost); len(lines) == 1 {
			return lines[0]
		}
	}
	return ctx.Request.Header.Host()
}

var schemeHTTP, schemeHTTPS = []byte("http"), []byte("https")

// clientScheme returns the client's scheme, which is the first entry of the list. It returns nil unless that is an HTTP or
// WebSocket scheme.
func clientScheme(lines ...[]byte) []byte {
	for _, line := range lines {
		for len(line) > 0 {
			var entry []byte
			entry, line = web.NextEntry(line)
			switch {
			case len(entry) == 0: // which means nothing in a list (RFC 9110, section 5.6.1)
			case web.EqualFold(entry, "https"), web.EqualFold(entry, "wss"):
				return schemeHTTPS
			case web.EqualFold(entry, "http"), web.EqualFold(entry, "ws"):
				return schemeHTTP
			default:
				return nil
			}
		}
	}
	return nil
}

var (
	headerForwardedFor   = []byte("X-Forwarded-For")
	headerForwardedProto = []byte("X-Forwarded-Proto")
	headerForwardedHost  = []byte("X-Forwarded-Host")
)
