package sim

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// finish counts the final outcome of the request r at node n, and checks its verdicts. If the request was admitted, finish also
// records the spending and checks the limit.
func (s *Sim) finish(n *SimNode, r *simRequest, outcome rule.Outcome) {
	for i := range r.Charges {
		s.checkVerdict(n, r, i, outcome)
	}
	if s.opt.afterRequest != nil {
		defer s.opt.afterRequest(s, n, r)
	}
	switch outcome {
	case rule.Admitted:
		s.Admitted++
		for i := range r.Charges {
			c, k := &r.Charges[i], r.windows[i]
			if c.Rule.Algorithm == rule.TokenBucket {
				drawn(s, n, r, i)
				continue
			}
			s.At(k).Used += c.Cost
			s.logf("%s admits %d of %d, %+v", n.ID, c.Cost, c.Rule.Limit, k)
			if rule.TicketOf(c).Charged != k.N+1 || s.names[rule.TicketOf(c).ID] != k.SimName {
				s.fail("charge: an admitted charge is noted in %+v window %d, not %+v",
					s.names[rule.TicketOf(c).ID], rule.TicketOf(c).Charged-1, k)
			}
		}
		for i, k := range r.windows {
			if r.Charges[i].Rule.Algorithm == rule.TokenBucket {
				continue
			}
			s.check(k)
			s.checkSpan(r, i)
			if k.generation != 0 {
				k.generation = 0
				s.check(k)
			}
		}
		if len(n.Done) < 64 {
			n.Done = append(n.Done, *r)
		}
	case rule.Refused:
		s.Refused++
		s.RefusedLate += Btoi(s.Now > r.since)
	default:
		s.Undecided++
	}
}

// checkVerdict checks that the verdict for the i-th charge of r is consistent with the charge. The parameter overall is the
// outcome of the whole request. If SimOptions.Calm is set, checkVerdict also checks that Remaining does not rise without cause
// (I4).
func (s *Sim) checkVerdict(n *SimNode, r *simRequest, i int, overall rule.Outcome) {
	c, v := &r.Charges[i], &r.Verdicts[i]
	most, maxRetryAfter := c.Rule.Limit, c.Rule.Seconds((s.Clock(n)-r.stale)/1000)
	maxRetryAfter += s.Grid(c.Rule).Tail * rule.CeilDiv(c.Rule.Window, rule.SlidingSubwindows) // for units without a stamp
	if c.Rule.Algorithm == rule.TokenBucket {
		most, maxRetryAfter = c.Rule.Burst, c.Rule.Window*(c.Rule.Burst/max(c.Rule.Limit, 1)+2)
	}
	bad := v.Remaining < 0 || v.Remaining > most || v.Limit != c.Rule.Limit || v.Outcome > overall
	switch v.Outcome {
	case rule.Admitted:
		bad = bad || v.RetryAfter != 0
	case rule.Refused:
		bad = bad || v.RetryAfter < 1 || v.RetryAfter > maxRetryAfter || v.Remaining >= c.Cost
	case rule.Undecided:
		bad = bad || v.RetryAfter < 1
	default:
		bad = true
	}
	if bad {
		s.fail("verdict: outcome %d of %+v with %+v", overall, *c, *v)
	}
	if !s.opt.Calm || v.Outcome != rule.Admitted || c.Rule.Algorithm == rule.TokenBucket {
		return
	}
	// Check invariant I4: within one subwindow, Remaining must not rise. The exception is a sliding window, whose tail expires.
	// A peer whose clock is ahead may also have dropped the oldest subwindows from its reports.
	b := r.on[i]
	now := simSaid{r.windows[i].N, v.Remaining, s.Clock(n) - r.stale, c.Rule.Limit}
	if old, ok := n.said[b]; ok && old.n == now.n && old.limit == now.limit && now.ms >= old.ms {
		most := old.remaining
		if c.Rule.Algorithm == rule.SlidingWindow {
			g := s.Grid(c.Rule)
			for k := now.n + 2 - g.Tail; k <= g.At(s.Clock(n)+2*s.opt.Skew)+g.Tail; k++ {
				most += s.At(SimKey{r.windows[i].SimName, k - wire.SentSubwindows}).Used
			}
		}
		// A request that has waited is decided in its own window. Once the next window has ended too, peers stop reporting that one.
		g := rule.GridOf(&c.Rule)
		if c.Rule.Algorithm == rule.FixedWindow && g.At(s.Clock(n)+2*s.opt.Skew) > now.n+1 {
			most += s.At(r.windows[i]).Used
		}
		if now.remaining > most {
			s.fail("I4: Remaining of bucket %d at %s in window %d rose from %d to %d, at most %d slid out",
				b, n.ID, now.n, old.remaining, now.remaining, most-old.remaining)
		}
	}
	if n.said == nil {
		n.said = map[int]simSaid{}
	}
	n.said[b] = now
}

// check verifies the limit (invariant I1) in every window that contains the subwindow k.
func (s *Sim) check(k SimKey) {
	rl := s.Buckets[k.Bucket].Rule
	g := rule.GridOf(&rl)
	for end := k; end.N <= g.Last(k.N); end.N++ {
		if t := s.tally[end]; t == nil || t.Used <= 0 {
			continue // The window's last subwindow is empty, so the previous window holds at least as much.
		}
		var used, limit int64
		for n := g.First(end.N); n <= end.N; n++ {
			if t := s.tally[s.earlierSubwindow(end, n)]; t != nil {
				used, limit = used+t.Used, max(limit, t.limit)
			}
		}
		if used > limit && used > limit+s.announced(rl, end.N, limit) {
			s.fail("I1: the run up to %+v (%+v): used %d, limit %d", end, rl, used, limit)
		}
	}
}

// Audit runs n's auditor on all buckets, and returns the excess that it has found, in milliunits. The simulator checks the limit
// itself, so any excess is a false alarm and fails the simulation.
func (s *Sim) Audit(n *SimNode) (over uint64) {
	for i := range s.Buckets {
		id := &s.Buckets[i].ID
		sh := &n.Led.Shards[rule.ShardOf(id)]
		e := sh.Lookup(id)
		packed := e != nil && *e&table.EntryUnpacked == 0
		if b := sh.Get(id); b != nil {
			if packed {
				s.packed[Btoi(b.Tokens != nil)]++
			}
			s.counts += Btoi(Counting(b) > 1)
			n.Led.Advance(sh, s.Clock(n))
			n.Led.Audit(sh, b)
		}
	}
	for i := range n.Led.Shards {
		over += n.Led.Shards[i].Stats.Audit.Over
	}
	if over > 0 {
		s.fail("audit: %s finds %d grains over where nothing is", n.ID, over)
	}
	return over
}
