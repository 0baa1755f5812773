package limiter

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/sim"
	"sluice/limiter/quota"
)

// quotaLog is a log without delay for the limiters of a testCluster. The simulator of package quota has the faults.
type quotaLog struct {
	*testCluster
	t    testing.TB
	dirs []string

	applying  sync.Mutex
	followers map[int]*Limiter
	stops     map[int]func()
	changes   []quota.Change
	values    sync.Map
	down      atomic.Bool // no Sync is applied
	noHorizon atomic.Bool // the log's time is 0, as in a new cluster
}

func (q *quotaLog) Get(key []byte) []byte {
	value, _ := q.values.Load(string(key))
	b, _ := value.([]byte)
	return b
}
func (q *quotaLog) Put(key, value []byte) {
	q.values.Store(string(key), value)
	q.changes = append(q.changes, quota.Change{Key: key, Value: value})
}
func (q *quotaLog) Delete(key []byte) { q.Put(key, nil) }

// openQuotaLog starts n limiters that follow one log. Call it in a synctest bubble, like openCluster.
func openQuotaLog(t testing.TB, n int, change func(*Config)) *quotaLog {
	q := &quotaLog{testCluster: openCluster(t, 0, nil), t: t, followers: map[int]*Limiter{}, stops: map[int]func(){}}
	for i := range n {
		q.names, q.dirs = append(q.names, fmt.Sprint("node-", i)), append(q.dirs, t.TempDir())
	}
	q.state.Rosters[0].Nodes = q.names
	for i := range n {
		q.start(i, change)
	}
	return q
}

func (q *quotaLog) start(i int, change func(*Config)) *Limiter {
	l := q.open(q.t, i, func(_ int, c *Config) {
		c.Dir, c.Incarnation, c.DrawWait = q.dirs[i], 0, 50*time.Millisecond
		if c.ReadQuotas = func(key []byte) ([]byte, error) { return q.Get(key), nil }; change != nil {
			change(c)
		}
	})
	q.applying.Lock()
	defer q.applying.Unlock()
	if err := l.quotas.Applied(nil); err != nil {
		q.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var loop sync.WaitGroup
	loop.Go(func() { l.quotas.Sync(ctx, func(ctx context.Context, data []byte) { q.apply(ctx, i, data) }) })
	q.followers[i], q.stops[i] = l, func() { cancel(); loop.Wait() }
	q.t.Cleanup(q.stops[i])
	return l
}

func (q *quotaLog) apply(ctx context.Context, i int, data []byte) {
	if q.down.Load() {
		<-ctx.Done()
		return
	}
	s, err := quota.Decode[quota.Sync](data)
	q.commit(func(rules *quota.Rules) error { return errors.Join(err, rules.Sync(q.names[i], s)) })
}

// commit applies a command, and tells all limiters.
func (q *quotaLog) commit(command func(*quota.Rules) error) {
	q.applying.Lock()
	defer q.applying.Unlock()
	q.changes = nil
	rules := quota.Open(q, 0)
	horizon := q.clock.ms.Load()
	if q.noHorizon.Load() {
		horizon = 0
	}
	rules.Advance(q.clock.ms.Load(), horizon)
	if err := errors.Join(command(rules), rules.Close()); err != nil {
		q.t.Error(err)
	}
	for _, l := range q.followers {
		if err := l.quotas.Applied(q.changes); err != nil {
			q.t.Error(err)
		}
	}
}

// stop ends a node without returning its allowances. If sealed is false, the files are as kill -9 leaves them.
func (q *quotaLog) stop(i int, sealed bool) {
	q.stops[i]()
	seal := filepath.Join(q.dirs[i], "limits.seal")
	open, err := os.ReadFile(seal)
	if err = errors.Join(err, q.followers[i].Close()); err == nil && !sealed {
		err = os.WriteFile(seal, open, 0o600)
	}
	if err != nil {
		q.t.Fatal(err)
	}
}

func monthly(l *Limiter, subject string, limit, cost int64) Charge {
	rl := Rule{Limit: limit, Window: int64(calendar.Month), Algorithm: FixedWindow}
	return Charge{Bucket: l.Bucket("q", rl, []byte(subject)), Quota: QuotaOf("org", "q", rl, []byte(subject)), Rule: rl, Cost: cost}
}

// spendAll takes single units until one is not admitted, and returns their number and the last verdict.
func spendAll(l *Limiter, subject string, limit, most int64) (n int64, v Verdict) {
	verdicts := make([]Verdict, 1)
	for n < most && l.Take([]Charge{monthly(l, subject, limit, 1)}, verdicts) == Admitted {
		n++
	}
	return n, verdicts[0]
}

func TestQuota_ParallelRequestsGetExactlyTheLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := openQuotaLog(t, 3, func(c *Config) { c.DrawWait = time.Second })
		var total atomic.Int64
		var clients sync.WaitGroup
		for i := range 12 {
			clients.Go(func() {
				n, v := spendAll(q.followers[i%3], "a", 2000, 2001)
				if total.Add(n); v.Reason != ReasonUsedUp || v.Remaining != 0 {
					t.Errorf("last verdict %+v", v)
				}
			})
		}
		if clients.Wait(); total.Load() != 2000 {
			t.Errorf("%d of 2000 passed", total.Load())
		}
	})
}

func TestQuota_CountsSurviveUnlessTheFileMayBeIncomplete(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, boot    string
		sealed, short bool
		want          int64
	}{
		{name: "kill -9", boot: "boot", want: 995},
		{name: "reboot", boot: "next", sealed: true, want: 995},
		{name: "power cut", boot: "next", want: 989}, // the first draw: one unit and 1 %
		{name: "a page is missing", boot: "boot", short: true, want: 989},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				q := openQuotaLog(t, 1, nil)
				l := q.followers[0]
				for i := range 1100 { // more than the first page holds
					c := monthly(l, fmt.Sprint(i), 1000, 1)
					l.TryTake([]Charge{c}, make([]Verdict, 1))
				}
				if n, v := spendAll(l, "a", 1000, 5); n != 5 {
					t.Fatalf("%d passed, then %+v", n, v)
				}
				q.stop(0, tt.sealed)
				if tt.short {
					if err := os.Remove(filepath.Join(q.dirs[0], quotaPrefix+"1")); err != nil {
						t.Fatal(err)
					}
				}
				l = q.start(0, func(c *Config) { c.BootID = tt.boot })
				verdicts := make([]Verdict, 1)
				if l.Take([]Charge{monthly(l, "a", 1000, tt.want)}, verdicts) != Admitted || verdicts[0].Remaining != 0 {
					t.Errorf("the last %d units: %+v", tt.want, verdicts[0])
				}
			})
		})
	}
}

func TestQuota_RequestTakesFromAllLimitsOrFromNone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := openQuotaLog(t, 1, nil).followers[0]
		perHour := Rule{Limit: 3, Window: 3600, Algorithm: FixedWindow}
		request := func(rate, small string) (Outcome, []Verdict) {
			verdicts := make([]Verdict, 3)
			return l.Take([]Charge{
				monthly(l, "large", 1000, 1), {Bucket: l.Bucket("r", perHour, []byte(rate)), Rule: perHour, Cost: 1}, monthly(l, small, 2, 1),
			}, verdicts), verdicts
		}
		for i, tt := range []struct {
			rate, small string
			want        Outcome
			left        [3]int64
		}{
			{"r", "s", Admitted, [3]int64{999, 2, 1}},
			{"r", "s", Admitted, [3]int64{998, 1, 0}},
			{"r", "s", Refused, [3]int64{998, 1, 0}},
			{"r", "t", Admitted, [3]int64{997, 0, 1}},
			{"r", "t", Refused, [3]int64{997, 0, 1}},
			{"x", "t", Admitted, [3]int64{996, 2, 0}},
		} {
			if got, v := request(tt.rate, tt.small); got != tt.want || [3]int64{v[0].Remaining, v[1].Remaining, v[2].Remaining} != tt.left {
				t.Fatalf("request %d: outcome %d with %+v, want %d with %v left", i, got, v, tt.want, tt.left)
			}
		}
	})
}

func TestQuota_RefundsAndCharges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := openQuotaLog(t, 1, nil).followers[0]
		verdicts := make([]Verdict, 1)
		advance := func() []Charge {
			paid := []Charge{monthly(l, "a", 100, 60)}
			if l.Take(paid, verdicts) != Admitted {
				t.Fatalf("advance: %+v", verdicts[0])
			}
			return paid
		}
		paid := advance()
		l.Refund(paid)
		l.Refund(paid)
		l.Settle(&advance()[0], 7)
		if v := l.Peek(monthly(l, "a", 100, 1)); v.Remaining != 93 {
			t.Errorf("after a refund and a cost of 7: %+v", v)
		}
		l.Settle(&advance()[0], 150)
		if v := l.Spend(monthly(l, "a", 100, 3)); v.Outcome != Refused || v.Reason != ReasonDebt || v.Debt != 60 {
			t.Errorf("after 160 of 100: %+v", v)
		}
	})
}

func TestQuota_SilentNodeKeepsOnlyItsAllowance(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := openQuotaLog(t, 2, nil)
		spendAll(q.followers[0], "a", 300, 1)
		q.stop(0, false)
		if n, v := spendAll(q.followers[1], "a", 300, 300); n != 296 || v.Outcome != Refused || v.Reason != ReasonSilent || v.RetryAfter != 1 {
			t.Errorf("%d passed, then %+v", n, v)
		}
	})
}

func TestQuota_WithoutTheLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// The first request draws 1 + 3 units. With Available, the node adds its half of the 296 that were free.
		for isolation, want := range map[Isolation]int64{Strict: 3, Available: 3 + 148} {
			q := openQuotaLog(t, 2, func(c *Config) { c.Isolation = isolation })
			spendAll(q.followers[1], "other", 300, 1)
			spendAll(q.followers[0], "a", 300, 1)
			q.down.Store(true)
			if n, v := spendAll(q.followers[0], "a", 300, 300); n != want || v.Outcome != Undecided || v.Reason != ReasonDraw {
				t.Errorf("isolation %d: %d passed, then %+v", isolation, n, v)
			}
		}
	})
}

func TestQuota_IsolatedRequestIsRefunded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := openQuotaLog(t, 1, func(c *Config) { c.Isolation = Available })
		l := q.followers[0]
		spendAll(l, "other", 300, 1)
		q.down.Store(true)
		paid, verdicts := []Charge{monthly(l, "without a record", 300, 200)}, make([]Verdict, 1)
		if l.Take(paid, verdicts) != Admitted {
			t.Fatalf("%+v", verdicts[0])
		}
		if l.Refund(paid); l.Peek(paid[0]).Remaining != 300 {
			t.Errorf("after the refund: %+v", l.Peek(paid[0]))
		}
	})
}

func TestQuota_DrainReturnsTheAllowances(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := openQuotaLog(t, 2, nil)
		spendAll(q.followers[0], "a", 300, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if err := errors.Join(q.followers[1].QuotaLog().Recount(ctx), q.followers[0].QuotaLog().Drain(ctx)); err != nil {
			t.Fatal(err)
		}
		q.stop(0, true)
		l, verdicts := q.followers[1], make([]Verdict, 1)
		if l.Take([]Charge{monthly(l, "a", 300, 299)}, verdicts) != Admitted {
			t.Errorf("the rest: %+v", verdicts[0])
		}
	})
}

// busyQuota returns a request with a rate and a large quota, as a function.
func busyQuota(tb testing.TB) func() {
	l := openQuotaLog(tb, 1, nil).followers[0]
	perHour, subject := Rule{Limit: 1e12, Window: 3600, Algorithm: SlidingWindow}, []byte("key_01HZX3V8K2M4N6P8R0T2V4X6Z8")
	month := Rule{Limit: 1e12, Window: int64(calendar.Month), Algorithm: FixedWindow}
	charges, verdicts := make([]Charge, 2), make([]Verdict, 2)
	return func() {
		charges[0] = Charge{Bucket: l.Bucket("r", perHour, subject), Rule: perHour, Cost: 1}
		charges[1] = Charge{Bucket: l.Bucket("q", month, subject), Quota: QuotaOf("org", "q", month, subject), Rule: month, Cost: 1}
		if l.Take(charges, verdicts) != Admitted {
			tb.Fatalf("%+v", verdicts)
		}
	}
}

func TestQuota_TakeAllocatesNothing(t *testing.T) {
	if sim.RaceEnabled {
		t.Skip("the race detector allocates")
	}
	synctest.Test(t, func(t *testing.T) {
		// Refills allocate in the background, but far less than once a request. AllocsPerRun rounds down.
		if allocs := testing.AllocsPerRun(20_000, busyQuota(t)); allocs != 0 {
			t.Errorf("%v allocations a request", allocs)
		}
	})
}

func BenchmarkTakeWithQuota(b *testing.B) {
	request := busyQuota(b)
	b.ReportAllocs()
	for b.Loop() {
		request()
	}
}
