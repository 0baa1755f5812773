package mapped

import (
	"math/bits"

	"sluice/limiter/internal/rule"
)

// This file encodes the counts of fixed windows for the records file.

const (
	// CountIsLent marks that the low 31 bits of a window's word hold the amount given, not the amount received. A count is stored as
	// a floating-point number (see scaleBits), and the marker is the exponent 31, which no real count has. Earlier releases
	// consider a file with this exponent damaged, and trust nothing in it.
	CountIsLent = 31 << scaleBits
	// lentBits is the width of the mantissa for the units given to peers. Up to two million units are stored exactly.
	lentBits = scaleBits - 5
)

// scaleBits is the width of the mantissa of an encoded count. A count is a floating-point number of 31 bits: a 5-bit binary
// exponent and a 26-bit mantissa. Counts of up to 67,000 units are exact.
const scaleBits = 26

// ScaleDown encodes v milliunits as a 31-bit count, rounding down.
func ScaleDown(v int64) uint64 {
	e := max(bits.Len64(uint64(v))-scaleBits, 0)
	return uint64(e)<<scaleBits | uint64(v)>>e
}

// ScaleUp encodes v milliunits as a 31-bit count, rounding up.
func ScaleUp(v int64) uint64 {
	x := ScaleDown(v)
	if Unscale(x) < v {
		// Round up. If the mantissa is all ones, the carry raises the exponent by 1 and leaves a mantissa of 0 instead of 100…0
		// in binary. The function Unscale restores that top bit.
		x++
	}
	return x
}

// Unscale decodes a result of ScaleDown or ScaleUp into milliunits.
func Unscale(x uint64) int64 {
	m, e := x&(1<<scaleBits-1), x>>scaleBits
	if e > 0 && m < 1<<(scaleBits-1) {
		m |= 1 << (scaleBits - 1)
	}
	return int64(m << e)
}

// ScaleLent encodes v, the milliunits given to peers, as CountIsLent | exponent | mantissa. It rounds down, and stores whole units.
func ScaleLent(v int64) uint64 {
	units := uint64(v / rule.Unit)
	e := max(bits.Len64(units)-lentBits, 0)
	return CountIsLent | uint64(e)<<lentBits | units>>e
}

// UnscaleLent decodes a result of ScaleLent into milliunits.
func UnscaleLent(x uint64) int64 {
	return int64(x&(1<<lentBits-1)) << (x >> lentBits & 31) * rule.Unit
}
