package sim

import (
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// resetSchedule resets a sliding window while loans are under way, and hands it back while their subwindows still count.
func resetSchedule(seed uint64) *schedule {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 9)), p: schedule{Seed: seed}}
	g.total = 2 + g.rng.IntN(3)
	g.rates = rates{crash: g.pick(0, 100), reboot: 30, rosters: g.pick(0, 100), leaves: g.pick(0, 100), late: g.pick(0, 200), replays: 100}
	rl := rule.Rule{Limit: int64(g.pick(6, 40, 3000)), Window: int64(g.pick(10, 60, 86_400)), Algorithm: rule.SlidingWindow}
	g.p.Opt = SimOptions{Nodes: g.total, Delay: 2, loss: g.pick(0, 10), Slots: 64, Full: g.pick(0, table.UnpackedPerShard),
		Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{1}, "policy", rl, nil), rl}}}
	drain := func() {
		g.faults()
		g.add(Step{Op: opHorizon, a: 100})
		for range 3 {
			g.add(Step{Op: opAdvance, a: 2})
		}
		g.add(Step{Op: opDrain})
	}
	for range 3 {
		g.add(Step{Op: opHoard, Node: g.rng.IntN(g.total), a: int64(g.pick(40, 60, 90))})
		g.add(Step{Op: opReset})
		drain()
		g.add(Step{Op: opHandBack})
		g.add(Step{Op: opEdge})
		drain()
		g.add(Step{Op: opAdvance, a: g.rng.Int64N(3000 * rl.Window)})
		g.add(Step{Op: opHorizon, a: 100})
		g.add(Step{Op: opAdvance, a: 1})
	}
	return &g.p
}

// The end of a reset empties a token bucket when the node next looks at it. A removed node must still free the bucket (I5).
func TestLedger_RemovedNodeFreesAResetBucket(t *testing.T) {
	t.Parallel()
	rl := rule.Rule{Limit: 6, Window: 1, Algorithm: rule.TokenBucket, Burst: 6}
	s := New(1, SimOptions{Nodes: 2, Slots: 64, Delay: 1, Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{1}, "policy", rl, []byte{0}), rl}}})
	s.Attempt(s.Nodes[0], s.One(0))
	s.CommitReset(0)
	s.Do(Step{Op: OpReplace, Node: 0})
	s.CommitHandBack(0)
	calmDown(s)
	pourTokens(s, 0, rl)
	forget(s)
	if s.Failure != "" {
		t.Error(s.Failure)
	}
}
