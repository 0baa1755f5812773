package tokenbucket_test

import (
	"fmt"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

// pourTokens asks a token bucket of a resting cluster for more than it has for some seconds, and gives what passed and what
// burst + rate · t is.
func pourTokens(nodes int, rl rule.Rule, ms int64, pick func(s *sim.Sim, i int) int) (s *sim.Sim, used, due int64) {
	s = sim.New(uint64(nodes)*uint64(rl.Limit), sim.SimOptions{
		Nodes: nodes, Slots: 16, Delay: 1, Buckets: []sim.SimBucket{{ID: rule.NewBucketID(&[16]byte{}, "p", rl, []byte("s")), Rule: rl}},
	})
	s.HorizonAt(s.Now + 3_600_000)
	s.Advance(100)
	begin := s.Now
	for i := 0; s.Now < begin+ms; {
		s.Advance(1)
		for range 4 + 2*rl.Limit/(rl.Window*1000) {
			n := s.Nodes[pick(s, i)]
			n.Done = nil
			s.Attempt(n, s.One(0))
			i++
		}
		if s.Now%50 == 0 {
			s.Gossip()
		}
	}
	return s, int64(s.Admitted), rl.Burst + rl.Limit*(s.Now-begin)/(rl.Window*1000)
}

// On a connected cluster a client that asks for more gets burst + rate · t, or 99 of 100 of it, however its requests are
// spread over the nodes.
func TestTokens_NothingWasted_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for name, pick := range sim.LoadPatterns {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, nodes := range sim.ClusterSizes() {
				for _, rl := range []rule.Rule{
					{Limit: 10, Window: 1, Burst: 20}, {Limit: 10, Window: 1, Burst: 10}, {Limit: 100, Window: 1, Burst: 100},
					{Limit: 1000, Window: 1, Burst: 500}, {Limit: 100, Window: 60, Burst: 10}, {Limit: 3, Window: 1, Burst: 3},
					{Limit: 1000, Window: 60, Burst: 1000}, {Limit: 10, Window: 3600, Burst: 10},
				} {
					rl.Algorithm = rule.TokenBucket
					// What accrued last is still in the bucket. At a high rate, the run must be long enough for that not to matter.
					s, used, due := pourTokens(nodes, rl, 3000+2*rl.Limit/rl.Window, pick)
					if s.Failure != "" {
						t.Error(s.Failure)
					}
					// Two may be in pieces that are on their way. Where a node holds less than half a token of the burst, its part
					// is full again before the pieces were put together.
					least := (due - 2) * 99 / 100
					if rl.Burst < int64(nodes)/2 {
						least = due * 2 / 3
					}
					if used > due || used < least {
						t.Errorf("%d nodes, %+v: %d of %d used", nodes, rl, used, due)
					}
					t.Logf("%d nodes, %s: %d of %d used, %d of %d refusals waited, %d bytes", nodes,
						fmt.Sprintf("%d/%d s + %d", rl.Limit, rl.Window, rl.Burst), used, due, s.RefusedLate, s.Refused, s.Bytes)
				}
			}
		})
	}
}

// Under an attack that goes on, hardly a refusal waits for a message: of the nodes that could each gather a token, one does.
func TestTokens_RefusalsHardlyWait_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	if sim.RaceEnabled {
		t.Skip("some million requests; one goroutine, so nothing for the race detector")
	}
	for name, pick := range sim.LoadPatterns {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for nodes, parts := range map[int]int{3: 1000, 20: 200} {
				for _, rl := range []rule.Rule{{Limit: 10, Window: 1, Burst: 10}, {Limit: 3, Window: 1, Burst: 3}} {
					rl.Algorithm = rule.TokenBucket
					s, used, due := pourTokens(nodes, rl, 10_000, pick)
					if s.Failure != "" {
						t.Error(s.Failure)
					}
					t.Logf("%d nodes, limit %d: %d refusals waited", nodes, rl.Limit, s.RefusedLate)
					if s.RefusedLate*parts > s.Refused || used < due-3 {
						t.Errorf("%d nodes, %+v: %d of %d refusals waited, want 1 of %d at most; %d of %d used", nodes, rl, s.RefusedLate, s.Refused, parts, used, due)
					}
				}
			}
		})
	}
}
