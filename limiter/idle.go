package limiter

import "slices"

// Idle returns the percentage of a limit that belongs to nodes which are in the newest roster no more, and have no heir there.
// It also returns when that ends, in Unix milliseconds. Both are 0 if no share is idle at ms.
func (s State) Idle(rule Rule, ms int64) (percent int, untilMillis int64) {
	if len(s.Rosters) == 0 || !validRule(&rule) || rule.Algorithm == TokenBucket {
		return 0, 0
	}
	g, present := rule.grid(), s.Rosters[len(s.Rosters)-1].Nodes
	now := g.at(ms)
	for i, r := range s.Rosters[:len(s.Rosters)-1] {
		last := g.at(s.Rosters[i+1].FromMillis - 1) // of the parts that r governs
		if g.begin(last+1) < s.Rosters[i+1].FromMillis {
			last++
		}
		if last < g.first(now) || g.begin(min(last, now)) < r.FromMillis {
			continue
		}
		gone := slices.DeleteFunc(slices.Clone(r.Nodes), func(node string) bool { return slices.Contains(present, bequeathed(s.Leaves, node)) })
		if len(gone) > 0 {
			percent, untilMillis = max(percent, 100*len(gone)/len(r.Nodes), 1), g.end(g.last(last))
		}
	}
	return percent, untilMillis
}

// absent reports whether the roster has given a peer up, and it is silent.
func (l *bucketTable) absent(v *view, peer uint16, t instant) bool {
	heard := l.peers.at(peer).heardAt.Load()
	return (heard == 0 || t.mono-heard > aliveNanos) && v.rosters[len(v.rosters)-1].position(peer) < 0
}
