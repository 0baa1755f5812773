package quota

import (
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/rule"
)

// rollNaively moves on one part at a time.
func rollNaively(w Tally, part, limit int64) Tally {
	for ; w.Part < part; w.Part++ {
		paid := max(min(w.Owed, limit-sum(w.spent[:])-sum(w.out[:])), 0)
		w.spent[0], w.Owed = w.spent[0]+paid, w.Owed-paid
		for age := w.parts - 1; age > 0; age-- {
			w.spent[age], w.out[age] = w.spent[age-1], w.out[age-1]
		}
		w.spent[0], w.out[0] = 0, 0
	}
	return w
}

func TestTally_RollSkipsExactly(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	g := Parts{Grid: rule.NewGrid(16_000, rule.SlidingWindow)}
	for range 5000 {
		w := Tally{Part: 1000, parts: 1 + 15*random.Int64N(2), Owed: random.Int64N(1 + random.Int64N(500))}
		for range random.IntN(6) {
			w.spent[random.Int64N(w.parts)] = random.Int64N(15)
			w.out[random.Int64N(w.parts)] = random.Int64N(2) * random.Int64N(4)
		}
		part, limit := w.Part+random.Int64N(40*w.parts), random.Int64N(40)
		got := w
		got.Roll(part, limit)
		if want := rollNaively(w, part, limit); got != want {
			t.Fatalf("%+v rolls to %+v at the limit %d, want %+v", w, got, limit, want)
		}
		if limit == 0 {
			continue
		}
		cost, first := 1+random.Int64N(limit), w
		for first.Used()+cost > limit {
			first = rollNaively(first, first.Part+1, limit)
		}
		if got := g.At(w.NextPass(g, limit, cost)); got != first.Part {
			t.Fatalf("%+v lets %d of %d pass in part %d, want %d", w, cost, limit, got, first.Part)
		}
	}
}

// A strict window pays a debt as fast as one without a tail, and a skip over whole windows changes nothing.
func TestTally_RollWithATail(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	g := rule.NewGrid(10_000, rule.SlidingWindow).WithTail(true)
	for range 2000 {
		plain := Tally{Part: 1000, parts: g.Subwindows, Owed: random.Int64N(1 + random.Int64N(500))}
		w := Tally{Part: plain.Part, parts: g.Reach(), grid: g, Owed: plain.Owed}
		for range random.IntN(6) {
			part, units := w.Part-random.Int64N(w.parts), random.Int64N(15)
			w.bookAt(part, units, g.Begin(part)+random.Int64N(600))
			plain.Book(part, units)
		}
		part, limit := w.Part+random.Int64N(40*w.parts), random.Int64N(40)
		stepped := w
		for stepped.Part < part {
			stepped.Roll(stepped.Part+1, limit)
		}
		w.Roll(part, limit)
		plain.Roll(part, limit)
		if tail, _ := w.Tail(); w != stepped || w.Used()-tail != plain.Used() {
			t.Fatalf("at the limit %d: got %+v, want %+v, and without the tail %+v", limit, w, stepped, plain)
		}
	}
}

// One part at a time, this would take years.
func TestTally_RollSkipsALongDebt(t *testing.T) {
	const windows = int64(1) << 50
	w := Tally{parts: 16, Owed: 3*windows + 2}
	if w.Roll(16*windows, 3); w.Used() != 2 {
		t.Errorf("%d units are used, want 2: %+v", w.Used(), w)
	}
}
