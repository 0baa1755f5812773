package gossip

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"sluice/node/cluster/peer"
)

// memberAddrs holds the addresses at which this node reaches the members. memberlist uses the address that a member
// advertises, which may be right only on that member's machine. /etc/hosts often maps a machine's own name to loopback, or to a
// container's private address. Safe for concurrent use.
type memberAddrs struct {
	mu sync.RWMutex
	by map[string]memberAddr // by node id
}

// forget drops a member's address. The member may return elsewhere and still advertise the same address.
func (a *memberAddrs) forget(id string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.by, id)
}

// memberAddr is a member's advertised and actual host:port.
type memberAddr struct {
	advertised string // by the member itself
	reachable  string // from this node
}

// of returns where to send to a member. A newly advertised address is used as it is until locate has checked it.
func (a *memberAddrs) of(to memberlist.Address) string {
	a.mu.RLock()
	defer a.mu.RUnlock()
	if addr, ok := a.by[to.Name]; ok && addr.advertised == to.Addr {
		return addr.reachable
	}
	return to.Addr
}

func (a *memberAddrs) known(id, advertised string) bool {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.by[id].advertised == advertised
}

func (a *memberAddrs) set(id string, addr memberAddr) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.by == nil {
		a.by = make(map[string]memberAddr)
	}
	a.by[id] = addr
}

// locate finds out where a member that gossip sees is reached. It is cheap if that is known already.
func (g *Gossip) locate(m peer.Addr) {
	g.mu.RLock()
	seen := g.alive[m.ID]
	g.mu.RUnlock()
	if seen == nil || m.Gossip == "" || g.transport.members.known(m.ID, seen.Address()) {
		return
	}
	advertised := seen.Address()
	from, err := netip.ParseAddrPort(advertised)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(g.ctx, peer.StatusTimeout)
	defer cancel()
	ip, err := g.reached(ctx, m, from.Addr().Unmap())
	if err != nil {
		g.log.Debug("address of a member not confirmed", "peer", m.ID, "address", advertised, "error", err)
		return // the next look tries again
	}
	reachable := netip.AddrPortFrom(ip, from.Port()).String()
	g.transport.members.set(m.ID, memberAddr{advertised: advertised, reachable: reachable})
	if reachable != advertised {
		g.log.Info("member is reached elsewhere than it says", "peer", m.ID, "said", advertised, "address", reachable)
	}
}

// reached returns the address at which to reach a member, given its advertised address. A configured IP address is trusted. If the
// member uses one name for gossip and peers, the address of the peer connection counts. Otherwise the name is resolved here.
func (g *Gossip) reached(ctx context.Context, m peer.Addr, advertised netip.Addr) (netip.Addr, error) {
	host, _, err := net.SplitHostPort(m.Gossip)
	if err != nil || net.ParseIP(host) != nil {
		return advertised, err
	}
	if peer, _, err := net.SplitHostPort(m.Peer); err == nil && peer == host && g.cfg.Connected != nil {
		ip, err := g.cfg.Connected(ctx, m.ID)
		if err != nil || ip.Is4() == advertised.Is4() { // the member listens where it says, by IPv4 or by IPv6
			return ip, err
		}
	}
	list, err := g.cfg.Discovery.Expand(ctx, m.Gossip)
	if err != nil {
		return advertised, err
	}
	var ips []netip.Addr
	for _, e := range list {
		if a, err := netip.ParseAddrPort(e.Address); err == nil && a.Addr().Is4() == advertised.Is4() {
			ips = append(ips, a.Addr())
		}
	}
	if len(ips) == 0 || slices.Contains(ips, advertised) {
		return advertised, nil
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
