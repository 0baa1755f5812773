package sim

import (
	"cmp"
	"math/bits"
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/tokenbucket"
)

// simTokens is what was admitted of a token bucket in one of its generations.
type simTokens struct {
	list   []*simSpend // in the order of admission, which the readings of clocks need not follow
	order  []*simSpend // the same by time, without what was given back
	sorted bool
	rules  []simExact
}

// simExact is a bucket that knows everything, of one limit and burst: a grain less than nothing is too much admitted.
type simExact struct{ limit, burst, content, frac, at int64 }

// simSpend is an admission: when its node's clock was read, in nanoseconds of true time, and the highest limit and burst
// in force then.
type simSpend struct{ at, cost, limit, burst int64 }

// simForce is which rules a token bucket ever had; none: its own all the time.
type simForce struct {
	rules []simRule
	// The lowest limit and the largest burst of them.
	lowest, largest int64
}

type simRule struct{ since, limit, burst int64 }

// inForce notes that from now on bucket b goes by its present rule, and on some nodes by the one before.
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

// highest is what was in force at a time, or a lease before: what was lent stays lent.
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

// drawn notes an admission and checks I1: in any time from one admission to another at most burst + rate · t pass.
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
		s.fail("charge: an admitted charge names bucket %d of %+v, not %d of %+v", rule.TicketOf(c).Charged, s.names[rule.TicketOf(c).ID], b.Tokens.Birth, name)
	}
	checkTokens(s, name, k, sp)
}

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

// known says whether there are exact buckets for an admission's limit and burst, and makes them: one for each pair of what was
// ever in force, since the highest limit in a stretch of time may be of one admission and the highest burst of another.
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

// draw takes an admission out of the exact buckets. Each stands for the stretches of time in which nothing higher was in force, and
// begins anew, full, after an admission that was by something higher.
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
			x.content, x.frac, x.at = full, 0, sp.at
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
		if x.content -= sp.cost * rule.Unit; x.content < 0 {
			s.fail("I1: %+v (%+v): %d grains more than burst + rate · t admitted at %d, where %d and a burst of %d were the highest in force",
				name, s.Buckets[name.Bucket].Rule, -x.content, sp.at, x.limit, x.burst)
			x.content = 0
		}
	}
}

// pourTokens asks a full bucket of a cluster at rest for more than it has: what it holds and what it gains must pass.
func pourTokens(s *Sim, b int, rl rule.Rule) {
	stay := staying(s)
	members := func(i int) *SimNode { return s.Nodes[stay[i%len(stay)]] }
	quiet := func() {
		for _, i := range s.Members { // one that has left may still be a relay
			s.News(s.Nodes[i])
		}
		Tick(s, 4)
	}
	quiet()
	// Whoever left an ask unanswered is asked again after a while, and what has its first name back fills up.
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
	// due is what burst + rate · t makes up to now.
	due := func() int64 { return rl.Burst + rule.MulFloor(rl.Limit, s.Now-begin, rl.Window*1000) }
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
	looked := false
	for i := 0; s.Now-begin < 400 && s.Failure == ""; {
		for range 1 + rl.Burst/50 + rl.Limit/(rl.Window*200) {
			had := s.Admitted
			s.Attempt(members(pick(i)), s.One(b))
			i++
			if s.Admitted == had {
				s.victim++
			}
		}
		s.Advance(1)
		if s.Now%50 == 0 {
			quiet()
		}
		if !looked && used() >= rl.Burst/2 {
			looked = true
			Tick(s, 25)
			quiet()
			quiet() // the first round returned unused loans, and now their donors tell
			if len(members(0).Led.GossipPeers()) > tokenbucket.MaxDirectPeers {
				quiet() // relays pass that on
			}
			// What all hold together is what each should name.
			var left int64
			said := make([]rule.Verdict, len(stay))
			for i, m := range stay {
				c := s.One(b).Charges[0]
				said[i] = s.Nodes[m].Led.Peek(s.Instant(s.Nodes[m]), c)
				rule.TicketOf(&c).ID = s.Nodes[m].Led.View.Load().Name(c.Bucket, rl.Window, s.Clock(s.Nodes[m]))
				if _, held := s.Nodes[m].Led.BucketOf(&c); held != nil && held.Tokens != nil && !s.Nodes[m].Leaving {
					left += held.Tokens.Content
				}
			}
			for i, v := range said {
				if off := v.Remaining - left/rule.Unit; v.Outcome == rule.Admitted && (off > 1 || off < -1-rl.Limit/(rl.Window*100)) {
					s.fail("I4: Remaining of bucket %d (%+v) at %s is %d after the news, all hold %d grains",
						b, rl, members(i).ID, v.Remaining, left)
				}
			}
		}
	}
	// A node that is full gains nothing until it is asked: first for the others' sake, and after the pause above.
	want := due() - rule.MulFloor(rl.Limit, 60, rl.Window*1000)
	if rl.Burst*rl.Window < rl.Limit || rl.Burst < 2*int64(len(stay)) {
		want = rl.Burst // the parts of the nodes are full again before they have been put together
	}
	least := (want - 2) * 99 / 100
	if rl.Limit*2 < rl.Window { // it gains nothing meanwhile, so no piece is late
		least = rl.Burst * 99 / 100
		if rl.Burst <= 10 {
			least = rl.Burst
		}
		if rl.Burst < int64(len(stay)) { // every one of the last pieces has to be brought together
			least = (rl.Burst + 1) / 2
		}
	}
	if got := used(); got < least {
		s.fail("I2: bucket %d (%+v) on %d nodes, pattern %d: only %d of %d used after %d ms", b, rl, len(stay), pattern, got, want, s.Now-begin)
		return
	}
	if rl.Window < 100*rl.Limit {
		return // there is something to wait for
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

// Counting is how many nodes are known to have admitted some of what the auditor of a token bucket sums up.
func Counting(b *table.Bucket) (nodes int) {
	if b.Tokens == nil {
		return 0
	}
	nodes = Btoi(b.Tokens.Counted > 0)
	if b.Tokens.Loans != nil {
		for i := range b.Tokens.Loans.Levels {
			nodes += Btoi(b.Tokens.Loans.Levels[i].Counted > 0)
		}
	}
	return nodes
}
