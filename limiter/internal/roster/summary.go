package roster

import "bytes"

// SpendSummary is what some nodes have spent. Durations are nanoseconds from when it was made.
type SpendSummary struct {
	Nodes []string // the first one made it; the others have left
	Known int64    // how far back it reaches
	Due   int64    // when all buckets in cells are full again
	Taken int64    // Unix milliseconds
	Ages  []byte   // by the low bits of TokenTag: the least ageCode. A power of two

	// Of a whole cluster: the monotonic times of the question and of the last answer, and the roster's index.
	At, Ended int64
	Roster    uint64
}

func (c *SpendSummary) Widen(cells int) {
	if cells > len(c.Ages) {
		c.Ages = bytes.Repeat(c.Ages, cells/len(c.Ages))
	}
}

func (c *SpendSummary) Merge(d *SpendSummary) {
	c.Nodes, c.Known, c.Due = append(c.Nodes, d.Nodes...), min(c.Known, d.Known), max(c.Due, d.Due)
	c.Widen(len(d.Ages))
	for i := range c.Ages {
		c.Ages[i] = min(c.Ages[i], d.Ages[i&(len(d.Ages)-1)])
	}
}
