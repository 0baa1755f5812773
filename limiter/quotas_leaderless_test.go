package limiter

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"sluice/limiter/internal/sim"
	"sluice/limiter/quota"
)

// periods makes all nodes report, and returns the periods of a monthly quota.
func (q *quotaLog) periods(subject string) (stored []quota.Statement) {
	q.t.Helper()
	ctx, cancel := context.WithTimeout(q.t.Context(), 30*time.Second)
	defer cancel()
	l := q.followers[0]
	if err := l.quotas.Recount(ctx); err != nil {
		q.t.Fatal(err)
	}
	q.applying.Lock()
	defer q.applying.Unlock()
	id := monthly(l, subject, 1, 1).Quota
	r, _ := quota.Decode[quota.Record](q.Get(quota.RecordKey(id)))
	if key := quota.PeriodKey(id, r.Part-1); q.Get(key) != nil {
		s, _ := quota.DecodeStatement(key, q.Get(key))
		stored = append(stored, s)
	}
	return r.Statements(id, l.Quotas().Book(), stored)
}

// threeHolders returns a cluster whose first node knows when the log is down. restart ends that node's process, and starts another.
func threeHolders(t *testing.T, isolation Isolation) (q *quotaLog, restart func(sealed bool, boot string) *Limiter) {
	q = openQuotaLog(t, 3, nil)
	restart = func(sealed bool, boot string) *Limiter {
		q.stop(0, sealed)
		return q.start(0, func(c *Config) {
			c.Isolation, c.BootID, c.Leaderless = isolation, boot, q.down.Load
		})
	}
	restart(true, "boot")
	for _, l := range q.followers {
		spendAll(l, "other", 300, 1)
	}
	return q, restart
}

// sellAtOnce returns how many of most requests under 300 a month pass. None may have to wait.
func sellAtOnce(t *testing.T, l *Limiter, owner string, most int64) (passed int64) {
	t.Helper()
	for range most {
		c := monthly(l, owner, 300, 1)
		c.Terms = Terms{Policy: &QuotaPolicy{Name: "q"}, Subject: QuotaSubject{Organization: "org", Owner: owner}}
		switch outcome, waits := l.TryTake([]Charge{c}, make([]Verdict, 1)); {
		case waits || outcome == Refused:
			t.Fatalf("%s gets the outcome %d, and waits: %t", owner, outcome, waits)
		case outcome == Admitted:
			passed++
		}
	}
	return passed
}

func TestQuota_ServesWithoutALeaderAcrossRestarts(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		sealed bool
		boot   string
	}{"orderly": {true, "next"}, "kill -9": {false, "boot"}, "power cut": {false, "next"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				q, restart := threeHolders(t, Available)
				other := q.followers[1]
				other.Take([]Charge{monthly(other, "known", 300, 30)}, make([]Verdict, 1))
				q.periods("known")
				q.down.Store(true)
				for _, stop := range []func(){q.stops[1], q.stops[2]} {
					stop()
				}
				sell := func(l *Limiter, most, known, unknown int64) {
					t.Helper()
					before := l.quotas.AdmittedInDoubt()
					got := []int64{sellAtOnce(t, l, "known", most), sellAtOnce(t, l, "new", most), int64(l.quotas.AdmittedInDoubt() - before)}
					if want := []int64{known, unknown, known + unknown}; !slices.Equal(got, want) {
						t.Fatalf("passed and in doubt: %v, want %v", got, want)
					}
				}
				sell(q.followers[0], 40, 40, 40)
				sell(restart(tt.sealed, tt.boot), 300, 50, 60)
				sell(restart(tt.sealed, tt.boot), 300, 0, 0)
				month := quota.GridOf(monthly(other, "new", 300, 1).Quota)
				q.clock.ms.Store(month.End(month.At(q.clock.ms.Load())))
				sell(q.followers[0], 7, 7, 7)

				q.stops[0]()
				q.down.Store(false)
				for i := 1; i < 3; i++ {
					q.stop(i, false)
					q.start(i, nil)
				}
				for range 2 { // the second process must not book them again
					restart(tt.sealed, tt.boot)
					for owner, first := range map[string]int64{"known": 120, "new": 100} {
						if got := q.periods(owner); len(got) != 2 || got[0].Served != first || got[0].Limit != 300 || got[1].Served != 7 {
							t.Errorf("%s has the periods %+v, want %d and 7 of 300", owner, got, first)
						}
					}
				}
				if id := monthly(other, "new", 300, 1).Quota; q.Get(append(quota.IndexOf("org", "new", "q"), id[:]...)) == nil {
					t.Error("invoices cannot find the new customer")
				}
				if v := q.followers[2].Peek(monthly(other, "new", 300, 1)); v.Remaining != 293 {
					t.Errorf("the new month has %+v", v)
				}
			})
		})
	}
}

func TestQuota_NothingWaitsWithoutALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for isolation, want := range map[Isolation][]Outcome{Strict: {Undecided, Undecided, Undecided}, Available: {Admitted, Admitted, Undecided}} {
			q, restart := threeHolders(t, isolation)
			l, verdicts := q.followers[0], make([]Verdict, 1)
			slot := SlotsCharge(QuotaOf("org", "slots", Rule{Algorithm: Slots}, nil), 1)
			if l.Take([]Charge{slot}, verdicts) != Admitted {
				t.Fatalf("the only slot: %+v", verdicts[0])
			}
			q.down.Store(true)
			l = restart(false, "boot")
			name := quota.BalanceName{Organization: "org"}
			for i, c := range []Charge{monthly(l, "a", 300, 1), slot, BalanceCharge(name.ID(), 1)} {
				if got, waits := l.TryTake([]Charge{c}, verdicts); got != want[i] || waits {
					t.Errorf("isolation %d, charge %d: %+v, waits: %t", isolation, i, verdicts[0], waits)
				}
			}
			if l.Take([]Charge{slot}, verdicts) == Admitted {
				t.Errorf("isolation %d: two requests have the only slot", isolation)
			}
		}
	})
}

func TestQuota_TakeWithoutALeaderAllocatesNothing(t *testing.T) {
	if sim.RaceEnabled {
		t.Skip("the race detector allocates")
	}
	synctest.Test(t, func(t *testing.T) {
		q, _ := threeHolders(t, Available)
		q.down.Store(true)
		l := q.followers[0]
		charges, verdicts := []Charge{monthly(l, "a", 1e9, 1)}, make([]Verdict, 1)
		if allocs := testing.AllocsPerRun(2000, func() { l.Take(charges, verdicts) }); allocs != 0 || verdicts[0].Outcome != Admitted {
			t.Errorf("%v allocations a request, with %+v", allocs, verdicts[0])
		}
	})
}
