package limiter

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// Whatever store was the last, each part's recorded net is at least its old or its new value. After the last store it is exact.
func TestRecords_PartsAreSafeAtEveryMoment(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 9))
	r := newRecords(make([]uint64, headerWords+64*slotWords), 64, "boot", 0)
	b, l := &bucket{id: BucketID{1}, span: 60_000, alg: SlidingWindow}, &ledger{}
	read := func() *bucket {
		_, restored, _, ok := openRecords(slices.Clone(r.words), "boot")
		if !ok {
			t.Fatal("the records prove nothing")
		}
		got := &bucket{span: b.span, alg: b.alg}
		for i := range restored {
			l.windows.restoreDigits(got, &restored[i])
		}
		return got
	}
	var before window
	r.stored = func() {
		got := read()
		for _, w := range b.wins {
			if net := got.open(w.n).net(); net < w.net() && (w.n != before.n || net < before.net()) {
				t.Fatalf("%+v is recorded as %d; before: %+v", w, net, before)
			}
		}
	}
	for step := range int64(1000) {
		w := b.open(453_333_344 + step/8 - rng.Int64N(3)*rng.Int64N(12))
		before = *w
		*[]*int64{&w.used, &w.given, &w.received}[rng.IntN(3)] = rng.Int64N(1<<rng.IntN(26)) * grains
		r.writePart(b, w)
		if got := read().open(w.n); got.used != w.used || got.net() != w.net() {
			t.Fatalf("%+v is recorded as %+v", w, got)
		}
		for len(b.wins) > 18 || step == 999 && len(b.wins) > 0 {
			n := b.wins[0].n
			b.wins = b.wins[1:]
			r.writePart(b, &window{n: n})
		}
	}
	if used, _ := r.usage(); used != 0 {
		t.Errorf("%d slots are in use after all parts were dropped", used)
	}
}
