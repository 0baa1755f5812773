package gossip

import (
	"cmp"
	"sync"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/peer"
)

// rejoinInterval is how often gossip tries to reach each lost member. It stays short, because a node outside the roster
// answers 503 until the leader's gossip sees it again.
const rejoinInterval = 500 * time.Millisecond

// rejoin contacts the members that gossip does not see. memberlist forgets the dead, so the two sides of a partition would never
// find each other again by themselves.
//
// An attempt does not wait for earlier ones, which may hang until their time-out. That time-out bounds their number.
// However, Go merges concurrent look-ups of one name, so a lost DNS query delays all attempts for that member.
func (g *Gossip) rejoin(members func() []peer.Addr) {
	announce := sync.OnceFunc(g.announce)
	for {
		for _, m := range members() {
			if m.ID == g.cfg.Self {
				continue
			}
			if g.IsAlive(m.ID) {
				g.locate(m)
				continue
			}
			g.misses(m.ID)
			if m.Gossip == "" {
				continue
			}
			g.wg.Go(func() {
				if err := g.join(m); err != nil {
					g.log.Debug("member not reached by gossip", "peer", m.ID, "error", err)
					return
				}
				announce()
			})
		}
		if !tick.Wait(g.ctx, rejoinInterval) {
			return
		}
	}
}

// join exchanges member lists with a lost member.
func (g *Gossip) join(m peer.Addr) error {
	address, err := g.cfg.Discovery.Numeric(g.ctx, m.Gossip)
	g.tries(m.ID, cmp.Or(address, m.Gossip))
	if err != nil {
		return err
	}
	_, err = g.list.Join([]string{address})
	return err
}

// announce tells every node that gossip sees that this one is back. The others hold a restarted node for dead, and send it no
// shares. It learns and refutes that in its first exchange, but memberlist would spread the word only in its next rounds.
func (g *Gossip) announce() {
	g.mu.RLock()
	defer g.mu.RUnlock()
	for id, node := range g.alive {
		if id == g.cfg.Self {
			continue
		}
		g.wg.Go(func() {
			if _, err := g.list.Join([]string{id + "/" + node.Address()}); err != nil {
				g.log.Debug("member not reached by gossip", "peer", id, "error", err)
			}
		})
	}
}
