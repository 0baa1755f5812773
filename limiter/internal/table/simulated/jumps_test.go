package simulated_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

const dayMillis = 24 * 3_600_000

// jumpCluster is a simulated cluster with one rate, whose last node has a clock that jumps.
type jumpCluster struct {
	*sim.Sim
	rule rule.Rule
	node *sim.SimNode
}

func newJumpCluster(nodes int, rl rule.Rule) jumpCluster {
	s := sim.ClockSim(nodes, rl)
	s.Advance(rl.Window * 1000) // ClockSim can set the true time to before the nodes' start, which token buckets would notice
	s.Live(50)
	return jumpCluster{s, rl, s.Nodes[nodes-1]}
}

// pass lets time pass, in which the nodes gossip and report their losses.
func (c jumpCluster) pass(seconds int) {
	for range seconds {
		c.Live(100)
		c.Advance(900)
		c.Heartbeats()
		c.ReportLosses()
		for _, n := range c.Nodes {
			c.SendUpdates(n)
		}
		sim.Tick(c.Sim, 3)
	}
}

// jump sets the clock ahead by each of the offsets in turn.
func (c jumpCluster) jump(offsets ...int64) {
	for _, c.node.Offset = range offsets {
		c.pass(8)
	}
}

func (c jumpCluster) restart() {
	c.Kill(c.node)
	c.Start(c.node, sim.StartKeep)
	c.pass(8)
}

func (c jumpCluster) lost() []rule.Shortfall {
	return c.Log[len(c.Log)-1].Shortfalls(c.rule, c.Now, func(string) bool { return false })
}

// spend asks n until it admits nothing more, and returns how many requests have passed.
func (c jumpCluster) spend(n *sim.SimNode) (total int64) {
	for {
		admitted, _ := c.Ask(n, int(c.rule.Limit))
		c.pass(1)
		if total += int64(admitted); admitted == 0 || total > 10*c.rule.Limit {
			return total
		}
	}
}

// Three jumps ahead make the node drop the present hour. The simulator checks that no more is admitted than the restore announces.
func TestJumps_CountAsLostShares(t *testing.T) {
	t.Parallel()
	const limit, before = 30, 14 // one of three nodes must borrow for that
	for _, nodes := range []int{1, 3} {
		for _, alg := range []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow} {
			for _, restart := range []string{"never", "while lost", "after the restore"} {
				for _, at := range []int{0, nodes - 1}[:min(nodes, 2)] {
					t.Run(fmt.Sprintf("%d nodes, algorithm %d, restart %s, at node %d", nodes, alg, restart, at), func(t *testing.T) {
						c := newJumpCluster(nodes, rule.Rule{Limit: limit, Window: 3600, Algorithm: alg})
						if admitted, _ := c.Ask(c.Nodes[nodes-1-at], before); admitted != before {
							t.Fatalf("%d requests pass before the jumps, want %d", admitted, before)
						}
						c.jump(dayMillis/2, dayMillis, 2*dayMillis, 0)
						if restart == "while lost" {
							c.restart()
						}
						if _, undecided := c.Ask(c.node, 1); undecided != 1 {
							t.Fatal("the node still decides, so the jumps have spoiled nothing")
						}
						lost := c.lost()
						if len(lost) != 1 || lost[0].Node != c.node.ID || lost[0].Reason != rule.ReasonLost || !lost[0].Jumped {
							t.Fatalf("the shortfalls are %+v, want the share of %s, lost in a jump", lost, c.node.ID)
						}
						c.RestoreShares()
						c.pass(3)
						first, _ := c.Ask(c.node, 2)
						if restart == "after the restore" {
							c.restart()
						}
						got := int64(first) + c.spend(c.Nodes[at]) + c.spend(c.node)
						if first != 2 || got < limit-before || len(c.lost()) > 0 || c.Failure != "" {
							t.Errorf("after the restore, %d of 2 requests pass at once and %d in all, want at least %d; lost: %+v; %s",
								first, got, limit-before, c.lost(), c.Failure)
						}
					})
				}
			}
		}
	}
}

// Whatever the clock does, a node that cannot decide has a lost share, a restore ends that, and no limit is exceeded unannounced.
func TestJumps_AreNeverSilent(t *testing.T) {
	t.Parallel()
	spoiled := 0
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 1))
		rl := rule.Rule{Limit: 12, Window: []int64{600, 3600, 86_400}[rng.IntN(3)], Algorithm: rule.Algorithm(1 + seed%3)}
		rl.Burst = rl.Limit * int64(sim.Btoi(rl.Algorithm == rule.TokenBucket))
		c := newJumpCluster(1+2*rng.IntN(2), rl)
		for round := range 3 {
			for range 1 + rng.IntN(4) {
				c.Ask(c.Nodes[rng.IntN(len(c.Nodes))], rng.IntN(9))
				c.jump([]int64{0, dayMillis / 8, 2 * dayMillis, 40 * dayMillis}[rng.IntN(4)])
				if rng.IntN(6) == 0 {
					c.restart()
				}
			}
			c.jump(0)
			_, undecided := c.Ask(c.node, 1)
			if undecided > 0 && len(c.lost()) == 0 {
				t.Fatalf("seed %d, round %d: the node cannot decide under %+v, but no share is lost", seed, round, rl)
			}
			if len(c.lost()) > 0 {
				spoiled++
				c.RestoreShares()
				c.pass(3)
			}
			if _, undecided = c.Ask(c.node, 20); undecided > 0 || len(c.lost()) > 0 || c.Failure != "" {
				t.Fatalf("seed %d, round %d: %d requests are undecided under %+v; lost: %+v; %s", seed, round, undecided, rl, c.lost(), c.Failure)
			}
		}
	}
	if spoiled < 10 {
		t.Errorf("only %d rounds have lost a share, want at least 10", spoiled)
	}
}
