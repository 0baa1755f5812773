package tokenbucket

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

func TestAgeCode_RoundsDown(t *testing.T) {
	for range 10_000 {
		age := rand.Int64N(rule.MaxRefill) >> rand.IntN(32)
		if got := ageOf(ageCode(age)); got > age || got < age-age/8-1e9 || ageCode(age) == cellUntouched {
			t.Fatalf("%d reads back as %d", age, got)
		}
	}
}

func FuzzCensus(f *testing.F) {
	f.Add(Encode((&roster.Census{Nodes: []string{"a", "b"}, Known: 5e9, Due: 1, Cells: []byte{3, 255}})))
	f.Fuzz(func(t *testing.T, b []byte) {
		c := DecodeCensus(b)
		if c == nil {
			return
		}
		if quiet, _ := quiet(c, 7); quiet > c.Known || !bytes.Equal(Encode(DecodeCensus(Encode(c))), Encode(c)) {
			t.Fatalf("%+v", c)
		}
	})
}
