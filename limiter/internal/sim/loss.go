package sim

import (
	"slices"

	"sluice/limiter/internal/rule"
)

// commit appends the newest state to the log again, after the given change. The running nodes that are not late apply it.
func (s *Sim) commit(change func(st *rule.State, index uint64)) {
	st := s.Log[len(s.Log)-1]
	st.Leaves, st.Losses = slices.Clip(st.Leaves), slices.Clone(st.Losses)
	change(&st, uint64(len(s.Log)+1))
	s.Log = append(s.Log, st)
	for _, n := range s.Nodes {
		if !n.Late {
			s.learn(n, len(s.Log))
		}
	}
}

// Adopt makes heir the heir of n, which was removed without a handoff. The newest roster must not list n.
func (s *Sim) Adopt(n, heir *SimNode) {
	n.left = true
	s.commit(func(st *rule.State, index uint64) {
		mark := st.Rosters[len(st.Rosters)-1].FromMillis
		st.Leaves = append(st.Leaves, rule.Leave{Index: index, Leaver: n.ID, Heir: heir.ID, MarkMillis: mark})
	})
}

// ReportLosses lets each running node commit the losses that it knows of, by the rules of package raftfsm/shares.
func (s *Sim) ReportLosses() {
	for _, n := range s.Nodes {
		if !n.Up || n.paused || n.Leaving || n.left {
			continue
		}
		for _, loss := range n.Led.Losses(s.Instant(n)) {
			s.commit(func(st *rule.State, index uint64) {
				if st.LossOf(loss.Node) == nil {
					st.Losses = append(st.Losses, rule.Loss{Node: loss.Node})
				}
				old := st.LossOf(loss.Node)
				for i, m := range loss.Marks {
					loss.Marks[i].Index = index
					if j := slices.IndexFunc(old.Marks, func(o rule.Mark) bool { return o.Millis == m.Millis }); j >= 0 {
						loss.Marks[i] = old.Marks[j]
					}
				}
				*old = loss
			})
		}
	}
}

// RestoreShares gives all reported losses back, and fills the token buckets.
func (s *Sim) RestoreShares() {
	s.commit(func(st *rule.State, index uint64) {
		st.Refill = index
		for i, loss := range st.Losses {
			st.Losses[i] = rule.Loss{Node: loss.Node}
			for _, m := range loss.Marks {
				m.Restored = true
				st.Losses[i].Marks = append(st.Losses[i].Marks, m)
			}
		}
	})
}
