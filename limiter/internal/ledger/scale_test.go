package ledger_test

import (
	"fmt"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

// Large clusters: the limit holds, hardly anything of it is wasted, and what a node sends grows no faster than
// the number of nodes.
func TestLedger_Scale_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	if sim.RaceEnabled {
		t.Skip("one goroutine, so nothing for the race detector")
	}
	const limit, buckets = 100, 4
	perNode := map[int]float64{}
	for _, nodes := range []int{10, 50, 200} {
		for _, alg := range []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow, rule.TokenBucket} {
			name := fmt.Sprintf("nodes=%d/algorithm=%d", nodes, alg)
			rl := rule.Rule{Limit: limit, Window: 3600, Algorithm: alg}
			if alg == rule.TokenBucket {
				rl.Burst = limit
			}
			opt := sim.SimOptions{Nodes: nodes, Slots: 16, Delay: 2, Skew: 20}
			for i := range buckets {
				opt.Buckets = append(opt.Buckets, sim.SimBucket{ID: rule.NewBucketID(&[16]byte{}, "p", rl, []byte{byte(i)}), Rule: rl})
			}
			s := sim.New(uint64(nodes), opt)
			s.Now = rl.Window * 1000 * 480_000
			s.HorizonAt(s.Now + 36_000_000)
			s.Advance(100)
			s.Bytes = 0
			const ms = 1000
			asked := 0
			for range ms {
				s.Advance(1)
				for range 4 {
					n := s.Nodes[s.Rng.IntN(nodes)]
					n.Done = nil
					s.Attempt(n, s.One(s.Rng.IntN(buckets)))
					asked++
				}
				for i, n := range s.Nodes { // each node's own interval of 50 ms
					if (s.Now+int64(i))%50 == 0 {
						s.SendUpdates(n)
					}
				}
				if s.Failure != "" {
					t.Fatalf("%s: %s", name, s.Failure)
				}
			}
			if used := s.Admitted; used > limit*buckets || used*100 < limit*buckets*95 {
				t.Errorf("%s: %d of %d used by %d requests", name, used, limit*buckets, asked)
			}
			bytes := float64(s.Bytes) / float64(nodes) * 1000 / ms
			t.Logf("%s: %d of %d used, %.0f bytes a second from each node", name, s.Admitted, limit*buckets, bytes)
			perNode[nodes] = max(perNode[nodes], bytes)
		}
	}
	for _, c := range [][2]int{{10, 50}, {50, 200}} {
		if grown, most := perNode[c[1]]/perNode[c[0]], float64(c[1])/float64(c[0]); grown > most {
			t.Errorf("from %d to %d nodes each sends %.1f times the bytes, want at most %.1f", c[0], c[1], grown, most)
		}
	}
}
