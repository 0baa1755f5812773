package roster

import "bytes"

// Census is what some nodes have spent. Durations are nanoseconds from when it was made.
type Census struct {
	Nodes []string // the first one made it; the others have left
	Known int64    // how far back it reaches
	Due   int64    // when all buckets in cells are full again
	Taken int64    // Unix milliseconds
	Cells []byte   // by the low bits of TokenTag: the least ageCode. A power of two

	// Of a whole cluster: the monotonic times of the question and of the last answer, and the roster's index.
	At, Ended int64
	Roster    uint64
}

func (c *Census) Widen(cells int) {
	if cells > len(c.Cells) {
		c.Cells = bytes.Repeat(c.Cells, cells/len(c.Cells))
	}
}

func (c *Census) Merge(d *Census) {
	c.Nodes, c.Known, c.Due = append(c.Nodes, d.Nodes...), min(c.Known, d.Known), max(c.Due, d.Due)
	c.Widen(len(d.Cells))
	for i := range c.Cells {
		c.Cells[i] = min(c.Cells[i], d.Cells[i&(len(d.Cells)-1)])
	}
}
