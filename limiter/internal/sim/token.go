package sim

import (
	"cmp"
	"math/bits"
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/tokenbucket"
)

// simTokens holds all admissions from one token bucket. After a reset, the bucket gets a new simTokens.
type simTokens struct {
	list   []*simSpend // the admissions in the order of their decisions, which may differ from the order of their times
	order  []*simSpend // the admissions sorted by time, without the refunded ones
	sorted bool        // false if the field order must be rebuilt
	rules  []simExact  // one exact bucket for each combination of a limit and a burst that were ever in force
}

// simExact is an exact token bucket with a fixed limit and burst, which sees the admissions of all nodes. If its content falls
// below zero by even one milliunit, the cluster has admitted too much.
type simExact struct {
	limit, burst int64
	content      int64 // the tokens in the bucket, in milliunits
	frac         int64 // the remainder of the division in the last refill
	refilled     int64 // the milliunits that restores of lost shares have added
	at           int64 // the true time of the last admission in nanoseconds, or 0 if the bucket is full at the next one
}

// simSpend is one admission from a token bucket. The field at is the true time, in nanoseconds, at which the node read its clock.
// The fields limit and burst are the highest values that were in force at that time.
type simSpend struct{ at, cost, limit, burst int64 }

// simForce is the history of a token bucket's rules. The field rules is empty if the rule has never changed.
type simForce struct {
	rules   []simRule
	lowest  int64 // the lowest limit of all the rules
	largest int64 // the largest burst of all the rules
}

// simRule holds the highest limit and burst that any node may use from a certain time on. The field since is that time, in
// nanoseconds of true time.
type simRule struct{ since, limit, burst int64 }

// inForce records that bucket b's current rule applies from now on, although some nodes may still use the previous rule.
func inForce(s *Sim, b int) {
	r, e := s.Buckets[b].Rule, s.earlier[b]
	k := &s.force[b]
	if len(k.rules) == 0 && r == e {
		return
	}
	if len(k.rules) == 0 {
		k.rules = append(k.rules, simRule{-1 << 62, e.Limit, e.Burst})
		k.lowest = e.Limit
	}
	k.lowest, k.largest = min(k.lowest, r.Limit, e.Limit), max(k.largest, r.Burst, e.Burst)
	k.rules = append(k.rules, simRule{s.Now * 1e6, max(r.Limit, e.Limit), max(r.Burst, e.Burst)})
}

// highest returns the highest limit and burst that were in force at the given time, in nanoseconds, or up to one lease's duration
// earlier. The earlier rules matter because tokens that were lent under them can still be spent.
func (k *simForce) highest(at int64) (limit, burst int64) {
	for i := len(k.rules) - 1; i >= 0; i-- {
		r := &k.rules[i]
		if r.since > at {
			continue
		}
		limit, burst = max(limit, r.limit), max(burst, r.burst)
		if r.since <= at-rule.LeaseNanos-rule.GraceNanos {
			break
		}
	}
	return limit, burst
}

// drawn records that the i-th charge of r was admitted from a token bucket. It checks I1: in any period of length t between two
// admissions, at most burst + rate · t units pass.
func drawn(s *Sim, n *SimNode, r *simRequest, i int) {
	c, name := &r.Charges[i], r.windows[i].SimName
	_, b := n.Led.BucketOf(c)
	k := s.tokens[name]
	if k == nil {
		k = &simTokens{}
		s.tokens[name] = k
	}
	sp := &simSpend{at: b.Tokens.At + n.dozed*1e6, cost: c.Cost, limit: c.Rule.Limit, burst: c.Rule.Burst}
	if f := &s.force[name.Bucket]; len(f.rules) > 0 {
		sp.limit, sp.burst = f.highest(sp.at)
	}
	r.spends[i] = sp
	k.list = append(k.list, sp)
	s.logf("%s admits %d of %+v, %+v, at %d; %d grains left", n.ID, c.Cost, name, c.Rule, sp.at, b.Tokens.Content)
	if b.Tokens.Content < 0 {
		s.fail("tokens: %s holds %d grains of %+v", n.ID, b.Tokens.Content, name)
	}
	if rule.TicketOf(c).Charged != b.Tokens.Birth || s.names[rule.TicketOf(c).ID] != name {
		s.fail("charge: an admitted charge names bucket %d of %+v, not %d of %+v",
			rule.TicketOf(c).Charged, s.names[rule.TicketOf(c).ID], b.Tokens.Birth, name)
	}
	checkTokens(s, name, k, sp)
}

// checkTokens checks the new admission sp against the exact buckets. It replays all admissions from the start in three cases: sp
// is older than the last admission, sp has a new limit or burst, or a refund has happened.
func checkTokens(s *Sim, name SimName, k *simTokens, sp *simSpend) {
	if k.known(sp) && k.sorted && sp.at >= k.order[len(k.order)-1].at {
		k.order = append(k.order, sp)
		draw(s, name, k, sp)
		return
	}
	k.order = k.order[:0]
	for _, sp := range k.list {
		if sp.cost > 0 {
			k.order = append(k.order, sp)
		}
	}
	slices.SortStableFunc(k.order, func(a, b *simSpend) int { return cmp.Compare(a.at, b.at) })
	k.sorted = true
	for i := range k.rules {
		k.rules[i].at = 0
	}
	for _, sp := range k.order {
		draw(s, name, k, sp)
	}
}

// known reports whether exact buckets already exist for the limit and the burst of sp. If not, it creates new exact buckets, one
// for each combination of a limit and a burst that were ever in force. All combinations are needed, because a period's highest
// limit and highest burst may belong to different admissions.
func (k *simTokens) known(sp *simSpend) bool {
	limits, bursts := []int64{sp.limit}, []int64{sp.burst}
	var limit, burst bool
	for i := range k.rules {
		x := &k.rules[i]
		limit, burst = limit || x.limit == sp.limit, burst || x.burst == sp.burst
		limits, bursts = append(limits, x.limit), append(bursts, x.burst)
	}
	if limit && burst {
		return true
	}
	slices.Sort(limits)
	slices.Sort(bursts)
	limits, bursts, k.rules = slices.Compact(limits), slices.Compact(bursts), k.rules[:0]
	for _, l := range limits {
		for _, b := range bursts {
			k.rules = append(k.rules, simExact{limit: l, burst: b})
		}
	}
	return false
}

// draw subtracts the admission sp from the exact buckets, and fails the simulation if one falls below zero. Each exact bucket
// checks only the periods in which no higher limit or burst was in force. An admission under a higher limit or burst therefore
// resets that exact bucket to full.
func draw(s *Sim, name SimName, k *simTokens, sp *simSpend) {
	nanos := s.Buckets[name.Bucket].Rule.Window * 1e9
	for i := range k.rules {
		x := &k.rules[i]
		if sp.limit > x.limit || sp.burst > x.burst {
			x.at = 0
			continue
		}
		full := x.burst * rule.Unit
		if x.at == 0 {
			x.content, x.frac, x.refilled, x.at = full, 0, 0, sp.at
		}
		hi, lo := bits.Mul64(uint64(sp.at-x.at), uint64(x.limit*rule.Unit))
		lo, carry := bits.Add64(lo, uint64(x.frac), 0)
		if hi += carry; hi >= uint64(nanos) {
			x.content = full
		} else {
			q, rest := bits.Div64(hi, lo, uint64(nanos))
			x.content += int64(min(q, uint64(full-x.content)))
			x.frac = int64(rest)
		}
		if x.content >= full {
			x.content, x.frac = full, 0
		}
		x.at = sp.at
		x.content -= sp.cost * rule.Unit
		more := min(max(-x.content, 0), int64(len(s.restores))*full-x.refilled) // Each restore allows one more burst.
		if x.content, x.refilled = x.content+more, x.refilled+more; x.content < 0 {
			s.fail("I1: %+v (%+v): %d grains more than burst + rate · t admitted at %d, "+
				"where %d and a burst of %d were the highest in force",
				name, s.Buckets[name.Bucket].Rule, -x.content, sp.at, x.limit, x.burst)
			x.content = 0
		}
	}
}

// pourTokens sends more requests than the full token bucket b can admit. The cluster must have no faults. It checks that nearly
// all of the burst and the refill is admitted (I2), that Remaining is correct (I4), and that later refusals do not wait (I3).
func pourTokens(s *Sim, b int, rl rule.Rule) {
	stay := staying(s)
	members := func(i int) *SimNode { return s.Nodes[stay[i%len(stay)]] }
	gossip := func() {
		for _, i := range s.Members { // A node that has left may still forward the updates of others.
			s.SendUpdates(s.Nodes[i])
		}
		Tick(s, 4)
	}
	gossip()
	// Create the bucket on every node, and then wait. The wait is needed because a peer that once failed to answer is not asked
	// for loans for a while. Also, a bucket that has returned to its original ID after a reset needs time to fill.
	for _, i := range stay {
		s.Nodes[i].Led.Peek(s.Instant(s.Nodes[i]), s.One(b).Charges[0])
	}
	s.Advance(1000 + longest(s))
	begin := s.Now
	name := s.Key(members(0), b, s.Now).SimName
	used := func() (sum int64) {
		if k := s.tokens[name]; k != nil {
			for _, sp := range k.list {
				if sp.at >= begin*1e6 {
					sum += sp.cost
				}
			}
		}
		return sum
	}
	// due returns burst + rate · t for the time since begin.
	due := func() int64 { return rl.Burst + rule.MulFloor(rl.Limit, s.Now-begin, rl.Window*1000) }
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
	checked := false
	for i := 0; s.Now-begin < 400 && s.Failure == ""; {
		// A tiny burst may refill at a huge rate. It still admits no more than itself within a millisecond.
		for range 1 + rl.Burst/50 + min(rl.Limit/(rl.Window*200), max(rl.Burst, 1000)) {
			had := s.Admitted
			s.Attempt(members(pick(i)), s.One(b))
			i++
			if s.Admitted == had {
				s.victim++
			}
		}
		s.Advance(1)
		if s.Now%50 == 0 {
			gossip()
		}
		if !checked && used() >= rl.Burst/2 {
			checked = true
			Tick(s, 25)
			gossip()
			gossip() // The first round returned the unused loans. In this round, the lenders report how many tokens they hold.
			if len(members(0).Led.GossipPeers()) > tokenbucket.MaxDirectPeers {
				gossip() // In a large cluster, forwarding the lenders' reports takes another round.
			}
			// Each node's Remaining should equal the sum of the tokens that all nodes hold.
			var left int64
			verdicts := make([]rule.Verdict, len(stay))
			for i, m := range stay {
				c := s.One(b).Charges[0]
				verdicts[i] = s.Nodes[m].Led.Peek(s.Instant(s.Nodes[m]), c)
				rule.TicketOf(&c).ID = s.Nodes[m].Led.View.Load().Name(c.Bucket, rl.Window, s.Clock(s.Nodes[m]))
				if _, held := s.Nodes[m].Led.BucketOf(&c); held != nil && held.Tokens != nil && !s.Nodes[m].Leaving {
					left += held.Tokens.Content
				}
			}
			for i, v := range verdicts {
				if off := v.Remaining - left/rule.Unit; v.Outcome == rule.Admitted && (off > 1 || off < -1-rl.Limit/(rl.Window*100)) {
					s.fail("I4: Remaining of bucket %d (%+v) at %s is %d after the news, all hold %d grains",
						b, rl, members(i).ID, v.Remaining, left)
				}
			}
		}
	}
	// Allow for 60 ms of lost refill. A node whose share is full gains no tokens until a request or a peer takes some. Shares are
	// full at the start, and again after the loop above has paused to check Remaining.
	want := due() - rule.MulFloor(rl.Limit, 60, rl.Window*1000)
	if rl.Burst*rl.Window < rl.Limit || rl.Burst < 2*int64(len(stay)) {
		want = rl.Burst // Expect no refill, because the tiny shares are full again before one node has collected them.
	}
	least := (want - 2) * 99 / 100
	if rl.Limit*2 < rl.Window { // The bucket gains almost nothing during the test, so no fraction of a token arrives late.
		least = rl.Burst * 99 / 100
		if rl.Burst <= 10 {
			least = rl.Burst
		}
		if rl.Burst < int64(len(stay)) { // Each of the last tokens must be collected in fractions from several nodes.
			least = (rl.Burst + 1) / 2
		}
	}
	if got := used(); got < least {
		s.fail("I2: bucket %d (%+v) on %d nodes, pattern %d: only %d of %d used after %d ms",
			b, rl, len(stay), pattern, got, want, s.Now-begin)
		return
	}
	if rl.Window < 100*rl.Limit {
		return // New tokens arrive soon, so a request has reason to wait.
	}
	waits := make([]int, len(stay))
	for range 2 * len(stay) {
		for i := range stay {
			m := members(i)
			s.Attempt(m, s.One(b))
			if waits[i] += Btoi(len(m.Waiting) > 0); waits[i] >= max(len(stay), 3) {
				s.fail("I3: refusals of bucket %d (%+v) at %s go on waiting though all know that everything is used", b, rl, m.ID)
			}
			Tick(s, 2)
		}
		Tick(s, 25)
	}
}

// Counting returns the number of nodes that, as far as the auditor knows, have admitted requests from the token bucket b in the
// period that it is checking. It returns 0 if b is not a token bucket.
func Counting(b *table.Bucket) (nodes int) {
	if b.Tokens == nil {
		return 0
	}
	nodes = Btoi(b.Tokens.Counted > 0)
	if b.Tokens.Loans != nil {
		for i := range b.Tokens.Loans.Peers {
			nodes += Btoi(b.Tokens.Loans.Peers[i].Counted > 0)
		}
	}
	return nodes
}
