package authapi

import (
	"bytes"
	"net"
	"net/netip"
	"unsafe"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
)

// client is where a request comes from.
type client struct {
	peer    netip.Addr // the other end of the connection
	addr    netip.Addr // the client as far as trusted proxies tell
	trusted bool       // peer is a trusted proxy
	hop     []byte     // the entry of the list that names addr; nil for none. It dies with the call
}

// clientOf finds the client: the peer, unless that is a trusted proxy; then the right-most entry of X-Forwarded-For, or of
// Forwarded where that is configured, that is not one, all header lines being one list. Where every entry is a trusted
// proxy the left-most stands, and where an entry that has to be looked at is not an address, the peer.
func (s *gate) clientOf(ctx *fasthttp.RequestCtx) client {
	cl := s.direct(ctx)
	if !s.isTrusted(peerAddr(ctx.RemoteAddr())) {
		return cl
	}
	cl.trusted = true
	if s.cfg.Forwarded {
		s.follow(&cl, ctx.Request.Header.PeekAll("Forwarded"))
	} else {
		s.follow(&cl, ctx.Request.Header.PeekAll("X-Forwarded-For"))
	}
	return cl
}

// direct is the client of a request that nobody else speaks for.
func (s *gate) direct(ctx *fasthttp.RequestCtx) client {
	peer := s.untranslated(peerAddr(ctx.RemoteAddr()))
	return client{peer: peer, addr: peer}
}

// follow goes along the lines of the list from the right, as far as they come from trusted proxies.
func (s *gate) follow(cl *client, lines [][]byte) {
	for i := len(lines) - 1; i >= 0; i-- {
		line := lines[i]
		for end := len(line); end >= 0; {
			var start int
			if s.cfg.Forwarded {
				start = lastElement(line[:end])
			} else {
				start = bytes.LastIndexByte(line[:end], ',') + 1
			}
			entry := web.TrimSpace(line[start:end])
			end = start - 1
			if len(entry) == 0 {
				continue
			}
			addr, ok := s.forwardedAddr(entry)
			if !ok {
				cl.addr, cl.hop = cl.peer, nil
				return
			}
			cl.addr, cl.hop = s.untranslated(addr), entry
			if !s.isTrusted(addr) {
				return
			}
		}
	}
}

// forwardedAddr reads an entry of the list, and counts one that is no address.
func (s *gate) forwardedAddr(entry []byte) (netip.Addr, bool) {
	if !s.cfg.Forwarded {
		addr, ok := parseForwarded(entry)
		if !ok {
			s.malformed.forwardedFor.Add(1)
		}
		return addr, ok
	}
	h, ok := parseHop(entry)
	if node := plainNode(h.node); ok && len(node) > 0 {
		if addr, ok := parseForwarded(node); ok {
			return addr, true
		}
	}
	s.malformed.forwarded.Add(1)
	return netip.Addr{}, false
}

func (s *gate) isTrusted(a netip.Addr) bool {
	for i := range s.cfg.TrustedProxies {
		if s.cfg.TrustedProxies[i].Contains(a) {
			return true
		}
	}
	return false
}

// peerAddr is the address of a connection; the zero address where it has none (a Unix socket), which is trusted by nobody.
func peerAddr(addr net.Addr) netip.Addr {
	if tcp, ok := addr.(*net.TCPAddr); ok {
		if a, ok := netip.AddrFromSlice(tcp.IP); ok {
			return a.Unmap()
		}
	}
	return netip.IPv4Unspecified()
}

// parseForwarded reads one X-Forwarded-For entry: an address, in brackets or with a port as some proxies write it.
// Zones and anything longer than an address are refused before the parser would allocate for them.
func parseForwarded(b []byte) (netip.Addr, bool) {
	const longest = len("[ffff:ffff:ffff:ffff:ffff:ffff:255.255.255.255]:65535")
	if len(b) > longest {
		return netip.Addr{}, false
	}
	host := b
	if b[0] == '[' {
		end := -1
		for i, c := range b {
			if c == ']' {
				end = i
				break
			}
		}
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
	if len(host) == 0 {
		return netip.Addr{}, false
	}
	for _, c := range host {
		if !(c >= '0' && c <= '9' || c >= 'a' && c <= 'f' || c >= 'A' && c <= 'F' || c == '.' || c == ':') {
			return netip.Addr{}, false
		}
	}
	a, err := netip.ParseAddr(unsafe.String(&host[0], len(host))) // keeps nothing of its argument without a zone
	if err != nil {
		return netip.Addr{}, false
	}
	return a.Unmap(), true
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
func (cl *client) Detached() client {
	return client{peer: cl.peer, addr: cl.addr, trusted: cl.trusted}
}
