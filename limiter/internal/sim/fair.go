package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// strictMargin is the margin that a client needs in each strict sliding window, in milliseconds. A request that waits for a loan
// passes a little after its arrival, and so it expires later too.
const strictMargin = 25

// keeper describes a client that stays exactly within its limit. With a limit of 10 a minute, it sends 10 units every minute, and
// never more than 10 in any 60 seconds.
type keeper struct {
	bursts  int64                   // the number of evenly spaced bursts in each window
	windows int64                   // the number of windows for which the client runs
	slack   int64                   // the milliseconds that the client adds to each window as a margin
	atOnce  bool                    // true if each burst is a single request with a high cost
	pick    func(s *Sim, i int) int // returns the node for the i-th request
}

// keepLimit runs the client c against bucket b, and checks that none of its requests is refused (I6).
func (s *Sim) keepLimit(b int, c keeper) {
	rl, stay := s.Buckets[b].Rule, staying(s)
	if s.Grid(rl).Tail > 0 {
		c.slack = max(c.slack, strictMargin)
	}
	begin, before, sent := s.Now, s.Refused+s.Undecided, 0
	for i := int64(0); i < c.bursts*c.windows && s.Failure == ""; i++ {
		units := (i+1)*rl.Limit/c.bursts - i*rl.Limit/c.bursts
		cost := max(units*int64(Btoi(c.atOnce)), 1)
		s.Heartbeats()
		for range units / cost {
			s.Attempt(s.Nodes[stay[c.pick(s, sent)%len(stay)]], s.NewRequest([]int{b}, func(int64) int64 { return cost }, false))
			sent++
		}
		s.RunUntil(begin + (i+1)*(rl.Window*1000+c.slack)/c.bursts)
	}
	s.RunUntil(s.Now + 600)
	if refused := s.Refused + s.Undecided - before; refused > 0 {
		s.fail("I6: %d of %d requests for %+v in %d bursts on %d nodes were refused (%d after a wait)",
			refused, sent, rl, c.bursts, len(stay), s.RefusedLate)
	}
}

// RunUntil advances the clock to the given time in Unix milliseconds, with a gossip round every 50 ms. After two rounds, it skips
// ahead as soon as no packet is in flight and no request waits.
func (s *Sim) RunUntil(to int64) {
	for rounds := 0; s.Now < to; {
		switch {
		case len(s.net) > 0 || slices.ContainsFunc(s.Nodes, func(n *SimNode) bool { return len(n.Waiting) > 0 }):
			s.Advance(1)
		case rounds < 2:
			s.Advance(min(50-s.Now%50, to-s.Now))
		default:
			s.Advance(to - s.Now)
		}
		if s.Now%50 == 0 {
			rounds++
			for _, i := range s.Members {
				s.SendUpdates(s.Nodes[i])
			}
		}
	}
}

// Heartbeats delivers a heartbeat between every pair of running nodes. It makes up for the heartbeats that RunUntil skips.
func (s *Sim) Heartbeats() {
	for _, n := range s.Nodes {
		for _, from := range s.Nodes {
			if n != from && n.Up && from.Up {
				n.Led.Receive(s.Instant(n), from.ID, from.Led.Heartbeat(s.Instant(from)), nil)
			}
		}
	}
}

// RestingSim returns a cluster without faults that has one bucket with the rule rl.
func RestingSim(seed uint64, nodes int, rl rule.Rule) *Sim { return restingSim(seed, nodes, rl, false) }

func restingSim(seed uint64, nodes int, rl rule.Rule, level15 bool) *Sim {
	s := New(seed, SimOptions{Level15: level15, Nodes: nodes, Slots: 64, Delay: 1, Full: int(seed % 2),
		Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{}, "p", rl, fmt.Append(nil, seed)), rl}}})
	s.HorizonAt(s.Now + 1000*rl.Window*1000)
	s.Advance(100)
	return s
}

// BusySchedule runs keeperSchedule on busy machines, where a packet takes up to 30 ms.
func BusySchedule(seed uint64, alg rule.Algorithm, off rule.Safeguards) string {
	return keeperSchedule(seed, alg, 30, []int{2, 3, 3, 5}, off)
}

// keeperSchedule runs a random client that stays within its limit. It returns the failure, or "" if no request was refused. delay
// is the maximum delay of a packet in milliseconds, and sizes holds the cluster sizes to choose from.
func keeperSchedule(seed uint64, alg rule.Algorithm, delay int64, sizes []int, off rule.Safeguards) string {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 8))}
	rl := rule.Rule{
		Limit: int64(g.pick(1, 1, 2, 3, 5, 10, 20, 100, 1000)), Window: int64(g.pick(1, 1, 10, 60, 3600, 86_400)), Algorithm: alg,
	}
	c := keeper{bursts: min(int64(g.pick(1, 1, 2, 7, 100)), rl.Limit), windows: 3, atOnce: g.rng.IntN(5) == 0}
	if alg == rule.TokenBucket {
		rl.Burst = rl.Limit
		// The client must send slightly slower than its limit. While a request waits for a loan, the full bucket gains no tokens,
		// so that refill is lost.
		c.slack = min(25*delay, roster.LongWait/1e6)
	}
	if alg == rule.SlidingWindow && delay > 1 {
		// The client must send slightly slower than its limit, because a later request may overtake a waiting one and take the
		// units that it waits for.
		c.slack = 5 * delay
	}
	name := [...]string{"one node", "round robin", "random", "two nodes", "in turn", "hopping"}[g.rng.IntN(6)]
	if c.pick = LoadPatterns[name]; c.pick == nil {
		c.pick = func(_ *Sim, i int) int { return i / int(rl.Limit) }
	}
	s := RestingSim(seed, g.pick(sizes...), rl)
	s.delay = delay
	for _, n := range s.Nodes {
		SwitchOff(off)(n.Led)
	}
	if s.keepLimit(0, c); s.Failure == "" {
		return ""
	}
	return fmt.Sprintf("%s; client %d, %s, delay %d", s.Failure, seed, name, delay)
}

// subwindowScenes returns a schedule that keeps a sliding window near its limit in every subwindow. Meanwhile, rosters change and
// clocks step back by a few subwindows.
func (g *planner) subwindowScenes() *schedule {
	o, r := &g.p.Opt, &g.rates
	o.Nodes = 1 + g.rng.IntN(3)
	g.total = o.Nodes
	o.Delay, o.Slots, o.loss, o.repeat = 1, g.pick(4, 64, 64), g.pick(0, 0, 20), g.pick(0, 20)
	r.crash, r.reboot, r.rosters, r.leaves, r.replays = g.pick(0, 0, 60), g.pick(0, 30), g.pick(0, 100), g.pick(0, 0, 40), g.pick(0, 100)
	rl := rule.Rule{Limit: int64(g.pick(2, 6, 12, 40, 3000)), Window: int64(g.pick(2, 10, 60, 60, 3600)), Algorithm: rule.SlidingWindow}
	o.Buckets = []SimBucket{{rule.NewBucketID(&[16]byte{1}, "policy", rl, []byte{0}), rl}}
	subwindow := rl.Window * 1000 / rule.SlidingSubwindows
	for range 30 {
		node := g.rng.IntN(g.total)
		g.faults()
		g.add(Step{Op: opAdvance, a: g.rng.Int64N(4 * subwindow)})
		g.add(Step{Op: opHorizon, a: 100})
		for range g.pick(1, 1, 6) {
			g.add(Step{Op: opAdvance, a: 2})
			g.add(Step{Op: opHoard, Node: node, a: int64(g.pick(1, 10, 10, 30))})
		}
		g.add(Step{Op: opAdvance, a: 2})
		g.add(Step{Op: opAdvance, a: 2})
		if g.rng.IntN(3) == 0 {
			node = g.rng.IntN(g.total)
			g.add(Step{Op: opClock, Node: node, a: -g.rng.Int64N(4 * subwindow)})
			g.add(Step{Op: opAdvance, a: 1})
			g.add(Step{Op: opDrain})
			g.add(Step{Op: opClock, Node: node})
		}
	}
	return &g.p
}
