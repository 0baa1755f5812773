package sim

import (
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/tokenbucket"
)

// end checks what holds of a cluster at rest: all members run and hear each other, their clocks agree, all have applied
// the whole log. In a window that begins after all that, one bucket is used in full (I2), Remaining is what
// the cluster has left (I4), and then refusals ask nobody (I3). A client that keeps the limit is not refused (I6).
// Long afterwards everything is forgotten (I5).
func end(s *Sim) {
	finishLeaves(s)
	if len(s.Members) == 0 {
		return
	}
	if longest(s) > rule.MaxRefill/1e6/4 {
		return // a token bucket that is not full again before the simulator's clock ends
	}
	calmDown(s)
	room := s.opt.perShard == 0
	b := s.Rng.IntN(len(s.Buckets))
	rl := s.Buckets[b].Rule
	switch {
	case !room || rule.MaxAtOnce(&rl) > 1000:
	case rl.Algorithm == rule.TokenBucket:
		pourTokens(s, b, rl)
	default:
		pourInto(s, b, rl)
		if rl.Limit <= 100 && s.Failure == "" {
			s.Advance(2 * rl.Window * 1000)
			s.keepLimit(b, keeper{bursts: 1 + s.Rng.Int64N(rl.Limit), windows: 2, pick: LoadPatterns["random"]})
		}
	}
	if s.Failure == "" {
		forget(s)
	}
}

func calmDown(s *Sim) {
	clear(s.Cut)
	s.net, s.loss, s.repeat, s.delay = nil, 0, 0, 1
	longest := longest(s)
	for _, n := range s.Nodes {
		n.Offset, n.Late, n.stalled, n.buffer, n.dying = 0, false, false, nil, 0
		s.resume(n)
		if !n.Up && slices.Contains(s.Members, n.Index) {
			s.Start(n, StartKeep)
		}
	}
	endWaits(s) // of requests by an earlier rule
	for i := range s.Buckets {
		s.earlier[i] = s.Buckets[i].Rule
		inForce(s, i)
	}
	// Beyond every mark, horizon and clock reading there ever was: then no window that counts began before.
	for _, n := range s.Nodes {
		s.Now = max(s.Now, n.Led.History.Load().MaxMillis(), s.Horizon)
	}
	s.HorizonAt(s.Now + 15*longest + 200_000)
	for range 3 { // what the nodes notice of rosters they notice by and by
		s.Advance(5000)
		for _, i := range s.Members {
			s.News(s.Nodes[i])
		}
	}
	s.Advance(2*longest + 10_000)
	Tick(s, 30)
}

// longest is how many milliseconds the longest window takes, or the token bucket that takes longest to fill by the rules that
// it ever had.
func longest(s *Sim) (longest int64) {
	for i := range s.Buckets {
		r, k := s.Buckets[i].Rule, &s.force[i]
		longest = max(longest, r.Window*1000)
		if r.Algorithm == rule.TokenBucket {
			limit, burst := r.Limit, r.Burst
			if len(k.rules) > 0 {
				limit, burst = k.lowest, k.largest
			}
			longest = max(longest, tokenbucket.NanosUntil(burst*rule.Unit, 0, limit*rule.Unit, r.Window*1e9)/1e6)
		}
	}
	return longest
}

// Tick lets time pass in steps no longer than packets take.
func Tick(s *Sim, ms int) {
	for range ms {
		s.Advance(1)
	}
}

// endWaits lets time pass until no request waits.
func endWaits(s *Sim) {
	for Tick(s, 25); slices.ContainsFunc(s.Nodes, func(n *SimNode) bool { return !n.paused && len(n.Waiting) > 0 }); {
		s.Advance(25)
	}
}

// staying are the members that hold shares: what one that has left holds its heir has.
func staying(s *Sim) (stay []int) {
	for _, i := range s.Members {
		if !s.Nodes[i].left {
			stay = append(stay, i)
		}
	}
	return stay
}

func pourInto(s *Sim, b int, rl rule.Rule) {
	w := rl.Window * 1000
	begin := s.Now - s.Now%w + 3*w
	s.Advance(begin - s.Now)
	stay := staying(s)
	members := func(i int) *SimNode { return s.Nodes[stay[i%len(stay)]] }
	key := s.Key(members(0), b, begin)
	used := func() (sum int64) {
		for i := range rule.GridOf(&rl).Subwindows {
			sum += s.At(SimKey{key.SimName, key.N + i}).Used
		}
		return sum
	}
	quiet := func() {
		for range 2 { // in large clusters others pass it on, those that have left and still run among them
			for _, i := range s.Members {
				s.News(s.Nodes[i])
			}
			Tick(s, 4)
		}
	}
	ask := func(i int) { s.Attempt(members(i), s.One(b)) }
	pattern := s.Rng.IntN(4)
	pick := func(i int) int {
		switch pattern {
		case 0:
			return 0
		case 1:
			return i
		case 2:
			return s.victim // moves on at a refusal
		}
		return s.Rng.IntN(len(stay))
	}
	patience := min(w/3, 400)
	looked := false
	for i := 0; used() < rl.Limit && s.Now-begin < patience && s.Failure == ""; {
		for range 1 + rl.Limit/50 {
			before := s.Admitted
			ask(pick(i))
			i++
			if s.Admitted == before {
				s.victim++
			}
		}
		s.Advance(1)
		if s.Now%50 == 0 {
			quiet()
		}
		if !looked && used() >= rl.Limit/2 {
			looked = true
			Tick(s, 25)
			quiet()
			for _, i := range stay {
				m := s.Nodes[i]
				c := s.One(b).Charges[0]
				if v := m.Led.Peek(s.Instant(m), c); v.Remaining != rl.Limit-used() && v.Outcome == rule.Admitted {
					s.fail("I4: Remaining of bucket %d at %s is %d after the news, %d of %d are used", b, m.ID, v.Remaining, used(), rl.Limit)
				}
			}
		}
	}
	if got := used(); got*100 < rl.Limit*99 || rl.Limit <= 10 && got != rl.Limit {
		s.fail("I2: bucket %d (%+v) on %d nodes, pattern %d: only %d used after %d ms", b, rl, len(stay), pattern, got, s.Now-begin)
	}
	if used() < rl.Limit || s.Now-begin > w/2 {
		return
	}
	// An ask that was never answered, in whatever window, is made good first: one for each pair of nodes at most.
	waits := make([]int, len(stay))
	for range 2 * len(stay) {
		if s.Now-begin > w-int64(2*len(stay)+100) {
			return // what slides out in the next window is worth waiting for
		}
		for i := range stay {
			m := members(i)
			ask(i)
			if waits[i] += Btoi(len(m.Waiting) > 0); waits[i] >= max(len(stay), 2) {
				s.fail("I3: refusals of bucket %d (%+v) at %s go on waiting though all know that everything is used", b, rl, m.ID)
			}
			Tick(s, 2)
		}
		Tick(s, 25)
	}
}

// forget lets all windows end long ago: then nothing is in memory and every record is free.
func forget(s *Sim) {
	Tick(s, 30)
	s.Advance(3*longest(s) + 10_000)
	for _, n := range s.Nodes {
		if !n.Up {
			continue
		}
		s.News(n)
		for range 3 {
			s.sweep(n)
		}
		live, cells := 0, 0
		for i := range n.Led.Shards {
			live += n.Led.Shards[i].Live
			cells += len(n.Led.Shards[i].Overflows)
		}
		used, _ := n.Led.Records.Usage()
		if live+cells+used > 0 {
			s.fail("I5: long after all windows ended %s holds %d buckets, %d cells, %d records", n.ID, live, cells, used)
		}
	}
}
