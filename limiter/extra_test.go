package limiter

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// These tests are about extra gossip rounds. The time is synctest's: it passes only when all goroutines wait.

// gossipingCluster returns limiters that gossip at the default interval, and whose packets take 100 µs.
func gossipingCluster(t *testing.T, nodes int, change func(i int, cfg *Config)) *testCluster {
	t.Helper()
	c := openCluster(t, nodes, func(i int, cfg *Config) {
		cfg.GossipInterval = DefaultGossipInterval
		cfg.MaxBuckets = 1 << 18
		if change != nil {
			change(i, cfg)
		}
	})
	c.mu.Lock()
	c.delay = 100 * time.Microsecond
	c.mu.Unlock()
	time.Sleep(time.Second)
	return c
}

// perHour returns a rule with a window of an hour.
func perHour(alg Algorithm, limit int64) Rule {
	rule := Rule{Limit: limit, Window: 3600, Algorithm: alg}
	if alg == TokenBucket {
		rule.Burst = limit
	}
	return rule
}

// countDown uses up a limit at random nodes, with a millisecond between the requests. It returns the first wrong verdict as an error.
func countDown(c *testCluster, rule Rule, subject string, cost int64) error {
	random := rand.New(rand.NewPCG(uint64(rule.Limit), uint64(cost)))
	for left := rule.Limit - cost; left >= 0; left -= cost {
		outcome, v := take(c.node(random.IntN(len(c.names))), rule, subject, cost)
		if outcome != Admitted || v.Remaining != left {
			return fmt.Errorf("got %+v, want an admission with %d remaining", v, left)
		}
		time.Sleep(time.Millisecond)
	}
	return nil
}

// load calls send so many times a second, until the test ends.
func load(t *testing.T, perSecond int, send func(i int)) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for i := 0; t.Context().Err() == nil; i++ {
			running.Go(func() { send(i) })
			time.Sleep(time.Second / time.Duration(perSecond))
		}
	})
}

func TestExtraRounds_RemainingCountsDown(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		synctest.Test(t, func(t *testing.T) {
			c := gossipingCluster(t, nodes, nil)
			for _, alg := range []Algorithm{FixedWindow, SlidingWindow, TokenBucket} {
				for _, tc := range []struct{ limit, cost int64 }{{5, 1}, {100, 1}, {2000, 300}} {
					time.Sleep(3 * time.Second)
					if err := countDown(c, perHour(alg, tc.limit), fmt.Sprint(tc), tc.cost); err != nil {
						t.Errorf("%d nodes, algorithm %d, %+v: %v", nodes, alg, tc, err)
					}
				}
			}
		})
	}
}

// Other callers use up their budgets, but not the one that a caller near its limit needs.
func TestExtraRounds_BesideOtherCallers(t *testing.T) {
	for name, other := range map[string]func(l *Limiter, i int){
		"many far from their limits": func(l *Limiter, i int) { take(l, perHour(SlidingWindow, 600), strconv.Itoa(i%500), 1) },
		"a flood of refusals":        func(l *Limiter, _ int) { take(l, perHour(TokenBucket, 5), "flood", 1) },
		"one that stays at its limit": func(l *Limiter, _ int) {
			take(l, Rule{Limit: 900, Burst: 9, Window: 1, Algorithm: TokenBucket}, "hot", 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := gossipingCluster(t, 3, nil)
				load(t, 1000, func(i int) { other(c.node(i), i) })
				time.Sleep(3 * time.Second)
				for round := range 10 {
					if err := countDown(c, perHour(SlidingWindow, 5), "quick"+strconv.Itoa(round), 1); err != nil {
						t.Errorf("round %d: %v", round, err)
					}
				}
			})
		})
	}
}

// Every request comes from a new caller, and would cause an extra round. A larger cluster sends no more packets than three nodes do.
func TestExtraRounds_AreBounded(t *testing.T) {
	for _, tc := range []struct {
		name         string
		nodes, bytes int
		limit        int64
		least, most  uint64 // the packets in one second
	}{
		{"near", 3, 0, 6, 300, 400},
		{"near, seven nodes", 7, 0, 14, 300, 500},
		{"near, few bytes", 3, 4000, 6, 1, 50},
		{"near, relayed", 18, 0, 36, 1, 200},
		{"far", 3, 0, 600, 60, 100},
		{"very far", 3, 0, 6000, 1, 42},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := gossipingCluster(t, tc.nodes, func(_ int, cfg *Config) { cfg.GossipBytes = tc.bytes })
				load(t, 400, func(i int) { take(c.node(0), perHour(FixedWindow, tc.limit), strconv.Itoa(i), 1) })
				if tc.least > 1 {
					time.Sleep(2 * time.Second) // The budget's burst ends.
				}
				before := c.node(0).gossipPackets.Load()
				time.Sleep(time.Second)
				if got := c.node(0).gossipPackets.Load() - before; got < tc.least || got > tc.most {
					t.Errorf("the node sent %d packets in a second, want %d to %d", got, tc.least, tc.most)
				}
			})
		})
	}
}

// Peers that have heard of a charge at once must not count it for longer than it stands.
func TestExtraRounds_Refund(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := gossipingCluster(t, 3, nil)
		for _, alg := range []Algorithm{SlidingWindow, TokenBucket} {
			rule := perHour(alg, 30)
			asked := Charge{Bucket: c.node(0).Bucket("p", rule, nil), Rule: rule, Cost: 4}
			charges := []Charge{asked}
			c.node(0).Take(charges, make([]Verdict, 1))
			time.Sleep(time.Millisecond)
			charged := c.node(1).Peek(asked).Remaining
			c.node(0).Refund(charges)
			time.Sleep(time.Millisecond)
			if refunded := c.node(1).Peek(asked).Remaining; charged != 26 || refunded != 30 {
				t.Errorf("algorithm %d: a peer reports %d and then %d, want 26 and 30", alg, charged, refunded)
			}
		}
	})
}

// slowLink is a Transport whose packets to one node queue for a link with a fixed speed.
type slowLink struct {
	Transport
	to            string
	bitsPerSecond int
	running       sync.WaitGroup

	mu      sync.Mutex // guards what follows
	freeAt  time.Time
	longest time.Duration // the longest time that a packet has taken
}

func (s *slowLink) Send(to string, packet []byte) {
	if to != s.to {
		s.Transport.Send(to, packet)
		return
	}
	const overhead = 110
	s.mu.Lock()
	defer s.mu.Unlock()
	takes := max(time.Until(s.freeAt), 0) + time.Duration(8*(len(packet)+overhead))*time.Second/time.Duration(s.bitsPerSecond)
	s.freeAt, s.longest = time.Now().Add(takes), max(s.longest, takes)
	data := append([]byte(nil), packet...)
	s.running.Go(func() {
		time.Sleep(takes)
		s.Transport.Send(to, data)
	})
}

// Callers cause as many extra rounds as the budgets allow. Another one needs the units of the node behind a slow link.
func TestExtraRounds_SpareASlowLink(t *testing.T) {
	for _, bits := range []int{1_000_000, 400_000} {
		synctest.Test(t, func(t *testing.T) {
			link := &slowLink{to: "node-1", bitsPerSecond: bits}
			t.Cleanup(link.running.Wait)
			c := gossipingCluster(t, 3, func(i int, cfg *Config) {
				if i == 0 {
					link.Transport, cfg.Transport = cfg.Transport, link
				}
			})
			load(t, bits/1000, func(i int) { take(c.node(0), perHour(FixedWindow, []int64{6, 600}[i%2]), strconv.Itoa(i), 1) })
			for round := range 10 {
				time.Sleep(200 * time.Millisecond)
				if outcome, v := take(c.node(0), perHour(SlidingWindow, 9), "borrower"+strconv.Itoa(round), 9); outcome != Admitted {
					t.Errorf("%d bit/s, round %d: got %+v, want an admission", bits, round, v)
				}
			}
			link.mu.Lock()
			defer link.mu.Unlock()
			if most := time.Duration(100_000_000/bits) * time.Millisecond; link.longest > most {
				t.Errorf("%d bit/s: a packet took %v, want at most %v", bits, link.longest, most)
			}
		})
	}
}

// A peer that stands still gets no more extra rounds, while the others do. It gets them again when it answers.
func TestExtraRounds_FrozenPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := gossipingCluster(t, 3, nil)
		frozen, rule := c.node(2), perHour(FixedWindow, 6)
		heard := func(l *Limiter, subject string) bool {
			take(c.node(0), rule, subject, 1)
			time.Sleep(time.Millisecond)
			return l.Peek(Charge{Bucket: l.Bucket("p", rule, []byte(subject)), Rule: rule, Cost: 1}).Remaining == 5
		}
		connect := func(l *Limiter) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.nodes[c.names[2]] = l
		}
		connect(nil)
		for i := range 100 {
			if !heard(c.node(1), strconv.Itoa(i)) {
				t.Fatalf("request %d: the running peer has not heard of it", i)
			}
		}
		connect(frozen)
		time.Sleep(time.Second)
		take(c.node(0), perHour(FixedWindow, 6000), "", 1) // An idle node would begin with a regular round.
		time.Sleep(time.Millisecond)
		if first, second := heard(frozen, "a"), heard(frozen, "b"); first || !second {
			t.Errorf("the peer has heard of the first request: %v, and of the second: %v; want only the second", first, second)
		}
	})
}
