package limiter

import (
	"errors"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The time in these tests is synctest's: it passes only when all goroutines wait.

func TestLimiter_RestsWhenIdle(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			var wakeUps, last atomic.Int64
			c := openCluster(t, nodes, func(_ int, cfg *Config) {
				clock := cfg.Clock
				cfg.GossipInterval = DefaultGossipInterval
				cfg.Clock = func() time.Time {
					if now := time.Now().UnixNano(); last.Swap(now) != now {
						wakeUps.Add(1)
					}
					return clock()
				}
			})
			for _, algorithm := range []Algorithm{FixedWindow, SlidingWindow, TokenBucket} {
				take(c.node(0), Rule{Limit: 90, Burst: 90, Window: 60, Algorithm: algorithm}, "s", 1)
			}
			time.Sleep(5 * time.Second)
			wakeUps.Store(0)
			time.Sleep(10 * time.Second)
			if n := wakeUps.Load(); n > 25 {
				t.Errorf("%d idle nodes woke up %d times in ten seconds", nodes, n)
			}
			for _, p := range c.node(0).Peers() {
				if p.Unheard > maxIdleSleep {
					t.Errorf("%s was not heard for %v", p.Node, p.Unheard)
				}
			}
		})
	}
}

func TestLimiter_RestDelaysNoNews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openCluster(t, 3, func(_ int, cfg *Config) { cfg.GossipInterval = DefaultGossipInterval })
		rule := Rule{Limit: 9000, Window: 60, Algorithm: FixedWindow} // so far from its limit that it gets no extra round
		for i := range 20 {
			charges := []Charge{{Bucket: c.node(0).Bucket("p", rule, []byte(strconv.Itoa(i))), Rule: rule, Cost: 1}}
			asked, verdicts := charges[0], make([]Verdict, 1)
			for step, change := range []func(){
				func() { c.node(0).Take(charges, verdicts) },
				func() { c.node(0).TryTake(charges, verdicts) },
			} {
				time.Sleep(time.Duration(i) * 73 * time.Millisecond) // before, at the start of and within a rest
				change()
				time.Sleep(DefaultGossipInterval)
				synctest.Wait()
				if here, there := c.node(0).Peek(asked).Remaining, c.node(1).Peek(asked).Remaining; here != there {
					t.Fatalf("bucket %d, step %d: %d remain, but after an interval another node says %d", i, step, here, there)
				}
			}
		}
	})
}

// The high-water mark would lapse on a slow disk if the next write waited for another multiple.
func TestRepeat_CatchesUpAfterSlowWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, stop := time.Now(), make(chan struct{})
		takes := []time.Duration{100, 4100, 100, 2100, 1500, 0}
		var began []int64
		repeat(2*time.Second, nil, stop, func() {
			began = append(began, time.Since(start).Milliseconds())
			if time.Sleep(takes[len(began)-1] * time.Millisecond); len(began) == len(takes) {
				close(stop)
			}
		})
		if want := []int64{2000, 4000, 8100, 10_000, 12_100, 14_000}; !slices.Equal(began, want) {
			t.Errorf("work began after %v ms, want %v", began, want)
		}
	})
}

// The limiter reserves more disk space for the records file before the file runs out of it.
func TestLimiter_GrowsRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, err := Open(Config{NodeID: "a", Dir: t.TempDir(), MaxBuckets: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		l.SetState(State{HorizonMillis: 1 << 50, Rosters: []Roster{{Index: 1, Nodes: []string{"a"}}}})
		const cost = 0x01_01_01_01 // Each byte of a count takes a slot, so few buckets fill the file.
		for i := 0; !l.ledger.Records.NeedsGrow(); i++ {
			o, v := take(l, Rule{Limit: cost, Window: 60, Algorithm: SlidingWindow}, strconv.Itoa(i), cost)
			if o != Admitted {
				t.Fatalf("bucket %d: %+v", i, v)
			}
		}
		waitFor(t, "the records file grows", func() error {
			if l.ledger.Records.NeedsGrow() {
				return errors.New("it still needs to grow")
			}
			return nil
		})
	})
}
