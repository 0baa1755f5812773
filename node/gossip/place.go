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

// gossipPlaces knows at which addresses members are reached from here. memberlist goes by what a member says of itself, and that may be
// right on the member's own machine alone: /etc/hosts often leads a machine's own name to loopback, in containers to a private address.
// Safe for concurrent use.
type gossipPlaces struct {
	mu sync.RWMutex
	by map[string]gossipPlace // by node id
}

// forget has a member looked for anew when it is seen again: it may have moved, and yet say the same of itself.
func (p *gossipPlaces) forget(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.by, id)
}

// gossipPlace is two host:port of a member.
type gossipPlace struct {
	said string // by itself
	at   string // where it is reached
}

// of is where to send what is for a member. A member that says another address than before is believed until that is looked into.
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

// reached is the address of a member, which says that it has said. An address that its operator has written is right. Behind a name it is
// the one that the other connections to the member lead to, if it has the same name there, or else what the name leads to from here.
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

// tries notes where a member is looked for that gossip does not see.
func (g *Gossip) tries(id, address string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.tried[id] = address
}

// misses notes since when a member is looked for that gossip has never seen.
func (g *Gossip) misses(id string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, ok := g.lost[id]; !ok && g.alive[id] == nil {
		g.lost[id] = time.Now()
	}
}

// LookedForAt is the address of a member that gossip does not see, "" if it sees the member or has not looked yet.
func (g *Gossip) LookedForAt(id string) string {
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
