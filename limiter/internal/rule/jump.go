package rule

import "slices"

// MaxJumps is the most jumps in a [Loss]: one for each period that a node's clock history holds, and as many restored ones.
const MaxJumps = 24

// Jump says which counters a node has dropped as too old, before its clock jumped back. The node acted from FromMillis to ToMillis.
// It has dropped the counters of those subwindows that had been over for a whole window at UntilMillis. Times are Unix milliseconds.
//
// For example, a node runs until 12:10, and its clock then shows 15:00 for a moment. It may drop the hour from 12:00, but keeps the day.
type Jump struct {
	FromMillis, ToMillis, UntilMillis int64
	// MinWindowMillis says that the node acted only in subwindows that are longer than this.
	MinWindowMillis int64
	// AtMillis is when the node first reported the jump.
	AtMillis int64
	// Restored is true if the share was given back. What the dropped counters showed may be spent again.
	Restored bool
}

// Same reports whether two reports are about the same counters.
func (j Jump) Same(o Jump) bool {
	return j.FromMillis == o.FromMillis && j.ToMillis == o.ToMillis && j.UntilMillis == o.UntilMillis
}

// lastDropped returns the last subwindow of g that was dropped, if any from first to last was. Otherwise it returns NoneLost.
func (j *Jump) lastDropped(g Grid, first, last int64) int64 {
	end := min(g.At(j.ToMillis), g.At(j.UntilMillis-g.Length())-1)
	n := min(end, last)
	if n < first || g.End(n) < j.FromMillis || g.End(n)-g.Begin(n) <= j.MinWindowMillis {
		return NoneLost
	}
	return end
}

// Dropped reports whether a jump has cost the node the counters of a subwindow from first to last, even if the share was restored
// since. l may be nil.
func (l *Loss) Dropped(g Grid, first, last int64) bool {
	for i := 0; l != nil && i < len(l.Jumps); i++ {
		if l.Jumps[i].lastDropped(g, first, last) != NoneLost {
			return true
		}
	}
	return false
}

// RestoredJump reports whether the share that j has cost was given back. l may be nil.
func (l *Loss) RestoredJump(j Jump) bool {
	return l != nil && slices.ContainsFunc(l.Jumps, func(o Jump) bool { return o.Restored && o.Same(j) })
}

// LastDropped is like [State.LastLost], for the shares that jumps of a clock have cost. These can lie in the future. So a jump counts
// only if it affects a subwindow from first to n, or one that shares a window with n.
func (s *State) LastDropped(node string, g Grid, first, n int64) int64 {
	last := int64(NoneLost)
	for range len(s.Leaves) + 1 {
		l := s.LossOf(node)
		for i := 0; l != nil && i < len(l.Jumps); i++ {
			if j := &l.Jumps[i]; !j.Restored {
				last = max(last, j.lastDropped(g, first, g.Last(n)))
			}
		}
		leave := s.leaveOf(node)
		if leave == nil {
			break
		}
		node = leave.Heir
	}
	return last
}

// droppedUntil is like lostUntil, for a share that a jump of a clock has cost at the time ms. Token buckets follow the monotonic
// clock, so no jump affects them.
func (s *State) droppedUntil(node string, rl *Rule, first, ms int64) int64 {
	g := s.Grid(rl)
	if last := s.LastDropped(node, g, first, g.At(ms)); last >= first && rl.Algorithm != TokenBucket {
		return g.End(g.Last(last))
	}
	return 0
}
