package rule

import "math/bits"

// Greatest values that the ledger works with. They leave room for every sum below in an int64.
const (
	MaxLimit  = int64(1e12)
	MaxWindow = int64(2_678_400)
	MaxCost   = MaxLimit
)

// Unit is what a unit is made of. Token buckets gain and lend grains; windows move whole units only.
const Unit = 1000

// FloorToUnit rounds grains down to whole units.
func FloorToUnit(g int64) int64 { return g - g%Unit }

// Instant is one reading of the clocks: Unix milliseconds, for windows, and monotonic nanoseconds, for token buckets and the
// ages of asks. The latter count while the machine is suspended.
type Instant struct {
	Millis int64
	Mono   int64
}

// CeilUnits is the number of units in g grains, rounded up.
func CeilUnits(g int64) int64 { return g/Unit + int64(Bit(g%Unit > 0)) }

// MulFloor is ⌊a·b/c⌋, for a, b ≥ 0 and c > 0, if the quotient fits.
func MulFloor(a, b, c int64) int64 {
	hi, lo := bits.Mul64(uint64(a), uint64(b))
	if hi >= uint64(c) {
		return 1<<63 - 1
	}
	q, _ := bits.Div64(hi, lo, uint64(c))
	return int64(min(q, 1<<63-1))
}

// Times of a token bucket's loans, all on clocks that count suspend.
const (
	// LeaseNanos is how long after its own ask a receiver holds what it was lent.
	LeaseNanos = int64(1e9)
	// GraceNanos is how much later the donor takes it back: for readings of the clock that are acted on late, and clocks
	// that do not run equally fast.
	GraceNanos = int64(250e6)
)

// MaxRefill bounds the time that a verdict names: some 31 years.
const MaxRefill = int64(1e18)

func CeilDiv(a, b int64) int64 { return (a + b - 1) / b }

func FloorDiv(a, b int64) int64 {
	q := a / b
	if a%b < 0 {
		q--
	}
	return q
}

func Bit(b bool) byte {
	if b {
		return 1
	}
	return 0
}

const MaxWireUnit = int64(1) << 56

const Forever = int64(1) << 62
