package stamps

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/limiter/internal/rule"
)

var minute = rule.NewGrid(60_000, rule.SlidingWindow)

const start = 1_700_000_040_000

func all(l *Log) (list []Stamp) {
	for s, c := l.From(0); s.Units > 0; s = l.Next(&c) {
		list = append(list, s)
	}
	return list
}

func repacked(l *Log) (again Log) {
	if !l.Empty() {
		p := l.AppendPacked(nil, 0, 2*start)
		length, n := binary.Uvarint(p)
		again.Unpack(p[n:][:length], 0, 2*start)
	}
	return again
}

// The model is a plain list of the admissions. Without merging, the log must equal it. With merging, no unit may be earlier than in
// the model, or in another subwindow.
func TestLog_NeverShowsAUnitEarly(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 1))
		exact, grain, now := seed%2 == 0, int64(1), int64(start)
		if !exact {
			grain = 1 + rng.Int64N(5)
		}
		var l Log
		var model []Stamp
		for range 100 {
			now += rng.Int64N(1 << rng.IntN(12))
			switch op := rng.IntN(10); {
			case op == 0 && len(model) > 0:
				i := rng.IntN(len(model))
				l.Remove(model[i].Millis, minute.End(minute.At(model[i].Millis))-1, model[i].Units)
				model = slices.Delete(model, i, i+1)
			case op == 1:
				l = repacked(&l)
			case op == 2 && !exact:
				l.Merge(minute, now-rng.Int64N(5000))
			default:
				s := Stamp{now, 1 + rng.Int64N(1<<rng.IntN(10))}
				if op == 3 && !exact {
					s.Millis -= rng.Int64N(10_000)
				}
				l.Add(minute, minute.At(s.Millis), s, grain)
				model = append(model, s)
			}
			checkAgainst(t, &l, model, exact)
			if t.Failed() {
				t.Fatalf("seed %d: log %v, model %v", seed, all(&l), model)
			}
		}
	}
}

func checkAgainst(t *testing.T, l *Log, model []Stamp, exact bool) {
	t.Helper()
	sum := func(last int64) (units int64) {
		for _, s := range model {
			units += s.Units * int64(rule.Bit(s.Millis <= last))
		}
		return units
	}
	var shown, latest int64
	for _, s := range all(l) {
		shown += s.Units
		if s.Millis < latest || shown > sum(s.Millis) || (exact && l.Sum(0, s.Millis) != sum(s.Millis)) {
			t.Errorf("%d units up to %d, but the model has %d", shown, s.Millis, sum(s.Millis))
		}
		if before := minute.Begin(minute.At(s.Millis)) - 1; latest <= before && shown-s.Units != sum(before) {
			t.Errorf("%d units before the subwindow of %d, want %d", shown-s.Units, s.Millis, sum(before))
		}
		latest = s.Millis
	}
	if shown != sum(rule.Forever) || l.Latest() != latest {
		t.Errorf("%d units up to %d, want %d up to %d", shown, l.Latest(), sum(rule.Forever), latest)
	}
}

func TestLog_StaysSmall(t *testing.T) {
	var l Log
	for ms := int64(start); ms < start+minute.Length(); ms++ {
		l.Add(minute, minute.At(ms), Stamp{ms, 1}, 1)
	}
	if size, most := len(l.AppendPacked(nil, start, start+minute.Length())), maxBytes+rule.MaxReach*6; size > most {
		t.Errorf("%d bytes, want at most %d", size, most)
	}
	l.Merge(minute, start+minute.Length())
	if list := all(&l); len(list) != rule.SlidingSubwindows || l.Sum(0, rule.Forever) != minute.Length() {
		t.Errorf("after the merge: %v", list)
	}
}
