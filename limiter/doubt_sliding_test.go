package limiter

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"
)

// mostWithin returns the most times in any span of this length. times is sorted.
func mostWithin(times []time.Time, length time.Duration) (most int64) {
	first := 0
	for i, at := range times {
		for at.Sub(times[first]) >= length {
			first++
		}
		most = max(most, int64(i-first+1))
	}
	return most
}

// TestDoubt_SlidingWindowInAPartition measures the figure in docs/reference/guarantees.md. Clients flood all nodes with seeded pauses,
// while one node is cut off and returns.
func TestDoubt_SlidingWindowInAPartition(t *testing.T) {
	const window = 3 * time.Second
	inDoubt(t, true, func(t *testing.T, c *doubtCluster) {
		var clients sync.WaitGroup
		end := time.Now().Add(8 * window)
		for _, limit := range []int64{3, 30} {
			var worst [8]int64
			defer func() {
				t.Logf("a limit of %d admits %d in a window", limit, slices.Max(worst[:]))
			}()
			for seed := range worst {
				clients.Go(func() {
					random := rand.New(rand.NewPCG(uint64(seed), uint64(limit)))
					charge := c.charge(Rule{Limit: limit, Window: 3, Algorithm: SlidingWindow}, fmt.Sprint(limit, "/", seed), 1)
					var passed []time.Time
					for time.Now().Before(end) {
						node := random.IntN(3)
						for c.send(charge, 1, 0, node) == 1 {
							passed = append(passed, time.Now())
						}
						time.Sleep(time.Duration(random.Int64N(int64(1+seed) * int64(20*time.Millisecond))))
					}
					worst[seed] = mostWithin(passed, window-time.Millisecond) // the limiter counts in whole milliseconds
					if worst[seed] <= limit || worst[seed] > 2*limit {
						t.Errorf("seed %d: %d passed in a window, want more than %d and at most twice that", seed, worst[seed], limit)
					}
				})
			}
		}
		time.Sleep(window * 3 / 2)
		c.cut[0].Store(true)
		time.Sleep(4 * window)
		c.cut[0].Store(false)
		clients.Wait()
	})
}
