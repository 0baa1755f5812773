package limiter

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"sluice/limiter/internal/debt"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/wire"
)

// debtors is a cluster of three in a bubble, whose clock moves only while everything waits.
type debtors struct {
	*testCluster
	t    *testing.T
	rule Rule
	dirs [3]string
}

func withDebtors(t *testing.T, seconds int64, test func(t *testing.T, c *debtors)) {
	for name, rule := range map[string]Rule{
		"fixed":   {Limit: 100, Window: seconds, Algorithm: FixedWindow},
		"sliding": {Limit: 100, Window: seconds, Algorithm: SlidingWindow},
		"tokens":  {Limit: 100, Window: seconds, Algorithm: TokenBucket, Burst: 100},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(time.UnixMilli(sim.TestStart)))
				c := &debtors{t: t, rule: rule}
				if seconds >= 60 { // shorter windows have no records
					c.dirs = [3]string{t.TempDir(), t.TempDir(), t.TempDir()}
				}
				c.testCluster = openCluster(t, 3, c.configure)
				time.Sleep(time.Second) // so that the first charge meets a round of gossip
				test(t, c)
			})
		})
	}
}

func (c *debtors) configure(i int, cfg *Config) {
	if cfg.Clock, cfg.GossipInterval, cfg.Dir = nil, 0, c.dirs[i]; cfg.Dir != "" {
		cfg.Incarnation = 0
	}
}

func (c *debtors) charge(cost int64) Charge {
	return Charge{Bucket: c.node(0).Bucket("p", c.rule, []byte("s")), Rule: c.rule, Cost: cost}
}

// connect attaches l as node i, or with nil drops what is sent to that node.
func (c *debtors) connect(i int, l *Limiter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[c.names[i]] = l
}

func (c *debtors) wantDebt(units int64) {
	c.t.Helper()
	time.Sleep(2500 * time.Millisecond)
	for i := range 3 {
		if o, v := take(c.node(i), c.rule, "s", 1); (o == Refused) != (units > 0) || v.Debt != units || units > 0 && v.Reason != ReasonDebt {
			c.t.Errorf("node %d: %+v, want a debt of %d", i, v, units)
		}
	}
}

func TestDebt_IsWorkedOffByTheTimeNamed(t *testing.T) {
	t.Parallel()
	withDebtors(t, 10, func(t *testing.T, c *debtors) {
		if v := c.node(0).Spend(c.charge(90)); v.Outcome != Admitted || v.Remaining != 10 {
			t.Fatalf("90 of 100: %+v", v)
		}
		for i := range 3 {
			c.node(i).Spend(c.charge(80))
		}
		time.Sleep(700 * time.Millisecond)
		_, first := take(c.node(1), c.rule, "s", 1)
		if first.RetryAfter < 22 || first.RetryAfter > 31 {
			t.Fatalf("330 of 100: %+v, want a wait of 2.3 to 3 windows and the pauses between payments", first)
		}
		end := time.Unix(first.ResetAt, 0)
		for i := 0; time.Until(end) > 2*time.Second; i++ {
			if o, v := take(c.node(i), c.rule, "s", 1); o != Refused {
				t.Fatalf("%s before the time named: %+v", time.Until(end), v)
			}
			time.Sleep(13 * time.Millisecond)
			synctest.Wait()
		}
		time.Sleep(time.Until(end))
		synctest.Wait()
		if o, v := take(c.node(2), c.rule, "s", 1); o != Admitted || v.Remaining > 69 {
			t.Errorf("at the time named: %+v, want a pass and at most 69 left", v)
		}
		time.Sleep(10 * time.Second)
		for i := range 3 {
			if n := c.node(i).Stats().Debts; n != 0 {
				t.Errorf("node %d still keeps %d debts", i, n)
			}
		}
	})
}

func TestDebt_TimeNamedHoldsForEveryLimit(t *testing.T) {
	t.Parallel()
	for _, seconds := range []int64{1, 3} {
		withDebtors(t, seconds, func(t *testing.T, c *debtors) {
			for i, limit := range []int64{1, 2, 5, 100, 1e6} {
				if c.rule.Limit = limit; c.rule.Burst > 0 {
					c.rule.Burst = limit
				}
				subject := fmt.Sprint(limit)
				c.node(i).Spend(Charge{Bucket: c.node(i).Bucket("p", c.rule, []byte(subject)), Rule: c.rule, Cost: limit * 13 / 2})
				synctest.Wait()
				_, first := take(c.node(i+1), c.rule, subject, 1)
				time.Sleep(time.Duration(first.RetryAfter) * time.Second)
				synctest.Wait()
				if o, v := take(c.node(i+2), c.rule, subject, 1); o != Admitted || first.RetryAfter < 5*seconds || first.RetryAfter > 7*seconds+1 {
					t.Errorf("%d in %d s: after %d s: %+v", limit, seconds, first.RetryAfter, v)
				}
			}
		})
	}
}

func TestDebt_OutlivesRestarts(t *testing.T) {
	t.Parallel()
	withDebtors(t, 86400, func(t *testing.T, c *debtors) {
		c.node(0).Spend(c.charge(350))
		path := filepath.Join(c.dirs[0], debt.DebtsName)
		killed, err := os.ReadFile(path) // what kill -9 would leave
		if err != nil {
			t.Fatal(err)
		}
		c.wantDebt(250)
		for i := range 3 {
			c.node(i).Close()
		}
		os.WriteFile(path, killed, 0o600)
		os.Remove(filepath.Join(c.dirs[2], debt.DebtsName))
		for i := range 3 {
			c.open(t, i, c.configure)
		}
		time.Sleep(5 * time.Second)
		var parts []Explanation
		for i := range 3 {
			e, _ := c.node(i).Explain(c.charge(1).Bucket, c.rule)
			if o, _ := take(c.node(i), c.rule, "s", 1); o != Refused || e.Debt != 250 {
				t.Errorf("node %d: outcome %d with a debt of %d, want a refusal and 250", i, o, e.Debt)
			}
			parts = append(parts, e)
		}
		if sum := Sum(parts, 1); sum.Debt != 250 || time.Until(time.UnixMilli(sum.NextMillis)) < 24*time.Hour {
			t.Errorf("explained as %+v", sum)
		}
	})
}

func TestDebt_EndsWithAReset(t *testing.T) {
	t.Parallel()
	withDebtors(t, 86400, func(t *testing.T, c *debtors) {
		c.node(0).Spend(c.charge(350))
		c.wantDebt(250)
		c.state.Resets = []Reset{{Bucket: c.charge(1).Bucket, Generation: 7}}
		for i := range 3 {
			c.node(i).SetState(c.state)
		}
		c.wantDebt(0)
		c.node(0).Spend(c.charge(100))
		c.wantDebt(3)
	})
}

func TestDebt_OfALostNodeCountsAndEnds(t *testing.T) {
	t.Parallel()
	withDebtors(t, 10, func(t *testing.T, c *debtors) {
		c.node(2).Spend(c.charge(350))
		c.node(2).Close()
		c.connect(2, nil)
		time.Sleep(23 * time.Second)
		if o, v := take(c.node(0), c.rule, "s", 1); o != Refused {
			t.Errorf("after 2.3 windows: %+v", v)
		}
		time.Sleep(23 * time.Second)
		if o, v := take(c.node(0), c.rule, "s", 1); o != Admitted || c.node(0).Stats().Debts != 0 {
			t.Errorf("after 4.6 windows: %+v", v)
		}
	})
}

func TestDebt_WhoseEndWasMissedIsAskedFor(t *testing.T) {
	t.Parallel()
	withDebtors(t, 30, func(t *testing.T, c *debtors) {
		l := c.node(0)
		stale := l.collector.PackNotes(l.instant(), debt.TypeDebts, []wire.DebtNote{{Bucket: c.charge(1).Bucket, Rule: c.rule, Units: 500, Idle: l.instant().Millis}})
		for _, want := range []Outcome{Refused, Admitted} { // the second time it is a replay
			c.node(1).Receive(c.names[0], stale[0])
			if v := c.node(1).Peek(c.charge(1)); v.Outcome != want {
				t.Errorf("%+v, want outcome %d", v, want)
			}
			time.Sleep(5 * time.Second)
		}
	})
}

func TestDebt_FloodStaysInItsPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openCluster(t, 1, nil).node(0)
		rl := Rule{Limit: 1, Window: 60, Algorithm: FixedWindow}
		charges, verdicts := []Charge{{Bucket: l.Bucket("p", rl, nil), Rule: rl, Cost: 5}}, make([]Verdict, 1)
		l.Spend(charges[0])
		for i := range 5000 {
			l.Spend(Charge{Bucket: l.Bucket("flood", rl, fmt.Append(nil, i)), Rule: rl, Cost: rule.MaxCost})
		}
		if s := l.Stats(); s.Debts > l.cfg.MaxBuckets || s.DebtsEvicted == 0 {
			t.Errorf("%d debts and %d evicted", s.Debts, s.DebtsEvicted)
		}
		if n := testing.AllocsPerRun(10_000, func() { l.Take(charges, verdicts) }); n != 0 || verdicts[0].Debt != 4 {
			t.Errorf("%+v with %v allocations, want a debt of 4 and none", verdicts[0], n)
		}
	})
}
