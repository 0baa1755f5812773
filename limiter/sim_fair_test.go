package limiter

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// keeper is a client that sends its whole limit in every window, and never more in any time of one window.
type keeper struct {
	bursts  int64 // evenly spaced in a window
	windows int64
	slack   int64 // milliseconds by which it stretches each window
	atOnce  bool  // a burst is one request
	pick    func(s *sim, i int) int
}

// keepLimit is I6: no request of such a client is refused.
func (s *sim) keepLimit(b int, c keeper) {
	rule, stay := s.buckets[b].rule, s.staying()
	begin, before, sent := s.now, s.refused+s.undecided, 0
	for i := int64(0); i < c.bursts*c.windows && s.failure == ""; i++ {
		units := (i+1)*rule.Limit/c.bursts - i*rule.Limit/c.bursts
		cost := max(units*int64(btoi(c.atOnce)), 1)
		s.signsOfLife()
		for range units / cost {
			s.attempt(s.nodes[stay[c.pick(s, sent)%len(stay)]], s.newRequest([]int{b}, func(int64) int64 { return cost }, false))
			sent++
		}
		s.runUntil(begin + (i+1)*(rule.Window*1000+c.slack)/c.bursts)
	}
	s.runUntil(s.now + 600)
	if refused := s.refused + s.undecided - before; refused > 0 {
		s.fail("I6: %d of %d requests for %+v in %d bursts on %d nodes were refused (%d after a wait)", refused, sent, rule, c.bursts, len(stay), s.refusedLate)
	}
}

// runUntil lets time pass with gossip, and skips the times in which nothing happens.
func (s *sim) runUntil(to int64) {
	for rounds := 0; s.now < to; {
		switch {
		case len(s.net) > 0 || slices.ContainsFunc(s.nodes, func(n *simNode) bool { return len(n.waiting) > 0 }):
			s.advance(1)
		case rounds < 2:
			s.advance(min(50-s.now%50, to-s.now))
		default:
			s.advance(to - s.now)
		}
		if s.now%50 == 0 {
			rounds++
			for _, i := range s.members {
				s.news(s.nodes[i])
			}
		}
	}
}

// signsOfLife stands for those that runUntil skips.
func (s *sim) signsOfLife() {
	for _, n := range s.nodes {
		for _, from := range s.nodes {
			if n != from && n.up && from.up {
				n.led.receive(s.instant(n), from.id, from.led.noNews(s.instant(from)), nil)
			}
		}
	}
}

// restingSim is a connected cluster with one bucket.
func restingSim(seed uint64, nodes int, rule Rule) *sim {
	s := newSim(seed, simOptions{nodes: nodes, slots: 64, delay: 1, full: int(seed % 2),
		buckets: []simBucket{{bucketID(&[16]byte{}, "p", rule, fmt.Append(nil, seed)), rule}}})
	s.horizonAt(s.now + 1000*rule.Window*1000)
	s.advance(100)
	return s
}

// fairSchedule runs a client that keeps its limit, drawn from a seed.
func fairSchedule(seed uint64, alg Algorithm) string {
	return keeperSchedule(seed, alg, 1, []int{1, 2, 3, 3, 5, 10, 20}, 0)
}

// busySchedule is fairSchedule on busy machines: a packet takes up to 30 ms.
func busySchedule(seed uint64, alg Algorithm, off safeguards) string {
	return keeperSchedule(seed, alg, 30, []int{2, 3, 3, 5}, off)
}

func keeperSchedule(seed uint64, alg Algorithm, delay int64, sizes []int, off safeguards) string {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 8))}
	rule := Rule{Limit: int64(g.pick(1, 1, 2, 3, 5, 10, 20, 100, 1000)), Window: int64(g.pick(1, 1, 10, 60, 3600, 86_400)), Algorithm: alg}
	c := keeper{bursts: min(int64(g.pick(1, 1, 2, 7, 100)), rule.Limit), windows: 3, atOnce: g.rng.IntN(5) == 0}
	if alg == TokenBucket {
		rule.Burst = rule.Limit
		c.slack = min(25*delay, longWait/1e6) // a bucket that is full gains nothing while a request waits for it
	}
	if alg == SlidingWindow && delay > 1 {
		c.slack = 5 * delay // a later request may overtake one that waits, and take the units that are free first
	}
	name := [...]string{"one node", "round robin", "random", "two nodes", "in turn", "hopping"}[g.rng.IntN(6)]
	if c.pick = loadPatterns[name]; c.pick == nil {
		c.pick = func(_ *sim, i int) int { return i / int(rule.Limit) }
	}
	s := restingSim(seed, g.pick(sizes...), rule)
	s.delay = delay
	for _, n := range s.nodes {
		off.switchOff(n.led)
	}
	if s.keepLimit(0, c); s.failure == "" {
		return ""
	}
	return fmt.Sprintf("%s; client %d, %s, delay %d", s.failure, seed, name, delay)
}

func TestLedger_NeverUnfair(t *testing.T) {
	t.Parallel()
	for _, alg := range []Algorithm{FixedWindow, SlidingWindow, TokenBucket} {
		for seed := range uint64(*simSchedules / (40 + 160*btoi(raceEnabled))) {
			if failure := fairSchedule(seed+*simFirst, alg) + busySchedule(seed+*simFirst, alg, 0); failure != "" {
				t.Error(failure)
			}
		}
	}
}

// raceSchedule sends bursts of a small limit to five nodes, which race for the last units. Some answers are prompt and some late.
func raceSchedule(seed uint64, alg Algorithm, off safeguards) string {
	rule := Rule{Limit: []int64{3, 5, 10, 20}[seed%4], Window: 60, Algorithm: alg}
	rule.Burst = rule.Limit * int64(btoi(alg == TokenBucket))
	s := restingSim(seed, 5, rule)
	s.delay = []int64{2, 3, 4, 8, 12, 30, 3}[seed%7]
	for _, n := range s.nodes {
		off.switchOff(n.led)
	}
	s.keepLimit(0, keeper{bursts: 1, windows: 100, slack: longWait / 1e6, pick: loadPatterns["random"]})
	return s.failure
}

// gatherClients are seeds of raceSchedule in which answers are prompt, but the last token takes longer than shortWait.
var gatherClients = []uint64{476, 56, 84, 148}

// yieldingClient is a seed of raceSchedule in which a node gathers most of a token three times, and yields it each time.
const yieldingClient = 1344

func TestLedger_NeverUnfairInRaces(t *testing.T) {
	t.Parallel()
	for _, client := range append([]uint64{yieldingClient}, gatherClients...) {
		if failure := raceSchedule(client, TokenBucket, 0); failure != "" {
			t.Errorf("%s; client %d", failure, client)
		}
	}
	for _, alg := range []Algorithm{FixedWindow, SlidingWindow, TokenBucket} {
		for seed := range uint64(*simSchedules / (100 + 400*btoi(raceEnabled))) {
			if failure := raceSchedule(seed+*simFirst, alg, 0); failure != "" {
				t.Errorf("%s; client %d", failure, seed+*simFirst)
			}
		}
	}
}

// While the shares move to other nodes, the whole limit stays available.
func TestLedger_FairWhileRostersChange(t *testing.T) {
	t.Parallel()
	for seed := range uint64(60) {
		rule := Rule{Limit: []int64{1, 2, 5, 30}[seed%4], Window: 3600, Algorithm: SlidingWindow}
		s := newSim(seed, simOptions{nodes: 1 + int(seed%3), slots: 64, delay: 1,
			buckets: []simBucket{{bucketID(&[16]byte{}, "p", rule, fmt.Append(nil, seed)), rule}}})
		for range 2 {
			s.horizonAt(s.horizon + s.rng.Int64N(3_600_000))
			s.do(step{op: opJoin, node: len(s.nodes), seed: seed})
		}
		s.horizonAt(s.now + 36_000_000)
		s.advance(s.rng.Int64N(3_600_000))
		if s.keepLimit(0, keeper{bursts: 1 + s.rng.Int64N(rule.Limit), windows: 3, pick: loadPatterns["random"]}); s.failure != "" {
			t.Errorf("seed %d: %s", seed, s.failure)
		}
	}
}

// A client that asks all the time gets all of a small limit.
func TestLedger_SmallLimitsAreUsed(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3, 5} {
		for limit := int64(1); limit <= 5; limit++ {
			s := restingSim(uint64(limit), nodes, Rule{Limit: limit, Window: 1, Algorithm: SlidingWindow})
			for range 1000 {
				s.attempt(s.nodes[s.rng.IntN(nodes)], s.one(0))
				s.runUntil(s.now + 10)
			}
			if int64(s.admitted) < 10*limit || s.failure != "" {
				t.Errorf("%d nodes, %d a second: %d admitted in 10 s %s", nodes, limit, s.admitted, s.failure)
			}
		}
	}
}

// partSchedule makes the scenes of a seed for a sliding window.
func partSchedule(seed uint64) *schedule {
	return (&planner{rng: rand.New(rand.NewPCG(seed, 7)), p: schedule{seed: seed}}).partScenes()
}

// partScenes keeps a sliding window near its limit, part after part, while rosters change and clocks step back by some parts.
func (g *planner) partScenes() *schedule {
	o, r := &g.p.opt, &g.rates
	o.nodes = 1 + g.rng.IntN(3)
	g.total = o.nodes
	o.delay, o.slots, o.loss, o.repeat = 1, g.pick(4, 64, 64), g.pick(0, 0, 20), g.pick(0, 20)
	r.crash, r.reboot, r.rosters, r.leaves, r.replays = g.pick(0, 0, 60), g.pick(0, 30), g.pick(0, 100), g.pick(0, 0, 40), g.pick(0, 100)
	rule := Rule{Limit: int64(g.pick(2, 6, 12, 40, 3000)), Window: int64(g.pick(2, 10, 60, 60, 3600)), Algorithm: SlidingWindow}
	o.buckets = []simBucket{{bucketID(&[16]byte{1}, "policy", rule, []byte{0}), rule}}
	part := rule.Window * 1000 / slidingParts
	for range 30 {
		node := g.rng.IntN(g.total)
		g.faults()
		g.add(step{op: opAdvance, a: g.rng.Int64N(4 * part)})
		g.add(step{op: opHorizon, a: 100})
		for range g.pick(1, 1, 6) {
			g.add(step{op: opAdvance, a: 2})
			g.add(step{op: opHoard, node: node, a: int64(g.pick(1, 10, 10, 30))})
		}
		g.add(step{op: opAdvance, a: 2})
		g.add(step{op: opAdvance, a: 2})
		if g.rng.IntN(3) == 0 {
			node = g.rng.IntN(g.total)
			g.add(step{op: opClock, node: node, a: -g.rng.Int64N(4 * part)})
			g.add(step{op: opAdvance, a: 1})
			g.add(step{op: opDrain})
			g.add(step{op: opClock, node: node})
		}
	}
	return &g.p
}

// All nodes are replaced, each in another part of the window: exactly the rest of the limit is left.
func TestLedger_FairWhileNodesAreReplaced(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		rule := Rule{Limit: 10 + int64(seed), Window: 3600, Algorithm: SlidingWindow}
		s := newSim(seed, simOptions{nodes: 3, slots: 64, delay: 1, buckets: []simBucket{{bucketID(&[16]byte{}, "p", rule, fmt.Append(nil, seed)), rule}}})
		for i := range 3 {
			s.spend(2)
			s.replace(t, i, func(*simNode) *simNode { return s.nodes[3+int(seed)%(i+1)] })
			s.horizonAt(s.now + 310_000)
			s.advance(300_000)
		}
		if s.spend(40); s.admitted != 10+int(seed) || s.failure != "" {
			t.Errorf("%d of %d admitted %s", s.admitted, 10+seed, s.failure)
		}
	}
}

// A node that was out of the roster for some parts gets its share back at once.
func TestLedger_FairAfterAnAbsence(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		rule := Rule{Limit: 4 + 8*int64(seed), Window: 600, Algorithm: SlidingWindow}
		s := newSim(seed, simOptions{nodes: 3, slots: 64, delay: 1, buckets: []simBucket{{bucketID(&[16]byte{}, "p", rule, fmt.Append(nil, seed)), rule}}})
		s.spend(int(rule.Limit) / 3)
		s.kill(s.nodes[1])
		for _, change := range []op{opRemove, opJoin, opStart} {
			s.do(step{op: change, node: 1})
			s.horizonAt(s.now + 60_000)
			s.advance(50_000)
		}
		if s.spend(int(rule.Limit) - s.admitted); s.refused+s.undecided > 0 || s.failure != "" {
			t.Errorf("%d of %d admitted %s", s.admitted, rule.Limit, s.failure)
		}
	}
}

// slideSchedule keeps a sliding window full whose parts are shorter than the time that a request waits.
func slideSchedule(seed uint64, off safeguards) string {
	s := restingSim(seed, 5, Rule{Limit: []int64{35, 100}[seed%2], Window: 1, Algorithm: SlidingWindow})
	s.delay = 30
	for _, n := range s.nodes {
		off.switchOff(n.led)
	}
	s.keepLimit(0, keeper{bursts: 7, windows: 10, slack: 5 * s.delay, pick: loadPatterns["two nodes"]})
	return s.failure
}

// Seeds of slideSchedule with rare events.
const (
	outdatedClient  = 21  // the peers' counters no longer hold the first parts of a waiting request's run
	deniedClient    = 236 // newer counters overtake a denial
	overtakenClient = 377 // later requests take all units that are free in a waiting request's part
)

func TestLedger_FairWhilePartsPass(t *testing.T) {
	t.Parallel()
	for _, client := range []uint64{outdatedClient, deniedClient, overtakenClient} {
		if failure := slideSchedule(client, 0); failure != "" {
			t.Errorf("%s; client %d", failure, client)
		}
	}
}
