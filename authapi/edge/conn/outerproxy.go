package conn

import (
	"bytes"
	"hash/maphash"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/traffic/warning"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This file finds a proxy that stands before the trusted ones, such as a CDN, and is not trusted itself. Its address is then taken
// for the client, and many different addresses precede it in the lists. A client can forge that, so it only causes warnings.

const (
	// outerClients is how many different clients an address must name within warning.Lasts to look like a proxy.
	outerClients = 10
	outerSlots   = 256
)

// outerSlot holds an untrusted address that names further clients. The address keeps its slot for warning.Lasts.
type outerSlot struct {
	mu      sync.Mutex
	addr    netip.Addr
	since   time.Time // the first request; once all clients are found, the latest
	clients [outerClients]uint32
	found   int
	name    string // addr as text, once all clients are found

	pausedUntil time.Time // see pause
}

var outerSeed = maphash.MakeSeed()

func hashAddr(addr netip.Addr) uint32 {
	return uint32(maphash.Comparable(outerSeed, addr.As16()))
}

// add notes that proxy has named the client with this hash. Once it has named enough clients, at most outerClients, add returns its
// address as text.
func (s *outerSlot) add(proxy netip.Addr, client uint32, enough int, now time.Time) string {
	// All requests may come through one proxy, and none of them may wait for the others.
	if !s.mu.TryLock() {
		return ""
	}
	defer s.mu.Unlock()
	if now.Sub(s.since).Abs() > warning.Lasts {
		s.addr, s.since, s.found, s.name, s.pausedUntil = proxy, now, 0, "", time.Time{}
	}
	if s.addr != proxy {
		return ""
	}
	if s.found < enough && !slices.Contains(s.clients[:s.found], client) {
		s.clients[s.found] = client
		s.found++
		if s.found == enough {
			s.name = proxy.String()
		}
	}
	if s.name != "" {
		s.since = now
	}
	if now.Before(s.pausedUntil) {
		return ""
	}
	return s.name
}

// noteOuter is called if the list goes on to the left of the client. before is the part of a line that precedes the client's entry.
func (ac *Acceptor) noteOuter(proxy netip.Addr, before []byte) {
	entry := web.TrimSpace(before[ac.lastEntry(before):])
	if !bytes.ContainsAny(entry, ".:") { // such as "unknown"; a parser's error would allocate
		return
	}
	client, ok := ac.parseEntry(entry)
	// The proxy of an office names private addresses. It is not the operator's, and must not be trusted.
	ofOffice := isInternal(client) && !isInternal(proxy)
	if !ok || ofOffice {
		return
	}
	name := ac.outer[hashAddr(proxy)%outerSlots].add(proxy, hashAddr(client), outerClients, ac.cfg.Clock())
	if name != "" {
		ac.cfg.Warnings.Report(warning.OuterProxy, name, func() []any { return []any{"address", name, "setting", "trusted_proxies"} })
	}
}

// UntrustedProxy returns the address that counts as the client of a request although it is a proxy, or the zero address.
// The result holds only if the real client has sent no forwarding header itself.
func (ac *Acceptor) UntrustedProxy(ctx *fasthttp.RequestCtx, h *header.Request, cl *Client) netip.Addr {
	if ac.isTrusted(cl.Addr) {
		return netip.Addr{}
	}
	// With the PROXY protocol, and in a check over gRPC, the peer is not the sender of the headers.
	accepted := carrierOf(ctx.Conn())
	if !cl.Trusted && accepted != nil && accepted.client.Load() == nil && hasForwardingHeader(h) {
		return cl.Addr
	}
	first, _, _ := bytes.Cut(h.Get(ac.ListHeader()), []byte(","))
	first = web.TrimSpace(first)
	if len(first) == 0 {
		return netip.Addr{}
	}
	if origin, ok := ac.parseEntry(first); ok && ac.Untranslated(origin) != cl.Addr {
		return cl.Addr
	}
	return netip.Addr{}
}
