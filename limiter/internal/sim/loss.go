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

// Adopt makes heir the heir of n, which was removed without a handoff and gets no more of the log. It does nothing if n holds a
// share under the newest roster, or under none.
func (s *Sim) Adopt(n, heir *SimNode) {
	st, mark := s.Log[len(s.Log)-1], int64(0)
	for i, r := range st.Rosters {
		if slices.ContainsFunc(r.Nodes, func(id string) bool { return rule.FinalHeir(st.Leaves, id) == n.ID }) {
			if i+1 == len(st.Rosters) {
				return
			}
			mark = st.Rosters[i+1].FromMillis
		}
	}
	if mark != 0 {
		n.left, n.removed = true, true
		s.commit(func(st *rule.State, index uint64) {
			st.Leaves = append(st.Leaves, rule.Leave{Index: index, Leaver: n.ID, Heir: heir.ID, MarkMillis: mark})
		})
	}
}

// ReportLosses lets each running node commit the losses that it knows of, by the rules of package raftfsm/shares. It first
// learns what the nodes that it reaches have heard of the spending.
func (s *Sim) ReportLosses() {
	for _, n := range s.Nodes {
		if !n.Up || n.paused || n.Leaving || n.left {
			continue
		}
		for _, loss := range n.Led.Losses(s.Instant(n)) {
			for _, m := range s.Nodes {
				if m != n && !s.opt.unheard && m.Up && !m.paused && !s.Cut[[2]int{m.Index, n.Index}] {
					n.Led.Learn(s.Instant(n), loss.Node, m.Led.HeardOf(s.Instant(m), loss.Node, n.Inc, 1<<20))
				}
			}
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
				for i, jump := range loss.Jumps {
					if j := slices.IndexFunc(old.Jumps, jump.Same); j >= 0 {
						loss.Jumps[i] = old.Jumps[j]
					}
				}
				*old = loss
			})
		}
	}
}

// RestoreShares gives all reported losses back, and fills the token buckets.
func (s *Sim) RestoreShares() {
	s.restores = append(s.restores, s.Log[len(s.Log)-1])
	s.commit(func(st *rule.State, index uint64) {
		st.Refill = index
		for i, loss := range st.Losses {
			st.Losses[i] = rule.Loss{Node: loss.Node}
			for _, m := range loss.Marks {
				m.Restored = true
				st.Losses[i].Marks = append(st.Losses[i].Marks, m)
			}
			for _, j := range loss.Jumps {
				j.Restored = true
				st.Losses[i].Jumps = append(st.Losses[i].Jumps, j)
			}
		}
	})
}

// announced returns by how many units the restores allow a limit to be exceeded, in the window of rl that ends with subwindow n.
// Each restore allows the shares that the account listed as lost before it.
func (s *Sim) announced(rl rule.Rule, n, limit int64) (excess int64) {
	for i := range s.restores {
		for _, f := range s.restores[i].Shortfalls(rl, rule.GridOf(&rl).Begin(n), func(string) bool { return false }) {
			excess += f.Units(limit)
		}
	}
	return excess
}
