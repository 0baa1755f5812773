package wire

import (
	"math/bits"

	"sluice/limiter/internal/rule"
)

// SentSubwindows is how many parts a node tells of: one more than a run, for a receiver whose clock is still in the part before.
const SentSubwindows = rule.SlidingSubwindows + 1

// Counters is what a node says of itself for one bucket: knowledge, never a right. It tells whom to ask, what Remaining is, and
// when asking is pointless. All but the limit is in grains.
type Counters struct {
	N       int64 // the newest part
	Limit   int64
	Base    int64 // base, wait and lost are those of its standing in part n
	Wait    uint8
	Lost    bool
	Inexact uint32 // a bit for each of the parts: see audit.go
	Ages    int    // parts[ages:] are zero
	// parts[i] is part n−i.
	Subwindows [SentSubwindows]struct{ Used, Net int64 }
}

const AllInexact = 1<<SentSubwindows - 1

// Set notes the counts of a part.
func (c *Counters) Set(age, used, net int64) {
	if used != 0 || net != 0 {
		c.Subwindows[age].Used, c.Subwindows[age].Net, c.Ages = used, net, max(c.Ages, int(age)+1)
	}
}

// SumWindow returns, for the run that ends with part n, what was used, the load of the parts before n, and the net of n.
func (c *Counters) SumWindow(g rule.Grid, n int64) (used, load, net int64) {
	for age := max(c.N-n, 0); age < min(c.N-n+g.Subwindows, int64(c.Ages)); age++ {
		p := &c.Subwindows[age]
		if used += p.Used; c.N-age == n {
			net = p.Net
		} else {
			load += max(p.Net, 0)
		}
	}
	return used, load, net
}

// TransferCounter is the cumulative number of grains that one incarnation of a donor has given to one incarnation of a receiver, in
// one part of one bucket. Only the donor raises it; the receiver merges by maximum, so that lost, repeated and
// reordered messages do no harm. The node's own present incarnation is the other end.
type TransferCounter struct {
	Value int64
	Inc   uint64 // the other end's incarnation
	Peer  uint16 // the other end
	Out   bool   // given by this node
	Kind  TransferKind
	After uint8 // a grant counts from so many parts after its own
}

type TransferKind uint8

const TransferGrant TransferKind = 1 // see stranded.go

// DenseWidth returns the bits that each part takes in the dense form, or 0 if that form does not fit c or saves nothing.
func (c *Counters) DenseWidth() int {
	var all int64
	inUse := 0
	for _, p := range c.Subwindows[:c.Ages] {
		if p.Used%rule.Unit != 0 {
			return 0
		}
		all |= p.Used / rule.Unit
		inUse += int(rule.Bit(p.Used != 0))
	}
	width := bits.Len64(uint64(all))
	if width > 8 || (c.Ages*width+7)/8 >= inUse {
		return 0
	}
	return width
}
