package doubt

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"sluice/limiter/internal/rule"
)

const start = int64(1_700_000_000_000)

var sliding = rule.Rule{Limit: 100, Window: 16, Algorithm: rule.SlidingWindow}

func open(t *testing.T, dir string, ms int64) *Counts {
	t.Helper()
	c := &Counts{}
	if err := c.Open(dir, 4000, ms); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func bucket(i int) rule.BucketID { return rule.BucketID{14: byte(i >> 8), 15: byte(i)} }

// The files are opened again without a Close, as after kill -9.
func TestCounts_AgreeWithAListOfPayments(t *testing.T) {
	for _, rl := range []rule.Rule{sliding, {Limit: 100, Window: 5, Algorithm: rule.FixedWindow}} {
		dir, g, random := t.TempDir(), rule.GridOf(&rl), rand.New(rand.NewPCG(1, 2))
		c, ms := open(t, dir, start), start
		var paid []Debit
		for step := range 3000 {
			ms += random.Int64N(700)
			c.Sweep(ms)
			if step%100 == 0 {
				c = open(t, dir, ms)
			}
			if step%7 == 6 {
				d := &paid[max(len(paid)-1-random.IntN(60), 0)]
				d.Units = -d.Units
				c.Apply(*d)
				d.Units = 0
			}
			d := Debit{Bucket: bucket(random.IntN(2)), Rule: rl, Millis: ms, Units: 1 + random.Int64N(4), Part: 20 + random.Int64N(3)}
			free := d.Part
			for _, p := range paid {
				if p.Bucket == d.Bucket && g.At(p.Millis) >= g.First(g.At(ms)) {
					free = max(free-p.Units, 0)
				}
			}
			got := c.Apply(d)
			d.Units = min(d.Units, free)
			if want := (Receipt{d.Units, free - d.Units}); got != want {
				t.Fatalf("%+v, step %d: got %+v, want %+v", rl, step, got, want)
			}
			paid = append(paid, d)
		}
		open(t, dir, ms+17_000)
		if left, _ := os.ReadDir(dir); len(left) > 0 {
			t.Errorf("files without a count remain: %v", left)
		}
	}
}

// A strict window frees each unit one window after it was paid. After kill -9, it frees none earlier.
func TestCounts_StrictWindowIsAnExactLog(t *testing.T) {
	const part = 20
	dir, g, random := t.TempDir(), rule.GridOf(&sliding), rand.New(rand.NewPCG(1, 3))
	var c *Counts
	var paid []Debit
	var openedAt int64
	for step, ms := 0, start; step < 3000; step++ {
		ms += random.Int64N(700)
		if step%300 == 0 {
			c, openedAt = open(t, dir, ms), ms
			c.Strict.Store(true)
		}
		c.Sweep(ms)
		if step%7 == 6 {
			d := &paid[max(len(paid)-1-random.IntN(20), 0)]
			d.Units = -d.Units
			c.Apply(*d)
			d.Units = 0
		}
		d := Debit{Rule: sliding, Millis: ms, Units: 1 + random.Int64N(4), Part: part}
		free := d.Part
		for _, p := range paid {
			last := p.Millis
			if last < openedAt {
				last = g.End(g.At(last)) // its stamp has ended with its process
			}
			free -= p.Units * int64(rule.Bit(last > ms-g.Length()))
		}
		got := c.Apply(d)
		d.Units = min(d.Units, max(free, 0))
		if want := (Receipt{d.Units, max(free, 0) - d.Units}); got != want {
			t.Fatalf("step %d: got %+v, want %+v", step, got, want)
		}
		paid = append(paid, d)
	}
}

func TestCounts_AFloodSparesOtherTenants(t *testing.T) {
	c := open(t, t.TempDir(), start)
	pay := func(tenant rule.Tenant, i int, ms int64) int64 {
		return c.Apply(Debit{Bucket: bucket(i), Rule: sliding, Tenant: tenant, Millis: ms, Units: 1, Part: 5}).Paid
	}
	passed := int64(0)
	for i := range 5000 {
		passed += pay(7, i, start)
	}
	if passed != 2000 || pay(8, 6000, start) != 1 || pay(0, 6001, start) != 1 || pay(7, 0, start) != 1 {
		t.Errorf("the flood got %d counts, want 2000; or another request found no room", passed)
	}
	for range rule.ShardCount {
		c.Sweep(start + 17_000)
	}
	if pay(7, 4999, start+17_000) != 1 {
		t.Error("no room after the counts have ended")
	}
}

func FuzzCounts(f *testing.F) {
	stored := make([]byte, 8*recordWords)
	stored[6] = 1 // the count has not ended
	f.Add(stored, uint8(rule.SlidingWindow), int64(60), int64(0), start, int64(3), int64(5), int64(0))
	f.Add(stored, uint8(rule.TokenBucket), int64(1), int64(9), start, int64(-3), int64(5), int64(1000))
	f.Fuzz(func(t *testing.T, file []byte, algorithm uint8, window, burst, ms, units, part, refill int64) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "limits.doubt-0"), file, 0o600); err != nil {
			t.Fatal(err)
		}
		c, rl := open(t, dir, start), rule.Rule{Limit: 9, Window: window, Algorithm: rule.Algorithm(algorithm), Burst: burst}
		d := Debit{Rule: rl, Millis: ms, Units: units, Part: part, RefillNanos: refill}
		if a, b := c.Apply(d), c.Apply(d); min(a.Paid, b.Paid, b.Free) < 0 || a.Paid > max(units, 0) || a.Paid+b.Paid > max(part, 0) {
			t.Errorf("%+v gave %+v and %+v", d, a, b)
		}
	})
}
