package limiter

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// beforeUpgrade starts three limiters in whose ledgers a test can leave counts of quotas, as an old release did.
func beforeUpgrade(t *testing.T) *quotaLog { return openQuotaLog(t, 3, nil) }

// rise applies the rise of the level to the log. No limiter knows of it yet.
func (q *quotaLog) rise() {
	heirs := map[string]string{}
	for _, l := range q.state.Leaves {
		heirs[l.Leaver] = l.Heir
	}
	q.commit(func(rules *quota.Rules) error {
		rules.BeginUpgrade(q.clock.ms.Load()+10_000, []quota.Roster{{Nodes: q.names}}, q.names, heirs)
		return nil
	})
}

// report tells these limiters of the rise, and waits until the log has their reports.
func (q *quotaLog) report(nodes ...int) {
	q.t.Helper()
	for _, i := range nodes {
		l, done := q.followers[i], make(chan struct{}, 1)
		l.SetState(q.state)
		ctx, cancel := context.WithCancel(context.Background())
		var loop sync.WaitGroup
		q.t.Cleanup(func() { cancel(); loop.Wait() })
		loop.Go(func() {
			l.quotas.ReportLedger(ctx, func(_ context.Context, data []byte) error {
				r, err := quota.Decode[quota.Report](data)
				if q.commit(func(rules *quota.Rules) error { return errors.Join(err, rules.Report(q.names[i], r)) }); r.Last {
					done <- struct{}{}
				}
				return nil
			})
		})
		select {
		case <-done:
		case <-time.After(30 * time.Second):
			q.t.Fatalf("node %d does not report", i)
		}
	}
}

var (
	perMonth = Rule{Limit: 300, Window: int64(calendar.Month), Algorithm: FixedWindow}
	perDay   = Rule{Limit: 300, Window: int64(calendar.Day), Algorithm: FixedWindow}
	in24h    = Rule{Limit: 300, Window: 86400, Algorithm: SlidingWindow}
)

func quotaCharge(l *Limiter, rl Rule, subject string, cost int64) Charge {
	return Charge{Bucket: l.Bucket("q", rl, []byte(subject)), Quota: QuotaOf("org", "q", rl, []byte(subject)), Rule: rl, Cost: cost}
}

// ledgerCharge is a charge of a quota that the ledger decides, as it did in an old release.
func ledgerCharge(l *Limiter, rl Rule, subject string, cost int64) Charge {
	c := quotaCharge(l, rl, subject, cost)
	c.Quota = QuotaID{}
	return c
}

// takeUnits repeats a charge until it is not admitted, and returns the number of admissions and the last verdict.
func takeUnits(l *Limiter, c Charge, most int64) (n int64, v Verdict) {
	verdicts := make([]Verdict, 1)
	for n < most && l.Take([]Charge{c}, verdicts) == Admitted {
		n++
	}
	return n, verdicts[0]
}

// spendUnits takes exactly this many units.
func spendUnits(t *testing.T, l *Limiter, c Charge, units int64) {
	t.Helper()
	if n, v := takeUnits(l, c, units); n != units {
		t.Fatalf("%d of %d units passed, then %+v", n, units, v)
	}
}

func spendInLedger(t *testing.T, l *Limiter, rl Rule, subject string, units int64) {
	t.Helper()
	spendUnits(t, l, ledgerCharge(l, rl, subject, 1), units)
}

func explained(l *Limiter, rl Rule, subject string) quota.Total {
	c := quotaCharge(l, rl, subject, 1)
	return quota.Sum([]quota.View{*l.quotas.Explain(c.Quota, c.Bucket, rl)}, 1)
}

func wantRest(t *testing.T, l *Limiter, rl Rule, subject string, want int64, reason Reason) {
	t.Helper()
	if n, v := takeUnits(l, quotaCharge(l, rl, subject, 1), rl.Limit+1); n != want || v.Reason != reason {
		t.Errorf("%+v of %q: %d passed, then %+v; want %d, then %v", rl, subject, n, v, want, reason)
	}
}

func TestUpgrade_RunningWindowsGoOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := beforeUpgrade(t)
		rules := []Rule{perMonth, perDay, in24h}
		for _, rl := range rules {
			spendInLedger(t, q.followers[0], rl, "a", 130) // with a loan
			spendInLedger(t, q.followers[1], rl, "a", 20)
		}
		q.stop(0, true)
		q.start(0, nil)
		q.rise()
		q.report(0, 1, 2)
		for _, rl := range rules {
			if v := q.followers[2].Peek(quotaCharge(q.followers[2], rl, "a", 1)); v.Remaining != 150 {
				t.Errorf("%+v before its first use: %+v, want 150 left", rl, v)
			}
			if total := explained(q.followers[2], rl, "a"); total.Used != 150 || total.Remaining != 150 {
				t.Errorf("%+v is explained as %+v, want 150 used", rl, total)
			}
			wantRest(t, q.followers[2], rl, "a", 150, ReasonUsedUp)
			wantRest(t, q.followers[1], rl, "new", 300, ReasonUsedUp)
		}
	})
}

// The last node misses the rise, and goes on with its ledger. It gets its own share and no loan.
func TestUpgrade_NodeThatLags(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := beforeUpgrade(t)
		spendInLedger(t, q.followers[0], perDay, "a", 10)
		q.rise()
		q.report(0, 1)
		q.move(t, q.clock.ms.Load()+60_000) // requests no longer wait for the report
		wantRest(t, q.followers[0], perDay, "a", 190, ReasonSilent)
		if total := explained(q.followers[0], perDay, "a"); total.Used != 200 || len(total.Doubts) != 1 || total.Doubts[0].Units != 100 {
			t.Errorf("explained as %+v, want 200 used and 100 in doubt", total)
		}
		spendUnits(t, q.followers[0], quotaCharge(q.followers[0], perDay, "b", 1), 1)
		if n, _ := takeUnits(q.followers[2], ledgerCharge(q.followers[2], perDay, "b", 1), 300); n != 100 {
			t.Errorf("the ledger admitted %d, want its share of 100", n)
		}
		spendInLedger(t, q.followers[2], perDay, "a", 30)
		q.report(2)
		wantRest(t, q.followers[1], perDay, "a", 70, ReasonUsedUp)
		wantRest(t, q.followers[1], perDay, "b", 199, ReasonUsedUp)
	})
}

func TestUpgrade_NodeWithoutCounts(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(q *quotaLog){
		"power cut": func(q *quotaLog) {
			q.start(2, func(c *Config) { c.BootID = "next" })
			q.report(2)
		},
		"removed": func(q *quotaLog) {
			q.mu.Lock()
			delete(q.nodes, q.names[2])
			q.mu.Unlock()
			q.commit(func(rules *quota.Rules) error { rules.Remove(q.names[2]); return nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				q := beforeUpgrade(t)
				spendInLedger(t, q.followers[2], perDay, "a", 150)
				q.stop(2, false) // first, so that it returns no loan any more
				lent := q.followers[0].ledgerNet(t, perDay, "a") + q.followers[1].ledgerNet(t, perDay, "a")
				q.rise()
				q.report(0, 1)
				lose(q)
				wantRest(t, q.followers[0], perDay, "a", 200-lent, ReasonUsedUp)
				q.state.HorizonMillis += 86_400_000
				q.move(t, q.clock.ms.Load()+86_400_000)
				wantRest(t, q.followers[0], perDay, "a", 300, ReasonUsedUp)
			})
		})
	}
}

// ledgerNet returns how many units of its share the node has used or lent.
func (l *Limiter) ledgerNet(t *testing.T, rl Rule, subject string) int64 {
	t.Helper()
	c := quotaCharge(l, rl, subject, 1)
	sh := &l.ledger.Shards[rule.ShardOf(&c.Bucket)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	if b := sh.Get(&c.Bucket); b != nil && len(b.Subwindows) > 0 {
		return b.Subwindows[0].Net() / 1000
	}
	return 0
}

func TestUpgrade_HeirReportsForTheNodeThatLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		wantRest(t, afterLeave(t, "boot"), in24h, "a", 255, ReasonUsedUp)
	})
}

// The share of the node that left is in doubt, but the heir's counts are exact.
func TestUpgrade_PowerCutOfTheNodeThatLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		wantRest(t, afterLeave(t, "next"), in24h, "a", 195, ReasonUsedUp)
	})
}

// afterLeave returns a limiter after the upgrade. Before it, one node has spent 40 units, has started again with this boot ID, and has
// left. Its heir has spent 5 units.
func afterLeave(t *testing.T, boot string) *Limiter {
	t.Helper()
	q := beforeUpgrade(t)
	spendInLedger(t, q.followers[2], in24h, "a", 40)
	spendInLedger(t, q.followers[0], in24h, "a", 5)
	q.stop(2, false)
	q.start(2, func(c *Config) { c.BootID = boot })
	var list bytes.Buffer
	err := q.followers[2].Leave()
	handoff, err2 := q.followers[2].WriteHandoff(&list)
	if err := errors.Join(err, err2, q.followers[0].StoreHandoff(q.names[2], handoff.List, &list)); err != nil {
		t.Fatal(err)
	}
	q.state.Leaves = []Leave{{Index: 2, Leaver: q.names[2], Heir: q.names[0], MarkMillis: handoff.MarkMillis, List: handoff.List}}
	q.rise()
	q.report(0, 1)
	return q.followers[1]
}

func TestUpgrade_DebtCountsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := beforeUpgrade(t)
		l := q.followers[0]
		for _, subject := range []string{"now", "later"} {
			l.Spend(ledgerCharge(l, perMonth, subject, 750))
		}
		q.rise()
		q.report(0, 1, 2)
		wantRest(t, q.followers[1], perMonth, "now", 0, ReasonDebt)
		for range 2 {
			q.move(t, perMonth.End(q.clock.ms.Load()/1000)*1000)
		}
		wantRest(t, q.followers[1], perMonth, "now", 150, ReasonUsedUp)
		wantRest(t, q.followers[1], perMonth, "later", 150, ReasonUsedUp)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if err := pollUntil(ctx, func() bool { return l.collector.Debts.Count() == 0 }); err != nil {
			t.Error(err)
		}
	})
}

func TestUpgrade_ResetsHold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := beforeUpgrade(t)
		l := q.followers[0]
		reset := func(subject string) {
			q.commit(func(rules *quota.Rules) error { rules.Reset(quotaCharge(l, perMonth, subject, 1).Quota); return nil })
		}
		for _, subject := range []string{"in the ledger", "unused", "adopted"} {
			spendInLedger(t, l, perMonth, subject, 50)
		}
		q.state.Resets = []Reset{{Bucket: quotaCharge(l, perMonth, "in the ledger", 1).Bucket, Generation: 7}}
		l.SetState(q.state)
		spendInLedger(t, l, perMonth, "in the ledger", 20)
		q.rise()
		q.report(1, 2)
		spendUnits(t, q.followers[1], quotaCharge(q.followers[1], perMonth, "adopted", 1), 1)
		reset("unused")
		reset("adopted")
		q.report(0)
		wantRest(t, l, perMonth, "in the ledger", 280, ReasonUsedUp)
		wantRest(t, l, perMonth, "unused", 300, ReasonUsedUp)
		wantRest(t, l, perMonth, "adopted", 300, ReasonUsedUp)
	})
}

func TestUpgrade_RestartedNodeLendsNothingToANodeThatLags(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := beforeUpgrade(t)
		q.rise()
		q.report(0, 1)
		q.move(t, q.clock.ms.Load()+60_000) // requests no longer wait for the report
		wantRest(t, q.followers[1], perDay, "a", 200, ReasonSilent)
		q.stop(0, false)
		wantRest(t, q.start(0, nil), perDay, "a", 0, ReasonSilent)
		if n, _ := takeUnits(q.followers[2], ledgerCharge(q.followers[2], perDay, "a", 1), 300); n != 100 {
			t.Errorf("the last node's ledger admitted %d, want its share of 100", n)
		}
	})
}

// With 4,096 buckets, a policy has room for 16 in each shard. The other subjects are counted together.
func TestUpgrade_OverflowBuckets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := beforeUpgrade(t)
		l := q.followers[0]
		const subjects = 2000
		for i := range subjects {
			spendInLedger(t, l, perDay, fmt.Sprint(i), 1)
		}
		q.rise()
		q.report(0, 1, 2)
		shared := 0
		for i := range subjects {
			v := l.Peek(quotaCharge(l, perDay, fmt.Sprint(i), 1))
			if v.Remaining > 299 {
				t.Fatalf("subject %d begins again: %+v", i, v)
			} else if v.Remaining < 299 {
				shared++
			}
		}
		if shared == 0 || shared > subjects-1024 {
			t.Errorf("%d subjects have a shared count", shared)
		}
	})
}

func TestUpgrade_LeavesNothingBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, units := range []int64{0, 1} {
			q := beforeUpgrade(t)
			spendInLedger(t, q.followers[0], perDay, "a", units)
			q.rise()
			q.report(0, 1, 2)
			if units > 0 {
				q.move(t, q.clock.ms.Load()+86_400_000)
				wantRest(t, q.followers[0], perDay, "a", 300, ReasonUsedUp)
			}
			q.values.Range(func(key, value any) bool {
				if prefix := key.(string)[0]; value.([]byte) != nil && (prefix == quota.UpgradePrefix || prefix == quota.PagePrefix) {
					t.Errorf("after %d units, the state still has %q", units, key)
				}
				return true
			})
		}
	})
}
