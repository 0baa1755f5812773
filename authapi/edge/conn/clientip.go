package conn

import (
	"bytes"
	"net"
	"net/netip"
	"slices"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// Client is where a request comes from.
type Client struct {
	peer    netip.Addr // the other end of the connection
	Addr    netip.Addr // the client as far as trusted proxies tell
	Trusted bool       // peer is a trusted proxy
	blind   bool       // peer is in the list of trusted proxies, but passes TCP on, so the client has written all headers
	named   bool       // a trusted proxy has named Addr
	relays  bool       // Addr is not trusted, and has named a further client
	hop     []byte     // the list entry that names Addr, or nil; valid only during the request
}

// Client returns the client of a request. That is the peer, unless the peer is a trusted proxy. Then it is the right-most
// untrusted entry of X-Forwarded-For, or of Forwarded if that is configured. All lines of the header form one list. If every
// entry is trusted, the left-most is the client. If an entry on the way is not an address, the peer is the client.
func (ac *Acceptor) Client(ctx *fasthttp.RequestCtx, h *header.Request) Client {
	cl := ac.Direct(ctx)
	if !ac.isTrusted(remoteOf(ctx)) {
		return cl
	}
	if ac.cfg.HTTP.PassesTCP && lacksProxyHeader(ctx) {
		cl.blind = true
		return cl
	}
	cl.Trusted = true
	read, other := header.XForwardedFor, header.Forwarded
	if ac.cfg.HTTP.Forwarded {
		read, other = other, read
	}
	if lines := h.Values(read); len(lines) > 0 {
		ac.follow(&cl, lines)
	} else {
		ac.noteWrongHeader(h, cl.peer, other, header.XRealIP)
	}
	return cl
}

// Direct returns the peer as the client, ignoring forwarding headers.
func (ac *Acceptor) Direct(ctx *fasthttp.RequestCtx) Client {
	peer := ac.Untranslated(remoteOf(ctx))
	return Client{peer: peer, Addr: peer}
}

// follow goes along the lines of the list from the right, as far as they come from trusted proxies.
func (ac *Acceptor) follow(cl *Client, lines [][]byte) {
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
			if !ok {
				ac.countMalformed()
				cl.Addr, cl.hop, cl.named = cl.peer, nil, false
				return
			}
			cl.Addr, cl.hop, cl.named = ac.Untranslated(addr), entry, true
			if !ac.isTrusted(addr) {
				cl.relays = i > 0 || start > 0
				switch {
				case addr.IsLoopback():
					ac.noteLoopback(cl, cl.relays)
				case start > 0:
					ac.noteOuter(cl.Addr, line[:end])
				case i > 0:
					ac.noteOuter(cl.Addr, lines[i-1])
				}
				return
			}
		}
	}
}

// ListHeader returns the header in which trusted proxies name their clients.
func (ac *Acceptor) ListHeader() header.Kind {
	if ac.cfg.HTTP.Forwarded {
		return header.Forwarded
	}
	return header.XForwardedFor
}

// lastEntry returns where the last entry of a list begins.
func (ac *Acceptor) lastEntry(list []byte) int {
	if ac.cfg.HTTP.Forwarded {
		return lastElement(list)
	}
	return bytes.LastIndexByte(list, ',') + 1
}

// parseEntry reads the address in an entry of the list, which must not be empty.
func (ac *Acceptor) parseEntry(entry []byte) (netip.Addr, bool) {
	if !ac.cfg.HTTP.Forwarded {
		return parseForwarded(entry)
	}
	h, ok := parseHop(entry)
	if node := plainNode(h.node); ok && len(node) > 0 {
		return parseForwarded(node)
	}
	return netip.Addr{}, false
}

// countMalformed counts an entry that is not an address.
func (ac *Acceptor) countMalformed() {
	if ac.cfg.HTTP.Forwarded {
		ac.malformed.forwarded.Add(1)
	} else {
		ac.malformed.forwardedFor.Add(1)
	}
}

// TrustedProxies returns a copy of the networks that may name a request's client.
func (ac *Acceptor) TrustedProxies() []netip.Prefix { return slices.Clone(ac.cfg.HTTP.TrustedProxies) }

func (ac *Acceptor) isTrusted(a netip.Addr) bool {
	for i := range ac.cfg.HTTP.TrustedProxies {
		if ac.cfg.HTTP.TrustedProxies[i].Contains(a) {
			return true
		}
	}
	return false
}

// remoteOf returns the IP address of ctx.RemoteAddr. The connection's copy saves following five pointers.
func remoteOf(ctx *fasthttp.RequestCtx) netip.Addr {
	if c := carrierOf(ctx.Conn()); c != nil && c.client.Load() == nil {
		return c.peer
	}
	return peerAddr(ctx.RemoteAddr())
}

// lacksProxyHeader reports whether a request has come on a connection for which no PROXY header names a source. A check over gRPC
// has no such connection.
func lacksProxyHeader(ctx *fasthttp.RequestCtx) bool {
	c := carrierOf(ctx.Conn())
	return c != nil && c.client.Load() == nil
}

// peerAddr returns the IP address of a peer, or 0.0.0.0 if it has none, as on a Unix socket.
func peerAddr(addr net.Addr) netip.Addr {
	if tcp, ok := addr.(*net.TCPAddr); ok {
		if a, ok := netip.AddrFromSlice(tcp.IP); ok {
			return a.Unmap()
		}
	}
	return netip.IPv4Unspecified()
}

// parseForwarded reads one X-Forwarded-For entry: an address, in brackets or with a port as some proxies write it.
// It refuses an address with a zone.
func parseForwarded(b []byte) (netip.Addr, bool) {
	const longest = len("[ffff:ffff:ffff:ffff:ffff:ffff:255.255.255.255]:65535")
	if len(b) > longest {
		return netip.Addr{}, false
	}
	host := b
	if b[0] == '[' {
		end := bytes.IndexByte(b, ']')
		if end < 0 || !isPort(b[end+1:]) {
			return netip.Addr{}, false
		}
		host = b[1:end]
	} else if colon, n := lastColon(b); n == 1 {
		if !isPort(b[colon:]) {
			return netip.Addr{}, false
		}
		host = b[:colon]
	}
	a, ok := web.ParseAddr(host)
	return a.Unmap(), ok
}

// lastColon finds the last colon and counts them all.
func lastColon(b []byte) (at, count int) {
	at = -1
	for i, c := range b {
		if c == ':' {
			at = i
			count++
		}
	}
	return at, count
}

// isPort accepts "" and ":" with one to five digits.
func isPort(b []byte) bool {
	if len(b) == 0 {
		return true
	}
	if b[0] != ':' || len(b) < 2 || len(b) > 6 {
		return false
	}
	for _, c := range b[1:] {
		if c < '0' || c > '9' {
			return false
		}
	}
	return true
}

// Detached returns a copy that holds no bytes of the request, and so may outlive it.
func (cl *Client) Detached() Client {
	return Client{peer: cl.peer, Addr: cl.Addr, Trusted: cl.Trusted, blind: cl.blind, named: cl.named, relays: cl.relays}
}
