package limiter

import (
	"testing"
	"testing/synctest"
	"time"
)

// A client that stays on one node gets the whole refill, although the nodes have nothing else to do and would rest.
func TestLimiter_TokensRefillAtTheWholeRate(t *testing.T) {
	for _, nodes := range []int{3, 9} {
		synctest.Test(t, func(t *testing.T) {
			c := openCluster(t, nodes, func(_ int, cfg *Config) { cfg.Clock, cfg.GossipInterval = time.Now, DefaultGossipInterval })
			rule := Rule{Limit: 60, Window: 60, Algorithm: TokenBucket, Burst: 12}
			take := func(count int) (first Verdict) {
				for i := range count {
					verdicts := make([]Verdict, 1)
					if c.node(0).Take([]Charge{{Bucket: c.node(0).Bucket("p", rule, []byte("a")), Rule: rule, Cost: 1}}, verdicts) != Admitted {
						t.Fatalf("%d nodes, request %d of %d: %+v", nodes, i+1, count, verdicts[0])
					}
					if i == 0 {
						first = verdicts[0]
					}
				}
				return first
			}
			take(4)
			time.Sleep(4500 * time.Millisecond) // in the bubble's time
			if v := take(12); v.Remaining != 11 {
				t.Errorf("%d nodes: Remaining is %d after the first request, want 11", nodes, v.Remaining)
			}
		})
	}
}
