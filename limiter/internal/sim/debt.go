package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"sluice/limiter/internal/debt"
	"sluice/limiter/internal/rule"
)

// simDisk is an in-memory file that survives a restart of its simulated node.
type simDisk struct{ data []byte }

func (d *simDisk) WriteAt(p []byte, at int64) (int, error) {
	d.data = append(d.data, make([]byte, max(int(at)+len(p)-len(d.data), 0))...)
	return copy(d.data[at:], p), nil
}

func (*simDisk) Sync() error { return nil }

func (*simDisk) Close() error { return nil }

// debtSim is a simulation of one bucket with debts, which arise if Limiter.Spend charges more than the bucket has left. Payments
// of debts are checked against the limit like all admissions (I1).
//
// debtSim also checks that no charge is lost. Whenever a node that has heard from its peers admits a request, enough time must
// have passed for the limit to cover all charges so far. For example, 500 units at 100 a minute take about five minutes.
type debtSim struct {
	*Sim
	off     rule.Safeguards // the safeguards that are switched off
	began   int64           // the time at which the simulation began, in Unix milliseconds
	charged int64           // the units charged so far, including admitted requests
}

func (s *debtSim) charge(cost int64) rule.Charge {
	return rule.Charge{Bucket: s.Buckets[0].ID, Rule: s.Buckets[0].Rule, Cost: cost}
}

// attach gives a newly started node its debt collector, and loads the debts from the node's disk.
func (s *debtSim) attach(n *SimNode) {
	SwitchOff(s.off)(n.Led)
	n.debts = &debt.Collector{
		Ledger: n.Led,
		Peek:   n.Led.Peek,
		Debts:  debt.Debts{PerShard: 32, File: &debt.DebtFile{F: &n.disk}},
		Now:    func() rule.Instant { return s.Instant(n) },
		Send:   func(peer uint16, packet []byte) { s.Put(n, n.Led.Peers.At(peer).ID, slices.Clone(packet)) },
		Go:     func(payments func()) { payments() },
		TakeOne: func(c rule.Charge) rule.Verdict {
			r := s.NewRequest([]int{0}, func(int64) int64 { return c.Cost }, false)
			for s.Attempt(n, r); len(n.Waiting) > 0; {
				s.Advance(5)
			}
			return r.Verdicts[0]
		},
	}
	n.debts.Debts.Load(n.disk.data)
}

func (s *debtSim) running() []*SimNode {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n *SimNode) bool { return !n.Up })
}

func (s *debtSim) anyNode() *SimNode {
	up := s.running()
	return up[s.Rng.IntN(len(up))]
}

// collect lets each running node pay its debts and gossip once.
func (s *debtSim) collect() {
	for _, n := range s.running() {
		n.debts.Collect()
		s.SendUpdates(n)
		s.Advance(2)
	}
}

// request simulates Limiter.Take for one unit at node n. It reports whether the request was admitted.
func (s *debtSim) request(n *SimNode) bool {
	c := s.charge(1)
	if n.debts.RefusedForDebt([]rule.Charge{c}, make([]rule.Verdict, 1)) || n.debts.TakeOne(c).Outcome != rule.Admitted {
		return false
	}
	// The check allows a margin of one whole limit, because a node may count on units that a silent peer has already spent.
	g := rule.GridOf(&c.Rule)
	covered := c.Rule.Limit * (2 + (g.At(s.Now)-g.At(s.began))/g.Subwindows)
	if c.Rule.Algorithm == rule.TokenBucket {
		covered = 2*c.Rule.Burst + c.Rule.Limit*(s.Now-s.began)/g.Length()
	}
	if s.charged++; s.charged > covered {
		s.fail("debt: %s admits after %d ms, with %d units charged and %d covered", n.ID, s.Now-s.began, s.charged, covered)
	}
	return true
}

// DebtSchedule runs the debt simulation for a seed. The parameter off holds the safeguards to disable. It returns the failure, or
// "".
//
// First, the simulation creates debts while packets are lost and nodes are killed. Then packets are no longer lost, but old
// packets are replayed, and nodes restart or stay down.
func DebtSchedule(seed uint64, off rule.Safeguards) string {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 9))}
	rl := rule.Rule{
		Limit: int64(g.pick(6, 100, 1e6)), Window: int64(g.pick(10, 10, 60)),
		Algorithm: []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow, rule.TokenBucket}[seed%3],
	}
	rl.Burst = rl.Limit * int64(Btoi(rl.Algorithm == rule.TokenBucket))
	s := &debtSim{Sim: RestingSim(seed, g.pick(1, 2, 3, 3, 5), rl), off: off}
	s.began, s.loss, s.repeat = s.Now, g.pick(0, 30, 100), g.pick(0, 30)
	for _, n := range s.Nodes {
		s.attach(n)
	}
	restart := func(n *SimNode) {
		s.Kill(n)
		s.Start(n, StartKeep)
		s.attach(n)
	}
	for range 4 {
		n, c := s.anyNode(), s.charge(1+g.rng.Int64N(4*rl.Limit))
		n.debts.Spend(c)
		if s.charged += c.Cost; g.rng.IntN(4) == 0 {
			restart(n)
		}
		s.Advance(g.rng.Int64N(300))
	}
	s.loss = 0
	for range 3 {
		s.Advance(debt.MaxCollectPause)
		s.collect()
	}
	// end is the deadline. By that time, even a single node would have paid all debts from its own share.
	end := s.Now + int64(len(s.Nodes)+2)*(s.charged/rl.Limit+3)*rl.Window*1000
	for round, owed := 0, s.charged; s.Failure == ""; round++ {
		switch n := s.Nodes[g.rng.IntN(len(s.Nodes))]; {
		case round > 60 || g.rng.IntN(1+round) > 0:
		case len(s.running()) > 1 && g.rng.IntN(2) == 0:
			s.Kill(n)
		default:
			restart(n)
		}
		if len(s.old) > 0 && s.charged == owed { // Replay packets only until the first request is admitted.
			s.post(s.old[g.rng.IntN(len(s.old))], 0)
		}
		s.Advance(debt.MaxCollectPause)
		// Send a request before the nodes pay their debts, but not in every round. A dead node's share can seem to cover a small
		// debt, so requests still pass. If one came in every round, it could take the units that should pay the debt.
		if g.rng.IntN(4) > 0 && s.request(s.anyNode()) &&
			!slices.ContainsFunc(s.running(), func(n *SimNode) bool { return n.debts.Debts.Count() > 0 }) {
			break
		}
		if s.collect(); s.Now > end {
			s.fail("endless: debts are left after %d ms", s.Now-s.began)
		}
	}
	if s.Failure == "" {
		return ""
	}
	return fmt.Sprintf("%s; schedule %d, %+v, %d of %d nodes run", s.Failure, seed, rl, len(s.running()), len(s.Nodes))
}
