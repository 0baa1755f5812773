package limiter

import "math/bits"

// A peer that spends a little in many parts would take a byte for each, and three more to name them. The dense form gives each
// part only as many bits as the largest count needs:
//
//	dense     (bits for each part less 1)<<5 | number of parts (1 byte) · units used in each part, the newest in the lowest bits

// denseWidth returns the bits that each part takes in the dense form, or 0 if that form does not fit c or saves nothing.
func (c *counters) denseWidth() int {
	var all int64
	inUse := 0
	for _, p := range c.parts[:c.ages] {
		if p.used%grains != 0 {
			return 0
		}
		all |= p.used / grains
		inUse += int(btou(p.used != 0))
	}
	width := bits.Len64(uint64(all))
	if width > 8 || (c.ages*width+7)/8 >= inUse {
		return 0
	}
	return width
}

// appendDense writes the counts of c without the units used, and then these in the dense form.
func appendDense(p []byte, c *counters, width int) []byte {
	rest := *c
	for age, part := range c.parts[:c.ages] {
		rest.parts[age].used, rest.parts[age].net = 0, part.net-part.used
	}
	p = append(appendCounts(p, &rest), byte((width-1)<<5|c.ages))
	var waiting uint64
	held := 0
	for _, part := range c.parts[:c.ages] {
		waiting |= uint64(part.used/grains) << held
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
func (u *unpacker) dense(c *counters) {
	head := int(u.byte())
	width := head>>5 + 1
	var waiting uint64
	held := 0
	for age := range head & 31 {
		if held < width {
			waiting, held = waiting|uint64(u.byte())<<held, held+8
		}
		used := int64(waiting&(1<<width-1)) * grains
		waiting, held = waiting>>width, held-width
		c.set(int64(age), used, c.parts[age].net+used)
	}
}
