package netfault

import (
	"sync/atomic"
	"time"

	"sluice/cmd/sluice/systemtest/checker"
)

// handOverEvery is the pause between two commands that move the leadership.
const handOverEvery = time.Second

// disturbElections lets the relay hold single connections between peers, and keeps handing the leadership on until the campaign
// heals the network. So votes, heartbeats and appends of different terms overtake each other. A held heartbeat starts an election too.
func (c *campaign) disturbElections(_ *member, f plannedFault) {
	c.load.noteFault("", checker.Delayed)
	c.relay.divert(c.t, true)
	c.relay.holdConnections([]float64{0.02, 0.05, 0.1}[f.choice%3])
	var healed atomic.Bool
	members, done := c.healthy(), make(chan struct{})
	c.load.all.Go(func() {
		defer close(done)
		for turn := f.choice; len(members) > 0 && !healed.Load(); turn++ {
			m := members[turn%len(members)]
			// Many of these commands fail, because there is no leader or an answer is held.
			if _, err := c.cli(m, "cluster", "transfer-leader", m.configuredName(), "--timeout", "1s"); err == nil {
				c.logf("%s has taken the leadership", m.name)
			}
			if healed.Load() || !c.load.pause(handOverEvery) {
				return
			}
		}
	})
	c.undo = append(c.undo, func() {
		healed.Store(true)
		<-done // the checker must not take the last hand-over for a time without faults
		held := c.relay.holdConnections(0)
		c.logf("connections were held %d times", held)
		c.held += held
	})
}
