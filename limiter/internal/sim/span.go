package sim

import (
	"slices"

	"sluice/limiter/internal/rule"
)

// simPass is an admission under a sliding window.
type simPass struct {
	key   SimKey
	at    int64 // the earliest true time at which it may count as passed
	units int64 // 0 after a refund
}

// RaiseLevel commits level 16, from which sliding windows are strict. A node that does not know of it yet acts only in the subwindows
// before the present horizon.
func (s *Sim) RaiseLevel() {
	st := s.Log[len(s.Log)-1]
	if st.Strict {
		return
	}
	st.Strict, s.strictFrom = true, s.Horizon
	s.Log = append(s.Log, st)
	s.logf("level 16 from %d", s.Horizon)
}

// Grid returns the grid on which the cluster counts the rule's windows.
func (s *Sim) Grid(rl rule.Rule) rule.Grid { return s.Log[len(s.Log)-1].Grid(&rl) }

// checkSpan verifies I8 for the i-th charge of the admitted request r. It knows nothing of stamps.
//
// The greatest difference between any clocks so far shortens the span. After a large jump of a clock, only I1 is left.
func (s *Sim) checkSpan(r *simRequest, i int) {
	rl, k := r.Charges[i].Rule, r.windows[i]
	if rl.Algorithm != rule.SlidingWindow {
		return
	}
	g := s.Grid(rl)
	pass := &simPass{key: k, at: r.since - r.stalest, units: r.Charges[i].Cost}
	if r.stalest == 0 { // It passes now, or at the end of its subwindow if it has waited beyond that.
		pass.at = max(r.since, min(s.Now, g.End(k.N)-1-s.mostOffset))
	}
	r.passes = append(r.passes, pass)
	span := g.Length() - (s.mostOffset - s.leastOffset)
	recent := slices.DeleteFunc(append(s.passes[k.Bucket], pass), func(p *simPass) bool { return p.at <= s.Now-span })
	s.passes[k.Bucket] = recent
	if g.Tail == 0 || g.Begin(k.N) < s.strictFrom {
		return
	}
	var used, limit int64
	for _, p := range recent {
		if p.key == s.earlierSubwindow(k, p.key.N) {
			used += p.units
		}
	}
	for n := g.First(k.N); n <= g.Last(k.N); n++ {
		if t := s.tally[s.earlierSubwindow(k, n)]; t != nil {
			limit = max(limit, t.limit)
		}
	}
	if used > limit && used > limit+s.announced(rl, k.N, limit) {
		s.fail("I8: %d units of %+v (%+v) have passed within %d ms, limit %d", used, k, rl, span, limit)
	}
}
