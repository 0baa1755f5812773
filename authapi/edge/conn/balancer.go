package conn

import (
	"hash/maphash"
	"net/netip"
	"sync/atomic"
	"time"

	"sluice/authapi/traffic/warning"
	"sluice/authapi/web/header"
)

// This file finds a balancer that is missing in the trusted proxies. Anybody can send a forwarding header, and an operator who trusts
// a stranger lets it choose its address. So the header is not enough. The peer must have an internal address, all its requests must
// name a client, and visitors must not reach the node directly. At an idle node, one sender can still meet all that, so the cure does not
// rely on the peer's address.

const (
	// balancerClients is how many different clients a peer must name. So many direct visitors show that no balancer stands in between.
	balancerClients = 3
	// directPause is how long a peer's request without a client keeps it from counting as a balancer. A balancer that works on TCP
	// adds no header, but passes on those of a stranger.
	directPause = time.Minute
)

// balancers holds the untrusted internal peers that name clients. Times are in Unix nanoseconds.
type balancers struct {
	peers     [outerSlots]outerSlot
	visitors  outerSlot    // its clients are the peers that name none
	suspected atomic.Int64 // when a peer last named a client
	visited   atomic.Int64 // when visitors was last found to have enough
}

func within(at *atomic.Int64, now time.Time, d time.Duration) bool {
	return time.Duration(now.UnixNano()-at.Load()).Abs() <= d
}

// WatchPeer looks at a request from a peer that is not trusted. Do not call it for health checks, which a balancer sends by itself.
func (ac *Acceptor) WatchPeer(h *header.Request, cl *Client, now time.Time) {
	b, client := &ac.balancers, ac.namedClient(h)
	switch {
	case client != nil && isInternal(cl.peer) && !cl.blind:
		b.suspected.Store(now.UnixNano())
		name := b.peers[hashAddr(cl.peer)%outerSlots].add(cl.peer, uint32(maphash.Bytes(outerSeed, client)), balancerClients, now)
		if name != "" && !within(&b.visited, now, warning.Lasts) {
			ac.cfg.Warnings.Report(warning.UntrustedBalancer, name, func() []any { return []any{"address", name, "setting", "trusted_proxies"} })
		}
	case client == nil && within(&b.suspected, now, warning.Lasts): // without a suspect, a direct request costs only this test
		name := b.peers[hashAddr(cl.peer)%outerSlots].pause(cl.peer, now.Add(directPause))
		if name != "" {
			ac.cfg.Warnings.End(warning.UntrustedBalancer, name)
		}
		if within(&b.visited, now, time.Second) {
			return
		}
		enough := b.visitors.add(netip.IPv4Unspecified(), hashAddr(siteOf(cl.peer)), balancerClients, now) != ""
		if enough {
			b.visited.Store(now.UnixNano())
			ac.cfg.Warnings.EndAll(warning.UntrustedBalancer)
		}
	}
}

// siteOf returns one address for all public IPv6 addresses of a site. Otherwise one stranger could pose as several visitors, and hide
// the warning.
func siteOf(peer netip.Addr) netip.Addr {
	const siteBits = 48
	if peer.Is4() || isInternal(peer) {
		return peer
	}
	return netip.PrefixFrom(peer, siteBits).Masked().Addr()
}

// namedClient returns the entry that the peer itself has added to a forwarding header, or nil.
func (ac *Acceptor) namedClient(h *header.Request) []byte {
	for _, kind := range [...]header.Kind{header.XForwardedFor, header.Forwarded, header.XRealIP} {
		if lines := h.Values(kind); len(lines) > 0 {
			last := lines[len(lines)-1]
			return last[ac.lastEntry(last):]
		}
	}
	return nil
}

// pause keeps add from naming proxy until the given time. It returns the name that the slot has for proxy, or "".
func (s *outerSlot) pause(proxy netip.Addr, until time.Time) string {
	if !s.mu.TryLock() { // see add
		return ""
	}
	defer s.mu.Unlock()
	if s.addr != proxy {
		return ""
	}
	s.pausedUntil = until
	return s.name
}
