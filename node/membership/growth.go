package membership

import "time"

// RosterGap is about how long a change of the roster takes. Meanwhile a node has only the smaller of its two shares of a token
// bucket, and the rest of the refill belongs to no node. Changes within this time add up.
const RosterGap = 5 * time.Second

// growth keeps a roster of three or more nodes from doubling within [RosterGap], which would halve the refill of all token
// buckets. A minority that returns never has to wait. The zero value is ready.
type growth struct {
	from int       // the size of the roster before the recent entries
	last time.Time // of the latest entry
}

// room returns how many nodes may now enter a roster of the given size.
func (g *growth) room(now time.Time, size int) int {
	if now.Sub(g.last) >= RosterGap {
		g.from = size
	}
	return max(2*g.from-1, g.from+2) - size
}
