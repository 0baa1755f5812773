package limiter

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"
	"testing/synctest"

	"sluice/limiter/internal/sim"
)

func benchLimiter(tb testing.TB) *Limiter {
	tb.Helper()
	l, err := Open(Config{NodeID: "a", Dir: tb.TempDir(), MaxBuckets: 100_000})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := l.Close(); err != nil {
			tb.Error(err)
		}
	})
	l.SetState(State{HorizonMillis: 1 << 50, Strict: true, Rosters: []Roster{{Index: 1, Nodes: []string{"a", "b", "c"}}}})
	return l
}

func TestTake_AllocatesNothing(t *testing.T) {
	if sim.RaceEnabled {
		t.Skip("the race detector allocates")
	}
	t.Run("alone", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { allocatesNothing(t, benchLimiter(t)) })
	})
	t.Run("heir", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { allocatesNothing(t, benchHeir(t)) })
	})
}

// benchHeir is a limiter that inherited the share and the handoff of another node.
func benchHeir(tb testing.TB) *Limiter {
	tb.Helper()
	l := benchLimiter(tb)
	leaver, err := Open(Config{NodeID: "b", Dir: tb.TempDir(), MaxBuckets: 100_000})
	if err != nil {
		tb.Fatal(err)
	}
	defer leaver.Close()
	state := State{HorizonMillis: 1 << 50, Strict: true, Rosters: []Roster{{Index: 1, Nodes: []string{"a", "b", "c"}}}}
	leaver.SetState(state)
	for i := range 1000 {
		take(leaver, Rule{Limit: 1_000_000, Window: 3600, Algorithm: SlidingWindow}, fmt.Sprint(i), 1)
	}
	var list bytes.Buffer
	if err := leaver.Leave(); err != nil {
		tb.Fatal(err)
	}
	q, err := leaver.WriteHandoff(&list)
	if err != nil {
		tb.Fatal(err)
	}
	if err := l.StoreHandoff("b", q.List, &list); err != nil {
		tb.Fatal(err)
	}
	state.Leaves = []Leave{{Index: 2, Leaver: "b", Heir: "a", MarkMillis: q.MarkMillis, List: q.List}}
	l.SetState(state)
	if l.Stats().Inherited != 1 {
		tb.Fatal("nothing inherited")
	}
	return l
}

func allocatesNothing(t *testing.T, l *Limiter) {
	for _, alg := range []Algorithm{FixedWindow, SlidingWindow, TokenBucket} {
		open, shut := Rule{Limit: 1_000_000, Window: 3600, Algorithm: alg}, Rule{Limit: 0, Window: 3600, Algorithm: alg}
		if alg == TokenBucket {
			open.Burst, shut.Burst = 1_000_000, 1
		}
		subject := []byte("subject")
		for name, rule := range map[string]Rule{"admitted": open, "refused": shut} {
			var v [2]Verdict
			charges := make([]Charge, 2)
			want := Admitted
			if rule.Limit == 0 {
				want = Refused
			}
			if n := testing.AllocsPerRun(1000, func() {
				charges[0] = Charge{Bucket: l.Bucket("one", rule, subject), Rule: rule, Cost: 1, Tenant: 7}
				charges[1] = Charge{Bucket: l.Bucket("a policy with a name that is longer than most", rule, subject), Rule: rule, Cost: 1}
				if o := l.Take(charges, v[:]); o != want {
					t.Fatalf("%s: %v %+v", name, o, v)
				}
				l.Peek(charges[0])
				l.TryTake(charges, v[:])
			}); n != 0 {
				t.Errorf("%s, algorithm %d: %v allocations", name, alg, n)
			}
		}
	}
}

func BenchmarkTake(b *testing.B) {
	l := benchLimiter(b)
	for _, alg := range []Algorithm{FixedWindow, SlidingWindow, TokenBucket} {
		for name, limit := range map[string]int64{"admitted": 1e12, "refused": 0} {
			for _, keys := range []int{1, 10_000} {
				b.Run(fmt.Sprintf("alg=%d/%s/keys=%d", alg, name, keys), func(b *testing.B) {
					rule := Rule{Limit: limit, Window: 3600, Algorithm: alg}
					if alg == TokenBucket {
						rule.Burst = max(limit, 1)
					}
					ids := make([]BucketID, keys)
					for i := range ids {
						ids[i] = l.Bucket("p", rule, binary.BigEndian.AppendUint64(nil, uint64(i)))
					}
					b.ReportAllocs()
					b.RunParallel(func(pb *testing.PB) {
						var c [1]Charge
						var v [1]Verdict
						for i := 0; pb.Next(); i++ {
							c[0] = Charge{Bucket: ids[i%keys], Rule: rule, Cost: 1, Tenant: 7}
							l.Take(c[:], v[:])
						}
					})
				})
			}
		}
	}
}

func BenchmarkBucket(b *testing.B) {
	l := benchLimiter(b)
	subject := []byte("key_01hzx3v8q4w2y6n5t7r9p1m3k5")
	b.ReportAllocs()
	for b.Loop() {
		l.Bucket("api_key", Rule{Limit: 100, Window: 60, Algorithm: SlidingWindow}, subject)
	}
}
