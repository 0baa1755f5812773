package gossip

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"sluice/node/peer"
)

// gossipPlaces holds the addresses at which this node reaches the members. memberlist uses the address that a member
// advertises, which may be right only on that member's machine. /etc/hosts often maps a machine's own name to loopback, or to a
// container's private address. Safe for concurrent use.
type gossipPlaces struct {
	mu sync.RWMutex
	by map[string]gossipPlace // by node id
}

// forget drops a member's address. The member may return elsewhere and still advertise the same address.
func (p *gossipPlaces) forget(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.by, id)
}

// gossipPlace is a member's advertised and actual host:port.
type gossipPlace struct {
	said string // by itself
	at   string // where it is reached
}

// of returns where to send to a member. A newly advertised address is used as it is until locate has checked it.
func (p *gossipPlaces) of(to memberlist.Address) string {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if place, ok := p.by[to.Name]; ok && place.said == to.Addr {
		return place.at
	}
	return to.Addr
}

func (p *gossipPlaces) known(id, said string) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.by[id].said == said
}

func (p *gossipPlaces) set(id string, place gossipPlace) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.by == nil {
		p.by = make(map[string]gossipPlace)
	}
	p.by[id] = place
}

// locate finds out where a member that gossip sees is reached. It is cheap if that is known already.
func (g *Gossip) locate(m peer.Addr) {
	g.mu.RLock()
	seen := g.alive[m.ID]
	g.mu.RUnlock()
	if seen == nil || m.Gossip == "" || g.transport.members.known(m.ID, seen.Address()) {
		return
	}
	said := seen.Address()
	from, err := netip.ParseAddrPort(said)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(g.ctx, peer.StatusTimeout)
	defer cancel()
	ip, err := g.reached(ctx, m, from.Addr().Unmap())
	if err != nil {
		g.log.Debug("address of a member not confirmed", "peer", m.ID, "address", said, "error", err)
		return // the next look tries again
	}
	at := netip.AddrPortFrom(ip, from.Port()).String()
	g.transport.members.set(m.ID, gossipPlace{said: said, at: at})
	if at != said {
		g.log.Info("member is reached elsewhere than it says", "peer", m.ID, "said", said, "address", at)
	}
}

// reached returns the address at which to reach a member that advertises said. A configured IP address is trusted. If the
// member uses one name for gossip and peers, the address of the peer connection counts. Otherwise the name is resolved here.
func (g *Gossip) reached(ctx context.Context, m peer.Addr, said netip.Addr) (netip.Addr, error) {
	host, _, err := net.SplitHostPort(m.Gossip)
	if err != nil || net.ParseIP(host) != nil {
		return said, err
	}
	if peer, _, err := net.SplitHostPort(m.Peer); err == nil && peer == host && g.connected != nil {
		ip, err := g.connected(ctx, m.ID)
		if err != nil || ip.Is4() == said.Is4() { // the member listens where it says, by IPv4 or by IPv6
			return ip, err
		}
	}
	list, err := g.discovery.Expand(ctx, m.Gossip)
	if err != nil {
		return said, err
	}
	var ips []netip.Addr
	for _, e := range list {
		if a, err := netip.ParseAddrPort(e.Address); err == nil && a.Addr().Is4() == said.Is4() {
			ips = append(ips, a.Addr())
		}
	}
	if len(ips) == 0 || slices.Contains(ips, said) {
		return said, nil
	}
	return ips[0], nil
}

// tries records the address at which gossip searches for a lost member.
func (g *Gossip) tries(id, address string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.tried[id] = address
}

// misses records when gossip first searched for a member that it has never seen.
func (g *Gossip) misses(id string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, ok := g.lost[id]; !ok && g.alive[id] == nil {
		g.lost[id] = time.Now()
	}
}

// LastTriedAddress returns the address at which gossip last searched for a lost member. It returns "" if the member is seen or no
// search was made yet.
func (g *Gossip) LastTriedAddress(id string) string {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if g.alive[id] != nil {
		return ""
	}
	return g.tried[id]
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t *gossipTransport) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, t.members.of(to))
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *gossipTransport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(t.members.of(to), timeout)
}
