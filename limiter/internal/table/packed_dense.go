package table

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// This file has a compact encoding for the counts of a peer that spends a little in many subwindows. The usual encoding
// (wire.AppendCounts) takes a byte for each subwindow, and three more bytes to say which subwindows are present. The dense form
// gives each subwindow only as many bits as the largest count needs:
//
//	dense  (bits per subwindow − 1) <<5 | number of subwindows (1 byte) ·
//	       the units used in each subwindow, with the newest subwindow in the lowest bits

// appendDense appends the counts of c to p in two parts. First come all counts except the units used, in the usual encoding. The
// units used follow as bit fields, with width bits for each subwindow.
func appendDense(p []byte, c *wire.Counters, width int) []byte {
	rest := *c
	for age, counts := range c.Subwindows[:c.Ages] {
		rest.Subwindows[age].Used = 0
		rest.Subwindows[age].Net = counts.Net - counts.Used
	}
	p = append(wire.AppendCounts(p, &rest), byte((width-1)<<5|c.Ages))
	var bitBuf uint64
	bitCount := 0
	for _, counts := range c.Subwindows[:c.Ages] {
		bitBuf |= uint64(counts.Used/rule.Unit) << bitCount
		bitCount += width
		if bitCount >= 8 {
			p = append(p, byte(bitBuf))
			bitBuf >>= 8
			bitCount -= 8
		}
	}
	if bitCount > 0 {
		p = append(p, byte(bitBuf))
	}
	return p
}

// denseShape decodes the byte before the bit fields: the width of each field, and their number.
func (u *unpacker) denseShape() (width, ages int) {
	head := int(u.byte())
	return head>>5 + 1, head & 31
}

// dense decodes the units used, which appendDense wrote as bit fields, and adds them to c. The other counts of c must already be
// decoded.
func (u *unpacker) dense(c *wire.Counters) {
	width, ages := u.denseShape()
	var bitBuf uint64
	bitCount := 0
	for age := range ages {
		if bitCount < width {
			bitBuf |= uint64(u.byte()) << bitCount
			bitCount += 8
		}
		used := int64(bitBuf&(1<<width-1)) * rule.Unit
		bitBuf >>= width
		bitCount -= width
		c.Set(int64(age), used, c.Subwindows[age].Net+used)
	}
}
