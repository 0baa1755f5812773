package sim

import (
	"bytes"
	"slices"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// simOffer is a handoff that a leaving node has sent to an heir, and that the heir has acknowledged.
type simOffer struct {
	heir    int
	handoff roster.HandoffSummary
}

// Depart simulates Limiter.Leave. The node n stops spending and lending, even after a restart.
func Depart(s *Sim, n *SimNode) {
	if !n.Leaving {
		n.Leaving = true
		s.logf("%s leaves", n.ID)
	}
	n.Led.Depart()
}

// restoreLeaves restores n's departure and its stored handoffs when n starts.
func restoreLeaves(s *Sim, n *SimNode) {
	if n.Leaving {
		n.Led.Depart()
	}
	for want, data := range n.handoffs { // The random order does not affect the result.
		handoff, sum, err := roster.ReadHandoff(bytes.NewReader(data), 1<<20)
		if err != nil || sum != want {
			s.fail("list: %s reads %v", n.ID, err)
			return
		}
		n.Led.AddHandoff(want, handoff)
	}
}

// HandOff sends the handoff of the leaving node n to heir, which stores and acknowledges it. If lost is true, the heir stores the
// handoff but the acknowledgement is lost. HandOff does nothing if either node cannot take part.
func HandOff(s *Sim, n, heir *SimNode, lost bool) {
	if !n.Leaving || !n.Up || n.paused || n == heir || !heir.Up || heir.paused || heir.Leaving || heir.left {
		return
	}
	var data bytes.Buffer
	handoff, err := ledger.WriteHandoff(&data, n.Led)
	if err == nil {
		var stored *roster.Handoff
		stored, _, err = roster.ReadHandoff(bytes.NewReader(data.Bytes()), 1<<20)
		if err == nil {
			heir.Led.AddHandoff(handoff.List, stored)
			if heir.handoffs == nil {
				heir.handoffs = map[[32]byte][]byte{}
			}
			heir.handoffs[handoff.List] = data.Bytes()
		}
	}
	if err != nil {
		s.fail("list: %s hands over to %s: %v", n.ID, heir.ID, err)
		return
	}
	s.logf("%s hands a list of %d bytes to %s, mark %d, lost %t", n.ID, handoff.Bytes, heir.ID, handoff.MarkMillis, lost)
	if !lost {
		n.offers = append(n.offers, simOffer{heir.Index, handoff})
	}
}

// CommitLeave appends a rule.Leave for n to the log, if the rules of the replicated state allow it. The parameter back selects
// one of n's acknowledged handoffs: 0 is the newest, 1 the one before it, and so on.
func CommitLeave(s *Sim, n *SimNode, back int) {
	i := len(n.offers) - 1 - back
	if i < 0 {
		return
	}
	o := n.offers[i]
	heir := s.Nodes[o.heir]
	st := s.Log[len(s.Log)-1]
	if n.left || heir.left || slices.Equal(s.Members, []int{n.Index}) {
		return
	}
	if !s.opt.anyLeave && slices.ContainsFunc(st.Leaves, func(f rule.Leave) bool { return f.Heir == n.ID && f.Index > o.handoff.Applied }) {
		s.logf("leave of %s is refused: it became an heir", n.ID)
		return
	}
	n.left = true
	st.Leaves = append(slices.Clip(st.Leaves), rule.Leave{
		Index: uint64(len(s.Log) + 1), Leaver: n.ID, Heir: heir.ID, MarkMillis: o.handoff.MarkMillis, List: o.handoff.List,
	})
	s.Log = append(s.Log, st)
	s.logf("%s left its shares to %s", n.ID, heir.ID)
}

// finishLeaves removes the nodes that are leaving or have left from the roster. In half of the schedules, a departed node stays
// in the roster if its heir is a member that is not leaving. The heir then keeps holding that node's shares. If every member is
// leaving, finishLeaves sets s.Members to nil.
func finishLeaves(s *Sim) {
	st := s.Log[len(s.Log)-1]
	keep := s.Rng.IntN(2) == 0
	stay := 0
	members := slices.DeleteFunc(slices.Clone(s.Members), func(i int) bool {
		n := s.Nodes[i]
		if !n.Leaving {
			stay++
			return false
		}
		heir := rule.FinalHeir(st.Leaves, n.ID)
		return !keep || !n.left || !slices.ContainsFunc(s.Members, func(j int) bool { return s.Nodes[j].ID == heir && !s.Nodes[j].Leaving })
	})
	if stay == 0 {
		s.Members = nil
		return
	}
	if len(members) < len(s.Members) {
		s.Members = members
		s.CommitRoster()
	}
}

// leave adds the steps in which the given node leaves the cluster, with random faults between them. Sometimes a new node joins
// first, and sometimes the heir leaves too.
func (g *planner) leave(node int) {
	heir := g.rng.IntN(g.total)
	pause := func() {
		switch g.rng.IntN(6) {
		case 0:
			g.time()
		case 1:
			g.load(g.rng.IntN(7), g.rng.IntN(g.total))
		case 2:
			if g.rates.crash > 0 {
				g.crash(g.pick(node, heir))
			}
		}
	}
	if g.rng.IntN(2) == 0 && g.total < 200 {
		g.add(Step{Op: OpJoin, Node: g.total, a: g.offset()})
		if g.rng.IntN(2) == 0 {
			heir = g.total
		}
		g.total++
	}
	bucket, ahead := 0, false
	for i, b := range g.p.Opt.Buckets {
		if b.Rule.Algorithm == rule.SlidingWindow && b.Rule.Window >= 60 {
			bucket, ahead = i, true
		}
	}
	// Sometimes the leaving node's clock is ahead, so that it spends in a window that has not yet begun for its heir.
	if ahead = ahead && g.rates.skew > 0 && g.rng.IntN(2) == 0; ahead {
		by, edge := 1+g.rng.Int64N(g.rates.skew), int64(0)
		if by > 6000 && g.rng.IntN(2) == 0 {
			edge = 5000 // The window even begins after the heir's high-water mark.
		}
		g.add(Step{Op: opClock, Node: node, a: by})
		g.add(Step{Op: opTake, Node: heir, other: bucket, a: 1 + g.rng.Int64N(4)})
		g.add(Step{Op: opEdge, other: bucket, a: 1 + edge + g.rng.Int64N(by-edge)})
		g.add(Step{Op: opHorizon, a: 10_000})
		g.add(Step{Op: opAdvance, a: 1})
		g.add(Step{Op: opTake, Node: node, other: bucket, a: 1 + g.rng.Int64N(20)})
	}
	pause()
	g.add(Step{Op: opDepart, Node: node})
	for again := true; again; again = g.rng.IntN(3) == 0 {
		pause()
		g.add(Step{Op: opHandOff, Node: node, other: heir, a: int64(g.pick(0, 0, 0, 1))})
		pause()
		if g.rng.IntN(4) == 0 {
			heir = g.rng.IntN(g.total)
		}
	}
	if g.rng.IntN(4) == 0 {
		return // The log does not commit this departure, unless a later opLeave step names the same node.
	}
	g.add(Step{Op: opLeave, Node: node, a: int64(g.pick(0, 0, 0, 1, 2))})
	if ahead {
		g.add(Step{Op: opAdvance, a: 1 + g.rng.Int64N(20)})
		g.add(Step{Op: opTake, Node: heir, other: bucket, a: 20})
	}
	if g.rng.IntN(6) == 0 && g.rates.crash > 0 {
		g.add(Step{Op: opLoseHandoffs, Node: heir})
		g.crash(heir)
	}
	// The heir spends from the inherited share, and then loses its counters in a reboot.
	if g.rng.IntN(6) == 0 && g.rates.crash > 0 {
		g.add(Step{Op: opAdvance, a: 1 + g.rng.Int64N(20)})
		g.add(Step{Op: opTake, Node: heir, other: bucket, a: 20})
		g.add(Step{Op: opCrash, Node: heir})
		g.add(Step{Op: opStart, Node: heir, a: StartReboot})
		g.add(Step{Op: opTake, Node: heir, other: bucket, a: 20})
	}
	pause()
	if g.rng.IntN(2) == 0 {
		g.add(Step{Op: OpRemove, Node: node})
	}
	if g.rng.IntN(3) == 0 {
		g.leave(heir)
	}
}
