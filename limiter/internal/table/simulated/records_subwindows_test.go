package simulated_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/window"
)

// Whatever store was the last, each subwindow's recorded net is at least its old or its new value. After the last store it is
// exact.
func TestRecords_PartsAreSafeAtEveryMoment(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 9))
	r := table.NewRecords(make([]uint64, mapped.HeaderWords+64*mapped.SlotWords), 64, "boot", 0)
	b, l := &table.Bucket{ID: rule.BucketID{1}, Span: 60_000, Alg: rule.SlidingWindow}, &table.Table{}
	read := func() *table.Bucket {
		_, restored, _, ok := table.OpenRecords(slices.Clone(r.Words), "boot")
		if !ok {
			t.Fatal("the records prove nothing")
		}
		got := &table.Bucket{Span: b.Span, Alg: b.Alg}
		for i := range restored {
			window.RestoreDigits(l, got, &restored[i])
		}
		return got
	}
	var before table.Subwindow
	r.Stored = func() {
		got := read()
		for _, w := range b.Subwindows {
			if net := got.Open(w.N).Net(); net < w.Net() && (w.N != before.N || net < before.Net()) {
				t.Fatalf("%+v is recorded as %d; before: %+v", w, net, before)
			}
		}
	}
	for step := range int64(1000) {
		w := b.Open(453_333_344 + step/8 - rng.Int64N(3)*rng.Int64N(12))
		before = *w
		*[]*int64{&w.Used, &w.Given, &w.Received}[rng.IntN(3)] = rng.Int64N(1<<rng.IntN(26)) * rule.Unit
		r.WriteSubwindow(b, w)
		if got := read().Open(w.N); got.Used != w.Used || got.Net() != w.Net() {
			t.Fatalf("%+v is recorded as %+v", w, got)
		}
		for len(b.Subwindows) > 18 || step == 999 && len(b.Subwindows) > 0 {
			n := b.Subwindows[0].N
			b.Subwindows = b.Subwindows[1:]
			r.WriteSubwindow(b, &table.Subwindow{N: n})
		}
	}
	if used, _ := r.Usage(); used != 0 {
		t.Errorf("%d slots are in use after all parts were dropped", used)
	}
}
