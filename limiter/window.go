package limiter

import "math/bits"

// Greatest values that the ledger works with. They leave room for every sum below in an int64.
const (
	maxLimit  = int64(1e12)
	maxWindow = int64(2_678_400)
	maxCost   = maxLimit
)

// grains is what a unit is made of. Token buckets gain and lend grains; windows move whole units only.
const grains = 1000

// whole rounds grains down to whole units.
func whole(g int64) int64 { return g - g%grains }

// instant is one reading of the clocks: Unix milliseconds, for windows, and monotonic nanoseconds, for token buckets and the
// ages of asks. The latter count while the machine is suspended.
type instant struct {
	ms   int64
	mono int64
}

// ceilUnits is the number of units in g grains, rounded up.
func ceilUnits(g int64) int64 { return g/grains + int64(btou(g%grains > 0)) }

// slidingParts is how many parts a sliding window has.
const slidingParts = 16

// grid divides time into numbered parts. A fixed window has one part.
type grid struct {
	span  span
	parts int64
}

func gridOf(s span, alg Algorithm) grid {
	if alg == SlidingWindow {
		return grid{s, slidingParts}
	}
	return grid{s, 1}
}

func (b *bucket) grid() grid { return gridOf(b.span, b.alg) }
func (r *Rule) grid() grid   { return gridOf(spanOf(r.Window), r.Algorithm) }

// length is that of a window, in milliseconds.
func (g grid) length() int64 { return g.span.length() }

// at is the number of the part that holds ms.
func (g grid) at(ms int64) int64 { return g.span.at(ms * g.parts) }

func (g grid) begin(n int64) int64 {
	if g.parts == 1 {
		return g.span.begin(n)
	}
	return g.aligned(n) + (n&(slidingParts-1)*int64(g.span)+slidingParts-1)/slidingParts
}

func (g grid) end(n int64) int64 {
	if g.parts == 1 {
		return g.span.end(n)
	}
	return g.begin(n + 1)
}

// aligned is the beginning of the fixed window that holds part n.
func (g grid) aligned(n int64) int64 {
	if g.parts == 1 {
		return g.span.begin(n)
	}
	return n &^ (slidingParts - 1) / slidingParts * int64(g.span)
}

// first and last are the earliest and the latest part that share a run with part n.
func (g grid) first(n int64) int64 { return n - g.parts + 1 }
func (g grid) last(n int64) int64  { return n + g.parts - 1 }

// mulFloor is ⌊a·b/c⌋, for a, b ≥ 0 and c > 0, if the quotient fits.
func mulFloor(a, b, c int64) int64 {
	hi, lo := bits.Mul64(uint64(a), uint64(b))
	if hi >= uint64(c) {
		return 1<<63 - 1
	}
	q, _ := bits.Div64(hi, lo, uint64(c))
	return int64(min(q, 1<<63-1))
}

// nearest is the part of window n that is nearest to ms.
func (g grid) nearest(n, ms int64) int64 { return min(max(g.at(ms), n*g.parts), g.last(n*g.parts)) }
