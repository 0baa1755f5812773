package table

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// A peer that spends a little in many parts would take a byte for each, and three more to name them. The dense form gives each
// part only as many bits as the largest count needs:
//
//	dense     (bits for each part less 1)<<5 | number of parts (1 byte) · units used in each part, the newest in the lowest bits

// appendDense writes the counts of c without the units used, and then these in the dense form.
func appendDense(p []byte, c *wire.Counters, width int) []byte {
	rest := *c
	for age, part := range c.Subwindows[:c.Ages] {
		rest.Subwindows[age].Used, rest.Subwindows[age].Net = 0, part.Net-part.Used
	}
	p = append(wire.AppendCounts(p, &rest), byte((width-1)<<5|c.Ages))
	var waiting uint64
	held := 0
	for _, part := range c.Subwindows[:c.Ages] {
		waiting |= uint64(part.Used/rule.Unit) << held
		if held += width; held >= 8 {
			p, waiting, held = append(p, byte(waiting)), waiting>>8, held-8
		}
	}
	if held > 0 {
		p = append(p, byte(waiting))
	}
	return p
}

// dense adds the units used to c, whose other counts have been read.
func (u *unpacker) dense(c *wire.Counters) {
	head := int(u.byte())
	width := head>>5 + 1
	var waiting uint64
	held := 0
	for age := range head & 31 {
		if held < width {
			waiting, held = waiting|uint64(u.byte())<<held, held+8
		}
		used := int64(waiting&(1<<width-1)) * rule.Unit
		waiting, held = waiting>>width, held-width
		c.Set(int64(age), used, c.Subwindows[age].Net+used)
	}
}
