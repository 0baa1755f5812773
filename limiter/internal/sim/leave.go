package sim

import (
	"bytes"
	"slices"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// simOffer is a list that a leaver handed to an heir, who acknowledged it.
type simOffer struct {
	heir    int
	bequest roster.Bequest
}

// Depart persists that n leaves, then stops it for good.
func Depart(s *Sim, n *SimNode) {
	if !n.Leaving {
		n.Leaving = true
		s.logf("%s leaves", n.ID)
	}
	n.Led.Depart()
}

// restoreLeaves brings back what n's files say at a start.
func restoreLeaves(s *Sim, n *SimNode) {
	if n.Leaving {
		n.Led.Depart()
	}
	for list, data := range n.lists { // the order decides nothing
		q, name, err := roster.ReadHandoff(bytes.NewReader(data), 1<<20)
		if err != nil || name != list {
			s.fail("list: %s reads %v", n.ID, err)
			return
		}
		n.Led.AddHandoff(list, q)
	}
}

// Bequeath hands n's list to the heir, which stores it and acknowledges; lost says that it gets there and the
// acknowledgement does not.
func Bequeath(s *Sim, n, heir *SimNode, lost bool) {
	if !n.Leaving || !n.Up || n.paused || n == heir || !heir.Up || heir.paused || heir.Leaving || heir.left {
		return
	}
	var data bytes.Buffer
	q, err := ledger.WriteHandoff(&data, n.Led)
	if err == nil {
		var stored *roster.Handoff
		stored, _, err = roster.ReadHandoff(bytes.NewReader(data.Bytes()), 1<<20)
		if err == nil {
			heir.Led.AddHandoff(q.List, stored)
			if heir.lists == nil {
				heir.lists = map[[32]byte][]byte{}
			}
			heir.lists[q.List] = data.Bytes()
		}
	}
	if err != nil {
		s.fail("list: %s hands over to %s: %v", n.ID, heir.ID, err)
		return
	}
	s.logf("%s hands a list of %d bytes to %s, mark %d, lost %t", n.ID, q.Bytes, heir.ID, q.MarkMillis, lost)
	if !lost {
		n.offers = append(n.offers, simOffer{heir.Index, q})
	}
}

// CommitLeave commits the leave with one of the lists that were handed over, as the replicated state's rules allow.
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
	if !s.opt.anyLeave && slices.ContainsFunc(st.Leaves, func(f rule.Leave) bool { return f.Heir == n.ID && f.Index > o.bequest.Applied }) {
		s.logf("leave of %s is refused: it became an heir", n.ID)
		return
	}
	n.left = true
	st.Leaves = append(slices.Clip(st.Leaves), rule.Leave{
		Index: uint64(len(s.Log) + 1), Leaver: n.ID, Heir: heir.ID, MarkMillis: o.bequest.MarkMillis, List: o.bequest.List,
	})
	s.Log = append(s.Log, st)
	s.logf("%s left its shares to %s", n.ID, heir.ID)
}

// finishLeaves takes those out of the roster that leave or have left; of the latter some are left in whose heirs run, so that
// these hold their shares for good. Where nobody would be left there are no members any more.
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

// leave lets node leave, with all that can go wrong on the way; now and then a new one takes its place, or the heir
// follows.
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
	if ahead = ahead && g.rates.skew > 0 && g.rng.IntN(2) == 0; ahead { // the leaver acts in a window that has not begun for its heir
		by, edge := 1+g.rng.Int64N(g.rates.skew), int64(0)
		if by > 6000 && g.rng.IntN(2) == 0 {
			edge = 5000 // and lies above its heir's mark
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
		g.add(Step{Op: opBequeath, Node: node, other: heir, a: int64(g.pick(0, 0, 0, 1))})
		pause()
		if g.rng.IntN(4) == 0 {
			heir = g.rng.IntN(g.total)
		}
	}
	if g.rng.IntN(4) == 0 {
		return // it is left hanging, or committed by a step of another leave
	}
	g.add(Step{Op: opLeave, Node: node, a: int64(g.pick(0, 0, 0, 1, 2))})
	if ahead {
		g.add(Step{Op: opAdvance, a: 1 + g.rng.Int64N(20)})
		g.add(Step{Op: opTake, Node: heir, other: bucket, a: 20})
	}
	if g.rng.IntN(6) == 0 && g.rates.crash > 0 {
		g.add(Step{Op: opLoseLists, Node: heir})
		g.crash(heir)
	}
	if g.rng.IntN(6) == 0 && g.rates.crash > 0 { // it spends what it inherited, and forgets that it did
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
