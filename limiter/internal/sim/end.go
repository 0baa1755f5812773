package sim

import (
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/tokenbucket"
)

// end brings the cluster to rest, and then checks the invariants that hold only at rest. At rest, all members run and reach each
// other, their clocks agree, and they have applied the whole log. end checks one bucket, in a window that begins after the
// cluster has come to rest:
//   - A client can use the whole limit (I2).
//   - Remaining equals what the cluster has left (I4).
//   - Once the limit is used up, refused requests no longer wait for peers (I3).
//   - A client that stays within the limit is not refused (I6).
//
// Finally, end checks that the nodes free all buckets long after their windows have ended (I5).
func end(s *Sim) {
	finishLeaves(s)
	if len(s.Members) == 0 {
		return
	}
	if longest(s) > rule.MaxRefill/1e6/4 {
		return // A token bucket would not be full again before the simulator's clock overflows.
	}
	calmDown(s)
	enoughMemory := s.opt.perShard == 0
	b := s.Rng.IntN(len(s.Buckets))
	rl := s.Buckets[b].Rule
	switch {
	case !enoughMemory || rule.MaxAtOnce(&rl) > 1000:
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

// calmDown brings the cluster to rest. It repairs the network and the clocks, starts all members, and advances the time until no
// earlier fault can affect a window.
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
	endWaits(s) // The waiting requests may still use an earlier rule.
	for i := range s.Buckets {
		s.earlier[i] = s.Buckets[i].Rule
		inForce(s, i)
	}
	// Move the time past every high-water mark, horizon and clock reading so far. Then every window that still counts begins
	// after the faults.
	for _, n := range s.Nodes {
		s.Now = max(s.Now, n.Led.History.Load().MaxMillis(), s.Horizon)
	}
	s.HorizonAt(s.Now + 15*longest + 200_000)
	for range 3 { // The nodes need several gossip rounds to notice changes of the roster.
		s.Advance(5000)
		for _, i := range s.Members {
			s.SendUpdates(s.Nodes[i])
		}
	}
	s.Advance(2*longest + 10_000)
	Tick(s, 30)
}

// longest returns the longest time, in milliseconds, that any used-up bucket needs to regain its whole limit. For a window, this
// is its length. For a token bucket, it is the time to fill under the lowest limit and the largest burst that the bucket ever
// had.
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

// Tick advances the time by ms milliseconds. It takes steps of one millisecond, so that packets arrive and are answered on time.
func Tick(s *Sim, ms int) {
	for range ms {
		s.Advance(1)
	}
}

// endWaits advances the time until no request waits, except at paused nodes.
func endWaits(s *Sim) {
	for Tick(s, 25); slices.ContainsFunc(s.Nodes, func(n *SimNode) bool { return !n.paused && len(n.Waiting) > 0 }); {
		s.Advance(25)
	}
}

// staying returns the indexes of the members that have not left. A node that has left may still be in the roster, but its heir
// holds its shares.
func staying(s *Sim) (stay []int) {
	for _, i := range s.Members {
		if !s.Nodes[i].left {
			stay = append(stay, i)
		}
	}
	return stay
}

// pourInto sends requests for bucket b, which has a fixed or sliding window, until the limit is used up. The cluster must have no
// faults. It checks that nearly the whole limit is admitted (I2), that Remaining is exact (I4), and that later refusals do not
// wait (I3).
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
	gossip := func() {
		// In a large cluster, some nodes forward the updates of others, which takes a second round. A node that has left but
		// still runs may forward too, so all members gossip.
		for range 2 {
			for _, i := range s.Members {
				s.SendUpdates(s.Nodes[i])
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
			return s.victim // This client moves to the next node after each refusal.
		}
		return s.Rng.IntN(len(stay))
	}
	maxMillis := min(w/3, 400)
	checked := false
	for i := 0; used() < rl.Limit && s.Now-begin < maxMillis && s.Failure == ""; {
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
			gossip()
		}
		if !checked && used() >= rl.Limit/2 {
			checked = true
			Tick(s, 25)
			gossip()
			for _, i := range stay {
				m := s.Nodes[i]
				c := s.One(b).Charges[0]
				if v := m.Led.Peek(s.Instant(m), c); v.Remaining != rl.Limit-used() && v.Outcome == rule.Admitted {
					s.fail("I4: Remaining of bucket %d at %s is %d after the news, %d of %d are used",
						b, m.ID, v.Remaining, used(), rl.Limit)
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
	// Before a node refuses, it repeats any request for a loan that a peer never answered, even one from another window. So each
	// node may make one request wait for each of its peers.
	waits := make([]int, len(stay))
	for range 2 * len(stay) {
		if s.Now-begin > w-int64(2*len(stay)+100) {
			return // Units will soon slide out of the window, so a request has reason to wait.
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

// forget advances the time until long after all windows have ended. It checks that each node has then freed all buckets and all
// records (I5).
func forget(s *Sim) {
	// A real node gossips and sweeps all the time. The first sweep after a hand-back empties a token bucket, which must then refill.
	pause := longest(s)*slowdown(s) + 10_000
	s.HorizonAt(s.Now + 3*pause + 200_000) // Beyond the horizon, a token bucket does not refill, and so is never freed.
	for range 3 {
		for _, n := range s.Nodes {
			if n.Up {
				s.SendUpdates(n)
				Tick(s, 30)
				for range 3 {
					s.sweep(n)
				}
			}
		}
		s.Advance(pause)
	}
	for _, n := range s.Nodes {
		if !n.Up {
			continue
		}
		s.SendUpdates(n)
		for range 3 {
			s.sweep(n)
		}
		live, overflows := 0, 0
		for i := range n.Led.Shards {
			live += n.Led.Shards[i].Live
			overflows += len(n.Led.Shards[i].Overflows)
		}
		used, _ := n.Led.Records.Usage()
		if live+overflows+used > 0 {
			s.fail("I5: long after all windows ended %s holds %d buckets, %d cells, %d records", n.ID, live, overflows, used)
		}
	}
}

// slowdown returns how many times longer than its whole bucket the slowest share of a token bucket may need to fill.
func slowdown(s *Sim) (times int64) {
	times = 1
	for _, b := range s.Buckets {
		if burst := b.Rule.Burst; burst > 0 {
			times = max(times, rule.CeilDiv(rule.SlowestBurst(burst, len(s.Nodes), true), burst))
		}
	}
	return times
}
