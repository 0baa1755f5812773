package limiter

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// simDisk is a file that outlives its process.
type simDisk struct{ data []byte }

func (d *simDisk) WriteAt(p []byte, at int64) (int, error) {
	d.data = append(d.data, make([]byte, max(int(at)+len(p)-len(d.data), 0))...)
	return copy(d.data[at:], p), nil
}

func (*simDisk) Sync() error  { return nil }
func (*simDisk) Close() error { return nil }

// debtSim adds charges after the answer to a simulation of one bucket. Payments are checked like all admissions (I1). Nothing is
// lost: whenever a node that has heard its peers admits a request, the limit has had the time to cover all that was charged.
type debtSim struct {
	*sim
	off            safeguards
	began, charged int64
}

func (s *debtSim) charge(cost int64) Charge {
	return Charge{Bucket: s.buckets[0].id, Rule: s.buckets[0].rule, Cost: cost}
}

// attach gives a node that has started its collector.
func (s *debtSim) attach(n *simNode) {
	s.off.switchOff(n.led)
	n.debts = &collector{
		ledger: n.led,
		debts:  debts{perShard: 32, file: &debtFile{f: &n.disk}},
		now:    func() instant { return s.instant(n) },
		send:   func(peer uint16, packet []byte) { s.put(n, n.led.peers.at(peer).id, slices.Clone(packet)) },
		takeOne: func(c Charge) Verdict {
			r := s.newRequest([]int{0}, func(int64) int64 { return c.Cost }, false)
			for s.attempt(n, r); len(n.waiting) > 0; {
				s.advance(5)
			}
			return r.verdicts[0]
		},
	}
	n.debts.debts.load(n.disk.data)
}

func (s *debtSim) running() []*simNode {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *simNode) bool { return !n.up })
}

func (s *debtSim) anyNode() *simNode {
	up := s.running()
	return up[s.rng.IntN(len(up))]
}

func (s *debtSim) collect() {
	for _, n := range s.running() {
		n.debts.collect()
		s.news(n)
		s.advance(2)
	}
}

// request is Take for one unit. It reports whether the request passed.
func (s *debtSim) request(n *simNode) bool {
	c := s.charge(1)
	if n.debts.refusedForDebt([]Charge{c}, make([]Verdict, 1)) || n.debts.takeOne(c).Outcome != Admitted {
		return false
	}
	// One more limit is the margin for beliefs: a node may count on units that a silent peer has spent.
	g := c.Rule.grid()
	covered := c.Rule.Limit * (2 + (g.at(s.now)-g.at(s.began))/g.parts)
	if c.Rule.Algorithm == TokenBucket {
		covered = 2*c.Rule.Burst + c.Rule.Limit*(s.now-s.began)/g.length()
	}
	if s.charged++; s.charged > covered {
		s.fail("debt: %s admits after %d ms, with %d units charged and %d covered", n.id, s.now-s.began, s.charged, covered)
	}
	return true
}

// debtSchedule makes charges while packets are lost and nodes are killed. Then the network heals, but packets are replayed, and
// nodes die for a while or for good.
func debtSchedule(seed uint64, off safeguards) string {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 9))}
	rule := Rule{Limit: int64(g.pick(6, 100, 1e6)), Window: int64(g.pick(10, 10, 60)), Algorithm: []Algorithm{FixedWindow, SlidingWindow, TokenBucket}[seed%3]}
	rule.Burst = rule.Limit * int64(btoi(rule.Algorithm == TokenBucket))
	s := &debtSim{sim: restingSim(seed, g.pick(1, 2, 3, 3, 5), rule), off: off}
	s.began, s.loss, s.repeat = s.now, g.pick(0, 30, 100), g.pick(0, 30)
	for _, n := range s.nodes {
		s.attach(n)
	}
	restart := func(n *simNode) {
		s.kill(n)
		s.start(n, startKeep)
		s.attach(n)
	}
	for range 4 {
		n, c := s.anyNode(), s.charge(1+g.rng.Int64N(4*rule.Limit))
		n.debts.spend(c)
		if s.charged += c.Cost; g.rng.IntN(4) == 0 {
			restart(n)
		}
		s.advance(g.rng.Int64N(300))
	}
	s.loss = 0
	for range 3 {
		s.advance(collectMost)
		s.collect()
	}
	// Even one node alone works the debts off by then.
	end := s.now + int64(len(s.nodes)+2)*(s.charged/rule.Limit+3)*rule.Window*1000
	for round, owed := 0, s.charged; s.failure == ""; round++ {
		switch n := s.nodes[g.rng.IntN(len(s.nodes))]; {
		case round > 60 || g.rng.IntN(1+round) > 0:
		case len(s.running()) > 1 && g.rng.IntN(2) == 0:
			s.kill(n)
		default:
			restart(n)
		}
		if len(s.old) > 0 && s.charged == owed { // until a request has passed
			s.post(s.old[g.rng.IntN(len(s.old))], 0)
		}
		s.advance(collectMost)
		// A request may come before the collectors, but not each time: a dead node's share would stand for a small debt for ever.
		if g.rng.IntN(4) > 0 && s.request(s.anyNode()) && !slices.ContainsFunc(s.running(), func(n *simNode) bool { return n.debts.debts.count() > 0 }) {
			break
		}
		if s.collect(); s.now > end {
			s.fail("endless: debts are left after %d ms", s.now-s.began)
		}
	}
	if s.failure == "" {
		return ""
	}
	return fmt.Sprintf("%s; schedule %d, %+v, %d of %d nodes run", s.failure, seed, rule, len(s.running()), len(s.nodes))
}

func TestDebt_NeverOverNorLost(t *testing.T) {
	t.Parallel()
	for seed := range uint64(*simSchedules / (80 + 160*btoi(raceEnabled))) {
		if failure := debtSchedule(seed+*simFirst, 0); failure != "" {
			t.Error(failure)
		}
	}
}
