package limiter

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"sluice/limiter/allowance"
	"sluice/limiter/internal/sim"
	"sluice/limiter/quota"
	"sluice/limiter/quota/balance"
)

var (
	creditsName = quota.BalanceName{Organization: "org", Policy: "credits", By: quota.ByOwner, Subject: "a"}
	credits     = creditsName.ID()
	parallel    = QuotaOf("org", "parallel", Rule{Algorithm: Slots}, nil)
)

func (q *quotaLog) grant(reference string, amount int64) {
	q.commit(func(rules *quota.Rules) error {
		rules.ChangeBalance(&quota.BalanceChange{Name: creditsName, Create: true}, 100)
		rules.ChangeBalance(&quota.BalanceChange{Name: creditsName, Grant: &quota.NewGrant{Reference: reference, Amount: amount}}, 100)
		return nil
	})
}

func (q *quotaLog) statement() balance.Statement {
	var views []quota.View
	for _, l := range q.followers {
		views = append(views, *l.quotas.Explain(credits, BucketID{}, Rule{}))
	}
	newest := quota.Newest(views)
	s, _ := newest.Record.BalanceStatement(&newest.Book, 0, views)
	return s
}

func (q *quotaLog) changeHold(c quota.HoldChange) (outcome quota.Outcome) {
	c.Organization = "org"
	q.commit(func(rules *quota.Rules) error {
		outcome, _ = rules.ChangeHold(&c, 100)
		return nil
	})
	return outcome
}

// wantReason takes the charges, and checks the reason in the last verdict.
func wantReason(t *testing.T, l *Limiter, want Reason, charges ...Charge) []Charge {
	t.Helper()
	verdicts := make([]Verdict, len(charges))
	if outcome := l.Take(charges, verdicts); verdicts[len(charges)-1].Reason != want || (outcome == Admitted) != (want == 0) {
		t.Fatalf("got %+v, want the reason %d", verdicts, want)
	}
	return charges
}

func TestBalance_ParallelRequestsSpendExactlyTheGrant(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := openQuotaLog(t, 3, func(c *Config) { c.DrawWait = time.Second })
		q.grant("first", 5000)
		var total atomic.Int64
		var clients sync.WaitGroup
		for i := range 30 {
			clients.Go(func() {
				l, charges, verdicts := q.followers[i%3], []Charge{BalanceCharge(credits, 1)}, make([]Verdict, 1)
				for l.Take(charges, verdicts) == Admitted && total.Add(1) <= 5000 {
					l.Settle(&charges[0], 1)
				}
				if verdicts[0].Reason != ReasonBalance {
					t.Errorf("last verdict %+v", verdicts[0])
				}
			})
		}
		clients.Wait()
		if s := q.statement(); total.Load() != 5000 || s.Spent != 5000 || s.Remaining != 0 {
			t.Errorf("%d of 5000 passed: %+v", total.Load(), s)
		}
		q.grant("second", 7)
		wantReason(t, q.followers[1], 0, BalanceCharge(credits, 7))
	})
}

func TestBalance_Reasons(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := openQuotaLog(t, 2, func(c *Config) { c.DrawWait, c.Isolation = 300*time.Millisecond, Available })
		a, b := q.followers[0], q.followers[1]
		wantReason(t, a, ReasonBalance, SlotsCharge(parallel, 1), monthly(a, "a", 1, 1), BalanceCharge(credits, 1))
		q.grant("first", 100)
		running := wantReason(t, a, 0, SlotsCharge(parallel, 1), monthly(a, "a", 1, 1), BalanceCharge(credits, 60))
		wantReason(t, b, ReasonBalance, BalanceCharge(credits, 101))
		wantReason(t, b, ReasonHeld, BalanceCharge(credits, 41))
		wantReason(t, b, ReasonInFlight, SlotsCharge(parallel, 1))
		if s := q.statement(); s.Held != 60 || s.Remaining != 40 {
			t.Errorf("during the request: %+v", s)
		}
		a.Settle(&running[2], 130)
		if s := q.statement(); s.Held != 0 || s.Spent != 130 || s.Owed != 30 {
			t.Errorf("after a cost above the hold: %+v", s)
		}
		q.down.Store(true)
		q.grant("second", 1000)
		wantReason(t, b, ReasonDraw, BalanceCharge(credits, 50))
	})
}

func TestBalance_IsNotHeldWhileARequestWaitsForASlot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := openQuotaLog(t, 1, func(c *Config) { c.DrawWait = 300 * time.Millisecond })
		q.grant("first", 100)
		l := q.followers[0]
		wantReason(t, l, 0, SlotsCharge(parallel, 1), BalanceCharge(credits, 10))
		waits := l.Quotas().Stats().Waits
		var refused atomic.Bool
		go func() {
			defer refused.Store(true)
			verdicts := make([]Verdict, 2)
			if l.Take([]Charge{SlotsCharge(parallel, 1), BalanceCharge(credits, 90)}, verdicts); verdicts[0].Reason != ReasonInFlight {
				t.Errorf("got %+v, want a refusal by the slots", verdicts)
			}
		}()
		var most int64
		for tick := time.Tick(time.Millisecond); !refused.Load(); <-tick {
			if l.Quotas().Stats().Waits > waits {
				most = max(most, q.statement().Held)
			}
		}
		if most > 10 {
			t.Errorf("%d units were held, want only the 10 of the running request", most)
		}
	})
}

func TestBalance_BusyOneAllocatesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := openQuotaLog(t, 1, nil)
		q.grant("first", 1e9)
		l := q.followers[0]
		charges, verdicts := wantReason(t, l, 0, SlotsCharge(parallel, 5), BalanceCharge(credits, 1e4)), make([]Verdict, 2)
		q.stops[0]()
		allocations := testing.AllocsPerRun(1000, func() {
			l.Settle(&charges[0], 1)
			l.Settle(&charges[1], 1)
			if charges[1] = BalanceCharge(creditsName.ID(), 10); l.Take(charges, verdicts) != Admitted || l.quotas.Lease().Err() != nil {
				t.Fatalf("%+v", verdicts)
			}
		})
		if allocations > 0 && !sim.RaceEnabled {
			t.Errorf("%v allocations for each request", allocations)
		}
	})
}

func TestLease_EndsWithoutTheLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := openQuotaLog(t, 1, func(c *Config) { c.SlotLease = time.Second })
		l := q.followers[0]
		running := wantReason(t, l, 0, SlotsCharge(parallel, 1))
		lease := l.quotas.Lease()
		q.down.Store(true)
		select {
		case <-lease.Done():
		case <-time.After(20 * time.Second):
		}
		if err := context.Cause(lease); !errors.Is(err, ErrLeaseEnded) {
			t.Fatalf("the lease has ended with %v", err)
		}
		l.Refund(running)
		wantReason(t, l, ReasonDraw, SlotsCharge(parallel, 1))
	})
}

func TestTakeHold_TakesAllOrNothingAndIsSettledOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := openQuotaLog(t, 2, func(c *Config) { c.DrawWait = 500 * time.Millisecond })
		a, b := q.followers[0], q.followers[1]
		q.grant("first", 10_000)
		b.Refund(wantReason(t, b, 0, SlotsCharge(parallel, 1), BalanceCharge(credits, 1))) // b keeps allowances
		hold := func(id byte, units int64, want [3]Reason) {
			t.Helper()
			charges, v := []Charge{monthly(a, "a", 50_000, units), SlotsCharge(parallel, 1), BalanceCharge(credits, units)}, make([]Verdict, 3)
			outcome, err := a.quotas.TakeHold(charges, v, func(h *quota.Hold) (bool, error) {
				return q.changeHold(quota.HoldChange{ID: quota.HoldID{id}, Open: h, TTL: 1000}) == quota.Done, nil
			})
			if err != nil || [3]Reason{v[0].Reason, v[1].Reason, v[2].Reason} != want || (outcome == Admitted) != (want == [3]Reason{}) {
				t.Fatalf("hold %d: %v, %+v, %v", id, outcome, v, err)
			}
		}
		hold(1, 10_000, [3]Reason{})
		hold(2, 1, [3]Reason{0, ReasonInFlight, ReasonHeld})
		hold(3, 10_001, [3]Reason{0, 0, ReasonBalance})
		for i, want := range []quota.Outcome{quota.Done, quota.Repeated, quota.HoldSettled} {
			if got := q.changeHold(quota.HoldChange{ID: quota.HoldID{1}, Cost: 300 + int64(i/2)}); got != want {
				t.Errorf("settlement %d: %q, want %q", i, got, want)
			}
		}
		if s, v := q.statement(), b.Peek(monthly(b, "a", 50_000, 1)); s.Spent != 300 || s.Held != 0 || v.Remaining != 49_700 {
			t.Errorf("the balance is %+v, and the quota %+v", s, v)
		}
		hold(4, 9700, [3]Reason{})
	})
}

// The log's time moves only with commands for quotas, so it is old in a new or idle cluster.
func TestTakeHold_CountsInThePresentPeriod(t *testing.T) {
	t.Parallel()
	const threeMonths = 93 * 24 * 3600 * 1000
	for name, makeOld := range map[string]func(*quotaLog){
		"an idle cluster": func(q *quotaLog) { q.clock.ms.Add(threeMonths) },
		"before the first horizon": func(q *quotaLog) {
			q.noHorizon.Store(true)
			q.commit(func(*quota.Rules) error { return nil })
			time.AfterFunc(100*time.Millisecond, func() { q.noHorizon.Store(false) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := openQuotaLog(t, 1, nil)
				synctest.Wait()
				makeOld(q)
				if outcome := q.holdMonth(1); outcome != Admitted {
					t.Fatalf("the first hold got %v, want %v", outcome, Admitted)
				}
				time.Sleep(time.Second)
				q.changeHold(quota.HoldChange{ID: quota.HoldID{1}, Cost: 1000})
				if outcome := q.holdMonth(2); outcome != Refused {
					t.Errorf("a hold of a used-up quota got %v, want %v", outcome, Refused)
				}
			})
		})
	}
}

func TestTakeHold_IsUndecidedWhileTheLogsTimeStaysOld(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := openQuotaLog(t, 1, nil)
		synctest.Wait()
		q.noHorizon.Store(true)
		q.commit(func(*quota.Rules) error { return nil })
		if outcome := q.holdMonth(1); outcome != Undecided {
			t.Errorf("got %v, want %v", outcome, Undecided)
		}
	})
}

// holdMonth asks the first node to hold the whole of a monthly quota of 1000.
func (q *quotaLog) holdMonth(id byte) Outcome {
	l := q.followers[0]
	outcome, err := l.quotas.TakeHold([]Charge{monthly(l, "a", 1000, 1000)}, make([]Verdict, 1), func(h *quota.Hold) (bool, error) {
		return q.changeHold(quota.HoldChange{ID: quota.HoldID{id}, Open: h, TTL: 60_000}) == quota.Done, nil
	})
	if err != nil {
		q.t.Error(err)
	}
	return outcome
}

func TestTake_SlotAndBalanceShareOneWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := openQuotaLog(t, 1, func(c *Config) { c.DrawWait = allowance.MaxWait })
		q.grant("first", 100)
		l := q.followers[0]
		running := wantReason(t, l, 0, SlotsCharge(parallel, 1), BalanceCharge(credits, 100))
		const slotWait = 1200 * time.Millisecond
		began := time.Now()
		defer time.AfterFunc(slotWait, func() { l.Refund(running[:1]) }).Stop()
		outcome := l.Take([]Charge{SlotsCharge(parallel, 1), BalanceCharge(credits, 1)}, make([]Verdict, 2))
		if took := time.Since(began); outcome == Admitted || took >= slotWait+allowance.MaxWait {
			t.Errorf("got %v after %v, want a refusal after %v", outcome, took, allowance.MaxWait)
		}
	})
}

func TestPrepare_CatchesUpWithANewBalance(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := openQuotaLog(t, 1, nil)
		l, c := q.followers[0], BalanceCharge(credits, 30)
		wantReason(t, l, ReasonBalance, c)
		q.stops[0]()
		ctx, cancel := context.WithCancel(t.Context())
		var loop sync.WaitGroup
		defer loop.Wait()
		defer cancel()
		loop.Go(func() {
			l.quotas.Sync(ctx, func(ctx context.Context, data []byte) {
				q.grant("first", 100) // the node learns of the balance only with its next Sync
				q.apply(ctx, 0, data)
			})
		})
		if v := l.Prepare(c); v.Outcome != Admitted {
			t.Fatalf("got %+v", v)
		}
		if v := l.Spend(c); v.Remaining != 70 {
			t.Errorf("got %+v, want 70 remaining", v)
		}
		q.down.Store(true)
		other := creditsName
		other.Subject = "b"
		if v := l.Prepare(BalanceCharge(other.ID(), 1)); v.Outcome != Undecided {
			t.Errorf("an unknown balance without the log: got %+v", v)
		}
	})
}

func TestTakeHold_KeepsTheBoundOnRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := openQuotaLog(t, 1, func(c *Config) { c.MaxQuotas = 1 })
		l := q.followers[0]
		known := monthly(l, "a", 10, 1)
		for i, step := range []struct {
			charge Charge
			want   Reason
		}{{known, 0}, {monthly(l, "b", 10, 1), ReasonRoom}, {SlotsCharge(parallel, 1), ReasonRoom}, {known, 0}} {
			v := make([]Verdict, 1)
			outcome, err := l.quotas.TakeHold([]Charge{step.charge}, v, func(h *quota.Hold) (bool, error) {
				return q.changeHold(quota.HoldChange{ID: quota.HoldID{byte(i)}, Open: h, TTL: 1000}) == quota.Done, nil
			})
			if err != nil || v[0].Reason != step.want || (outcome == Admitted) != (step.want == 0) {
				t.Errorf("hold %d: %v, %+v, %v", i, outcome, v, err)
			}
		}
	})
}

func BenchmarkTake_WithABalance(b *testing.B) {
	for extra, name := range []string{"rate", "rate+balance"} {
		b.Run(name, func(b *testing.B) {
			q := openQuotaLog(b, 1, nil)
			q.grant("first", 1e12)
			l, rl := q.followers[0], Rule{Limit: 1e12, Window: 60, Algorithm: FixedWindow}
			charges := []Charge{{Bucket: l.Bucket("rate", rl, nil), Rule: rl, Cost: 1}, BalanceCharge(credits, 1)}[:1+extra]
			verdicts := make([]Verdict, len(charges))
			b.ReportAllocs()
			for b.Loop() {
				if l.Take(charges, verdicts) != Admitted {
					b.Fatalf("%+v", verdicts)
				}
				if extra > 0 {
					l.Settle(&charges[1], 1)
				}
			}
			b.ReportMetric(float64(l.Quotas().Stats().Waits)/float64(b.N), "waits/op")
		})
	}
}
