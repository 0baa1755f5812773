package tokenbucket_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/tokenbucket"
)

func TestAgeCode_RoundsDown(t *testing.T) {
	for range 10_000 {
		age := rand.Int64N(rule.MaxRefill) >> rand.IntN(32)
		if got := tokenbucket.AgeOf(tokenbucket.AgeCode(age)); got > age || got < age-age/8-1e9 || tokenbucket.AgeCode(age) == tokenbucket.AgeUntouched {
			t.Fatalf("%d reads back as %d", age, got)
		}
	}
}

func FuzzSpendSummary(f *testing.F) {
	f.Add(tokenbucket.EncodeSummary((&roster.SpendSummary{Nodes: []string{"a", "b"}, Known: 5e9, Due: 1, Ages: []byte{3, 255}})))
	f.Fuzz(func(t *testing.T, b []byte) {
		c := tokenbucket.DecodeSummary(b)
		if c == nil {
			return
		}
		if quiet, _ := tokenbucket.IdleFor(c, 7); quiet > c.Known || !bytes.Equal(tokenbucket.EncodeSummary(tokenbucket.DecodeSummary(tokenbucket.EncodeSummary(c))), tokenbucket.EncodeSummary(c)) {
			t.Fatalf("%+v", c)
		}
	})
}
