package conn

import (
	"bytes"
	"hash/maphash"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/internal/header"
	"sluice/authapi/web"
)

// This file finds a proxy that stands before the trusted ones, such as a CDN, and is not trusted itself. Its address is then taken
// for the client, and many different addresses precede it in the lists. A client can forge that, so it only causes warnings.

const (
	// outerClients is how many different clients an address must name within strangerShown to look like a proxy.
	outerClients = 10
	outerSlots   = 256
)

// outerProxies holds the untrusted addresses that name further clients. An address keeps its slot for strangerShown.
type outerProxies struct {
	slots [outerSlots]outerSlot
	log   Warning
}

type outerSlot struct {
	mu      sync.Mutex
	addr    netip.Addr
	since   time.Time // the first request; once all clients are found, the latest
	clients [outerClients]uint32
	found   int
}

var outerSeed = maphash.MakeSeed()

func hashAddr(addr netip.Addr) uint32 {
	return uint32(maphash.Comparable(outerSeed, addr.As16()))
}

func (s *outerSlot) expiredLocked(now time.Time) bool { return now.Sub(s.since).Abs() > strangerShown }

// add notes that proxy has named client, and reports whether it has named enough clients to look like a proxy.
func (s *outerSlot) add(proxy, client netip.Addr, now time.Time) bool {
	// All requests may come through one proxy, and none of them may wait for the others.
	if !s.mu.TryLock() {
		return false
	}
	defer s.mu.Unlock()
	if s.expiredLocked(now) {
		s.addr, s.since, s.found = proxy, now, 0
	}
	if s.addr != proxy {
		return false
	}
	if hash := hashAddr(client); s.found < outerClients && !slices.Contains(s.clients[:s.found], hash) {
		s.clients[s.found] = hash
		s.found++
	}
	if s.found < outerClients {
		return false
	}
	s.since = now
	return true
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
	now := ac.clock()
	if ac.outer.slots[hashAddr(proxy)%outerSlots].add(proxy, client, now) && ac.outer.log.Note(now) {
		ac.log.Warn("an address that is not trusted forwards for many clients, so they all count as that address; if it is your proxy or CDN, trust it",
			"address", proxy.String(), "setting", "trusted_proxies")
	}
}

// OuterProxies returns the untrusted addresses that have forwarded for many clients in the last ten minutes, in order.
func (ac *Acceptor) OuterProxies() (list []netip.Addr) {
	now := ac.clock()
	for i := range ac.outer.slots {
		s := &ac.outer.slots[i]
		s.mu.Lock()
		if s.found == outerClients && !s.expiredLocked(now) {
			list = append(list, s.addr)
		}
		s.mu.Unlock()
	}
	slices.SortFunc(list, netip.Addr.Compare)
	return list
}

// UntrustedProxy returns the address that counts as the client of a request although it is a proxy, or the zero address.
// The result holds only if the real client has sent no forwarding header itself.
func (ac *Acceptor) UntrustedProxy(ctx *fasthttp.RequestCtx, h *header.Request, cl *Client) netip.Addr {
	if ac.isTrusted(cl.Addr) {
		return netip.Addr{}
	}
	// With the PROXY protocol, and in a check over gRPC, the peer is not the sender of the headers.
	accepted := acceptedOf(ctx.Conn())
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
