package rule

import (
	"math/rand/v2"
	"testing"
)

// Subwindows follow each other without a gap, and any 16 of them last exactly one window.
func TestGrid_Parts(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(3, 4))
	for range 20_000 {
		g := NewGrid(Span((1+rng.Int64N(MaxWindow)>>rng.IntN(24))*1000), Algorithm(1+rng.IntN(2)))
		ms := rng.Int64N(1<<42) - 1<<40
		n := g.At(ms)
		if g.Begin(n) > ms || g.End(n) <= ms || g.At(g.Begin(n)) != n || g.At(g.End(n)-1) != n || g.End(g.Last(n))-g.Begin(n) != g.Length() {
			t.Fatalf("%+v at %d: part %d from %d to %d", g, ms, n, g.Begin(n), g.End(n))
		}
	}
}
