package rule

import "math/bits"

// These bounds are low enough that the limiter's sums cannot overflow an int64.
const (
	// MaxLimit is the highest limit or burst, in units.
	MaxLimit = int64(1e12)
	// MaxWindow is the longest window that is given as a duration, in seconds (31 days). Calendar windows can be longer.
	MaxWindow = int64(2_678_400)
	// MaxCost is the highest cost of a charge, in units.
	MaxCost = MaxLimit
	// MaxRefill is the upper bound on any computed refill time of a token bucket, in nanoseconds (about 31 years).
	MaxRefill = int64(1e18)
	// MaxWireUnit is the highest amount or time that a node accepts from a packet or a file.
	MaxWireUnit = int64(1) << 56
	// Forever is a time that is later than any clock reading.
	Forever = int64(1) << 62
)

// Unit is the number of milliunits in a unit. All counters hold milliunits. Token buckets refill and lend fractions of a unit,
// but windows move only whole units.
const Unit = 1000

// FloorToUnit rounds an amount toward zero to a multiple of Unit. The argument and the result are both milliunits.
func FloorToUnit(milli int64) int64 { return milli - milli%Unit }

// Instant is a reading of the wall clock and the monotonic clock at the same moment.
type Instant struct {
	// Millis is the wall clock in Unix milliseconds. It selects windows.
	Millis int64
	// Mono is the monotonic clock in nanoseconds. It refills token buckets and times the requests for loans. It keeps counting
	// while the machine is suspended.
	Mono int64
}

// CeilUnits converts milliunits to units, rounding up.
func CeilUnits(milli int64) int64 { return milli/Unit + int64(Bit(milli%Unit > 0)) }

// MulFloor returns ⌊a·b/c⌋ for a, b ≥ 0 and c > 0. If the quotient does not fit an int64, MulFloor returns the largest int64.
func MulFloor(a, b, c int64) int64 {
	hi, lo := bits.Mul64(uint64(a), uint64(b))
	if hi >= uint64(c) {
		return 1<<63 - 1
	}
	q, _ := bits.Div64(hi, lo, uint64(c))
	return int64(min(q, 1<<63-1))
}

// These durations govern leases, the loans of token buckets. They are measured on clocks that keep counting while the machine
// is suspended.
const (
	// LeaseNanos is how long a borrower may hold borrowed tokens, counted from the moment at which it asked for them.
	LeaseNanos = int64(1e9)
	// GraceNanos is the extra time that a lender waits after LeaseNanos before it takes its tokens back. The margin covers a
	// borrower that acts on an old clock reading, and clocks that run at different speeds.
	GraceNanos = int64(250e6)
)

// CeilDiv returns a/b rounded up, for a ≥ 0 and b > 0.
func CeilDiv(a, b int64) int64 { return (a + b - 1) / b }

// FloorDiv returns a/b rounded down, for b > 0. Unlike Go's division, it also rounds a negative quotient down.
func FloorDiv(a, b int64) int64 {
	q := a / b
	if a%b < 0 {
		q--
	}
	return q
}

// Bit returns 1 for true and 0 for false.
func Bit(b bool) byte {
	if b {
		return 1
	}
	return 0
}
