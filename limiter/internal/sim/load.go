package sim

import "sluice/limiter/internal/rule"

// This file generates the load of a schedule. It chooses the requests, their buckets and the nodes that receive them.

// takes executes an opTake step, which sends st.a requests.
func (s *Sim) takes(st Step) {
	for range st.a {
		var n *SimNode
		switch st.Node {
		case toAttacker:
			n = s.Nodes[s.victim%len(s.Nodes)]
		case toTurns:
			s.turn++
			n = s.Nodes[s.turn%len(s.Nodes)]
		case toAny:
			n = s.Nodes[s.Rng.IntN(len(s.Nodes))]
		case toZipf:
			n = s.Nodes[s.zipf(len(s.Nodes))]
		default:
			n = s.Nodes[st.Node%len(s.Nodes)]
		}
		var on []int
		switch st.other {
		case someBucket:
			on = []int{s.Rng.IntN(len(s.Buckets))}
		case zipfBucket:
			on = []int{s.zipf(len(s.Buckets))}
		case manyBuckets:
			on = s.Rng.Perm(len(s.Buckets))[:1+s.Rng.IntN(len(s.Buckets))]
		default:
			on = []int{st.other}
		}
		r := s.NewRequest(on, s.cost, s.Rng.IntN(4) == 0)
		r.stale = st.b
		if !n.Up || n.paused {
			s.victim++
			continue
		}
		if s.Attempt(n, r) != rule.Admitted {
			s.victim++
		}
	}
}

// cost returns a random cost for a request. limit is the most units that can pass at once.
func (s *Sim) cost(limit int64) int64 {
	switch s.Rng.IntN(10) {
	case 0:
		return 1 + s.Rng.Int64N(3)
	case 1:
		return 1 + s.Rng.Int64N(limit+1) // The cost can exceed the limit.
	case 2, 3, 4, 5:
		return 1 + s.Rng.Int64N(limit/16+1)
	}
	return 1 + limit/64
}

// zipf returns a random number from 0 to n−1. The number i has a weight of about 1/(i+1).
func (s *Sim) zipf(n int) int {
	i := 0
	for i < n-1 && s.Rng.IntN(i+2) > 0 && s.Rng.IntN(3) > 0 {
		i++
	}
	return i
}

// load adds a step with a few requests. pattern is a number from 0 to 7 that selects how they are spread over the nodes. The
// parameter sticky is the node that the client prefers.
func (g *planner) load(pattern, sticky int) {
	st := Step{Op: opTake, Node: sticky, other: g.pick(someBucket, someBucket, zipfBucket, manyBuckets), a: 1 + g.rng.Int64N(4)}
	if g.rng.IntN(100) < g.rates.stale {
		st.b = g.rng.Int64N(int64(g.pick(100, 3000, 100_000)))
	}
	switch pattern {
	case 0, 1:
		if g.rng.IntN(3) == 0 {
			st.Node = g.rng.IntN(g.total)
		}
	case 2:
		st.Node = toTurns
	case 3:
		st.Node = toAny
	case 4:
		st.Node = toZipf
	case 5:
		st.Node = toAttacker
	case 6: // Requests go to random nodes, and occasionally come in a large burst.
		if st.Node = toAny; g.rng.IntN(10) == 0 {
			st.a = 10 + g.rng.Int64N(40)
		}
	case 7: // Sometimes one node gets all requests just before a window ends, and all nodes get requests just after.
		if g.rng.IntN(10) > 0 {
			break
		}
		b := g.anyBucket()
		g.add(Step{Op: opEdge, other: b, a: 1 + g.rng.Int64N(30)})
		g.add(Step{Op: opTake, Node: sticky, other: b, a: 20})
		g.add(Step{Op: opAdvance, a: 1 + g.rng.Int64N(60)})
		st.Node, st.other, st.a, st.b = toTurns, b, 20, 0
	}
	g.add(st)
}
