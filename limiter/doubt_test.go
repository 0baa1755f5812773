package limiter

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"sluice/limiter/internal/clock"
)

// doubtCluster is three limiters with files and a simulated clock. They have no log, so no loss is ever reported.
type doubtCluster struct {
	*testCluster
	t         *testing.T
	configure func(int, *Config)
	boots     [3]int
	cut       [3]atomic.Bool
	calls     atomic.Int64
}

// cuttablePort drops the packets from and to a node that is cut off.
type cuttablePort struct {
	Transport
	reaches func(node string) bool
}

func (p cuttablePort) Send(to string, packet []byte) {
	if p.reaches(to) {
		p.Transport.Send(to, packet)
	}
}

func inDoubt(t *testing.T, serve bool, test func(t *testing.T, c *doubtCluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, dirs := &doubtCluster{t: t}, inDirs(t, 3)
		index := func(node string) int { return int(node[len(node)-1] - '0') }
		c.configure = func(i int, cfg *Config) {
			dirs(i, cfg)
			reaches := func(node string) bool { return !c.cut[i].Load() && !c.cut[index(node)].Load() }
			cfg.Clock, cfg.GossipInterval, cfg.BootID = nil, 0, fmt.Sprint("boot ", c.boots[i])
			cfg.ServeInDoubt, cfg.Transport = serve, cuttablePort{cfg.Transport, reaches}
			cfg.CallDebit = func(node string, d Debit) (Receipt, error) {
				c.calls.Add(1)
				if l := c.node(index(node)); l != nil && reaches(node) {
					return l.ApplyDebit(d), nil
				}
				return Receipt{}, errors.New("no answer")
			}
		}
		time.Sleep(10 * time.Minute) // away from the edge of an hour
		c.testCluster = openCluster(t, 3, c.configure)
		time.Sleep(time.Second)
		test(t, c)
	})
}

// stop ends nodes without the note of a clean shutdown, and lets two seconds pass.
func (c *doubtCluster) stop(nodes ...int) {
	for _, i := range nodes {
		seal := filepath.Join(c.node(i).cfg.Dir, clock.CleanShutdownName)
		c.kill(c.t, i)
		if err := os.Remove(seal); err != nil {
			c.t.Fatal(err)
		}
	}
	time.Sleep(2 * time.Second)
}

func (c *doubtCluster) start(nodes ...int) {
	for _, i := range nodes {
		c.open(c.t, i, c.configure)
	}
	time.Sleep(2 * time.Second)
}

func (c *doubtCluster) cutPower(nodes ...int) {
	c.stop(nodes...)
	for _, i := range nodes {
		c.boots[i]++
	}
	c.start(nodes...)
}

func (c *doubtCluster) charge(rl Rule, subject string, cost int64) Charge {
	return Charge{Bucket: c.node(0).Bucket("p", rl, []byte(subject)), Rule: rl, Cost: cost}
}

// send sends requests to the nodes in turn, and returns how many have passed.
func (c *doubtCluster) send(charge Charge, requests int64, pause time.Duration, nodes ...int) (passed int64) {
	for i := range int(requests) {
		next := time.Now().Add(pause)
		if c.node(nodes[i%len(nodes)]).Take([]Charge{charge}, make([]Verdict, 1)) == Admitted {
			passed++
		}
		time.Sleep(time.Until(next))
	}
	return passed
}

// want checks that the next n requests pass, and no more.
func (c *doubtCluster) want(when string, charge Charge, n int64, nodes ...int) {
	c.t.Helper()
	if got, more := c.send(charge, n, time.Millisecond, nodes...), c.send(charge, 6, 20*time.Millisecond, nodes...); got != n || more != 0 {
		c.t.Errorf("%s, %+v at %v: %d of %d passed, and then %d more", when, charge.Rule, nodes, got, n, more)
	}
}

func longRules(limit int64) []Rule {
	return []Rule{
		{Limit: limit, Window: 3600, Algorithm: FixedWindow},
		{Limit: limit, Window: 3600, Algorithm: SlidingWindow},
		{Limit: limit, Window: 30 * 86400, Algorithm: TokenBucket, Burst: limit},
	}
}

// doubtFaults return the nodes that still serve.
var doubtFaults = map[string]func(c *doubtCluster) []int{
	"one dead":             func(c *doubtCluster) []int { c.stop(2); return []int{0, 1} },
	"two dead":             func(c *doubtCluster) []int { c.stop(1, 2); return []int{0} },
	"the last one killed":  func(c *doubtCluster) []int { c.stop(0, 1, 2); c.start(0); return []int{0} },
	"the last one's power": func(c *doubtCluster) []int { c.stop(1, 2); c.cutPower(0); return []int{0} },
	"power cut on all": func(c *doubtCluster) []int {
		c.cutPower(0, 1, 2)
		c.reportLosses()
		return []int{0, 1, 2}
	},
	"power cut on one": func(c *doubtCluster) []int {
		c.cutPower(1)
		c.reportLosses()
		return []int{0, 1, 2}
	},
}

// reportLosses does what a cluster with a leader does.
func (c *doubtCluster) reportLosses() {
	for i := range 3 {
		c.state.Losses = append(c.node(i).Losses(), c.state.Losses...)
	}
	for i := range 3 {
		c.node(i).SetState(c.state)
	}
}

func TestDoubt_ANewClientGetsExactlyItsLimit(t *testing.T) {
	t.Parallel()
	for name, fault := range doubtFaults {
		t.Run(name, func(t *testing.T) {
			inDoubt(t, true, func(t *testing.T, c *doubtCluster) {
				nodes := fault(c)
				for _, limit := range []int64{1, 10, 90} {
					for _, rl := range longRules(limit) {
						c.want("spread", c.charge(rl, fmt.Sprint("a", limit), 1), limit, nodes...)
						c.want("at one node", c.charge(rl, fmt.Sprint("b", limit), 1), limit, 0)
						if rl.Algorithm != TokenBucket { // a first attempt to gather a whole burst can fail
							c.want("in one request", c.charge(rl, fmt.Sprint("c", limit), limit), 1, 0)
						}
					}
				}
			})
		})
	}
}

func TestDoubt_ShortRatesGoOn(t *testing.T) {
	t.Parallel()
	for name, fault := range doubtFaults {
		t.Run(name, func(t *testing.T) {
			inDoubt(t, true, func(t *testing.T, c *doubtCluster) {
				nodes := fault(c)
				var wg sync.WaitGroup
				for i, rl := range []Rule{
					{Limit: 20, Window: 1, Algorithm: FixedWindow}, {Limit: 20, Window: 1, Algorithm: SlidingWindow},
					{Limit: 100, Window: 5, Algorithm: SlidingWindow}, {Limit: 20, Window: 1, Algorithm: TokenBucket, Burst: 20},
					{Limit: 1200, Window: 60, Algorithm: TokenBucket, Burst: 6},
				} {
					wg.Go(func() {
						if got := c.send(c.charge(rl, fmt.Sprint("fair", i), 1), 270, time.Second/18, nodes...); got != 270 {
							t.Errorf("%+v: %d of 270 passed at 90 %% of the limit", rl, got)
						}
					})
					wg.Go(func() {
						time.Sleep(6 * time.Second) // until no ended process can have acted
						began := time.Now()
						got := c.send(c.charge(rl, fmt.Sprint("greedy", i), 1), 500, time.Second/50, nodes...)
						if most := int64(time.Since(began).Seconds()*20*16/15) + min(rl.Limit, 100); got > most || got < 180 {
							t.Errorf("%+v: %d passed in %v, want 180 to %d", rl, got, time.Since(began), most)
						}
					})
				}
				wg.Wait()
				if waits := c.node(0).Stats().Waits; len(nodes) == 1 && waits > 0 {
					t.Errorf("%d requests waited for dead nodes", waits)
				}
			})
		})
	}
}

func TestDoubt_NeitherFlappingNorAKillRenewsAShare(t *testing.T) {
	inDoubt(t, true, func(t *testing.T, c *doubtCluster) {
		passed := map[Rule]int64{}
		flood := func(nodes ...int) {
			for _, rl := range longRules(30) {
				passed[rl] += c.send(c.charge(rl, "s", 1), 40, time.Millisecond, nodes...)
			}
		}
		for range 3 {
			c.cut[0].Store(true)
			time.Sleep(2 * time.Second)
			flood(0)
			flood(1, 2)
			c.stop(0)
			c.start(0)
			flood(0)
			c.cut[0].Store(false)
			time.Sleep(2 * time.Second)
			flood(0, 1, 2)
		}
		for rl, got := range passed {
			if got != 60 {
				t.Errorf("%+v: %d passed, want 30 on each side", rl, got)
			}
		}
	})
}

func TestDoubt_ReportedSpendingStaysSpent(t *testing.T) {
	inDoubt(t, true, func(t *testing.T, c *doubtCluster) {
		charge := c.charge(longRules(90)[1], "s", 1)
		c.send(charge, 30, 60*time.Millisecond, 0, 1, 2)
		if d := c.node(0).Doubt(); d != (Doubt{}) {
			t.Errorf("in a healthy cluster: %+v", d)
		}
		c.stop(1, 2)
		began := time.Now().UnixMilli()
		c.want("after 30", charge, 60, 0)
		if d, s := c.node(0).Doubt(), c.node(0).Stats(); d.Units != 40 || d.SinceMillis < began || s.Admitted != 70 || s.Refused != 6 || s.Undecided != 0 {
			t.Errorf("%+v, %+v", d, s)
		}
		time.Sleep(61 * time.Second)
		if d := c.node(0).Doubt(); d != (Doubt{Units: 40}) {
			t.Errorf("a minute later: %+v", d)
		}
	})
}

func TestDoubt_ParallelRequestsAndFloods(t *testing.T) {
	inDoubt(t, true, func(t *testing.T, c *doubtCluster) {
		doubtFaults["power cut on all"](c)
		for _, rl := range longRules(100) {
			var passed atomic.Int64
			var wg sync.WaitGroup
			for range 400 {
				wg.Go(func() { passed.Add(c.send(c.charge(rl, "s", 1), 1, 0, rand.IntN(2))) })
			}
			wg.Wait()
			c.calls.Store(0)
			began := time.Now()
			passed.Add(c.send(c.charge(rl, "s", 1), 500, time.Millisecond, 0))
			if most := 2 * int64(1+time.Since(began).Seconds()); passed.Load() != 100 || c.calls.Load() > most {
				t.Errorf("%+v: %d passed; the refusals made %d calls, want at most %d", rl, passed.Load(), c.calls.Load(), most)
			}
		}
	})
}

func TestDoubt_RefundsAndLateCharges(t *testing.T) {
	inDoubt(t, true, func(t *testing.T, c *doubtCluster) {
		doubtFaults["power cut on one"](c)
		l, verdicts := c.node(0), make([]Verdict, 2)
		for _, rl := range longRules(30)[:2] { // the ledger refunds no borrowed tokens
			paid := []Charge{c.charge(rl, "refund", 30)}
			if l.Take(paid, verdicts) != Admitted {
				t.Fatalf("%+v: %+v", rl, verdicts[0])
			}
			l.Refund(paid)
			l.Refund(paid)
			c.want("after a refund", c.charge(rl, "refund", 1), 30, 0)

			both := []Charge{c.charge(rl, "other", 30), c.charge(rl, "refund", 1)}
			if c.node(2).Take(both, verdicts) != Refused || verdicts[1].Outcome != Refused {
				t.Errorf("%+v with a used-up limit: %+v", rl, verdicts)
			}
			c.want("after another limit's refusal", c.charge(rl, "other", 1), 30, 2)

			if v := l.Spend(c.charge(rl, "late", 27)); v.Outcome != Admitted || len(l.Debts()) > 0 {
				t.Errorf("%+v: a charge after the answer left a debt: %+v", rl, v)
			}
			c.want("after a late charge", c.charge(rl, "late", 1), 3, 0)
		}
	})
}

func TestDoubt_TryTakeCallsNoPeer(t *testing.T) {
	inDoubt(t, true, func(t *testing.T, c *doubtCluster) {
		doubtFaults["power cut on all"](c)
		rl := longRules(30)[0]
		if _, wouldWait := c.node(0).TryTake([]Charge{c.charge(rl, "s", 11)}, make([]Verdict, 1)); !wouldWait || c.calls.Load() > 0 {
			t.Errorf("wouldWait is %v after %d calls", wouldWait, c.calls.Load())
		}
		c.want("afterwards", c.charge(rl, "s", 1), 30, 0)
	})
}

func TestDoubt_ARefusingNodeResumesOnlyMarkedLimits(t *testing.T) {
	inDoubt(t, false, func(t *testing.T, c *doubtCluster) {
		rl := longRules(30)[1]
		marked := func(subject string) Charge {
			charge := c.charge(rl, subject, 1)
			charge.ResumeIfLost = true
			return charge
		}
		drop := func(index uint64, staying int) {
			c.state.Rosters = append(c.state.Rosters, Roster{Index: index, FromMillis: time.Now().UnixMilli(), Nodes: c.names[:staying]})
			for i := range staying {
				c.node(i).SetState(c.state)
			}
			time.Sleep(2 * time.Second)
		}
		c.stop(2)
		drop(2, 2)
		c.want("one node is down", marked("a"), 20, 0, 1)
		c.stop(1)
		c.want("this node may be the one that is cut off", marked("b"), 10, 0)
		drop(3, 1)
		c.want("most machines are gone", marked("c"), 30, 0)
		c.want("an ordinary rate", c.charge(rl, "d", 1), 10, 0)
		c.cutPower(0)
		c.want("after a power cut", marked("e"), 30, 0)
		c.want("an ordinary rate after a power cut", c.charge(rl, "f", 1), 0, 0)
		if d := c.node(0).Doubt(); d != (Doubt{}) {
			t.Errorf("the node says that it serves in doubt: %+v", d)
		}
	})
}
