package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// fairSchedule runs a client that stays within its limit, drawn from a seed.
func fairSchedule(seed uint64, alg rule.Algorithm) string {
	return keeperSchedule(seed, alg, 1, []int{1, 2, 3, 3, 5, 10, 20}, 0)
}

func TestLedger_NeverUnfair(t *testing.T) {
	t.Parallel()
	for _, alg := range []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow, rule.TokenBucket} {
		for seed := range uint64(*SimSchedules / (40 + 160*Btoi(RaceEnabled))) {
			if failure := fairSchedule(seed+*SimFirst, alg) + BusySchedule(seed+*SimFirst, alg, 0); failure != "" {
				t.Error(failure)
			}
		}
	}
}

// raceSchedule sends bursts of a small limit to five nodes, which race for the last units. Some answers are prompt and some late.
func raceSchedule(seed uint64, alg rule.Algorithm, off rule.Safeguards) string {
	rl := rule.Rule{Limit: []int64{3, 5, 10, 20}[seed%4], Window: 60, Algorithm: alg}
	rl.Burst = rl.Limit * int64(Btoi(alg == rule.TokenBucket))
	s := RestingSim(seed, 5, rl)
	s.delay = []int64{2, 3, 4, 8, 12, 30, 3}[seed%7]
	for _, n := range s.Nodes {
		SwitchOff(off)(n.Led)
	}
	s.keepLimit(0, keeper{bursts: 1, windows: 100, slack: roster.LongWait / 1e6, pick: LoadPatterns["random"]})
	return s.Failure
}

// gatherClients are seeds of raceSchedule in which answers are prompt, but the last token takes longer than shortWait.
var gatherClients = []uint64{476, 56, 84, 148}

// yieldingClient is a seed of raceSchedule in which a node gathers most of a token three times, and yields it each time.
const yieldingClient = 1344

func TestLedger_NeverUnfairInRaces(t *testing.T) {
	t.Parallel()
	for _, client := range append([]uint64{yieldingClient}, gatherClients...) {
		// The seeds give these events only without the packets that claim spilled refill.
		if failure := raceSchedule(client, rule.TokenBucket, rule.ClaimSpill) + raceSchedule(client, rule.TokenBucket, 0); failure != "" {
			t.Errorf("%s; client %d", failure, client)
		}
		if failure := slideAt(false, client, 10, 0); failure != "" {
			t.Errorf("strict: %s; client %d", failure, client)
		}
	}
	for _, alg := range []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow, rule.TokenBucket} {
		for seed := range uint64(*SimSchedules / (100 + 400*Btoi(RaceEnabled))) {
			if failure := raceSchedule(seed+*SimFirst, alg, 0); failure != "" {
				t.Errorf("%s; client %d", failure, seed+*SimFirst)
			}
		}
	}
}

// While the shares move to other nodes, the whole limit stays available.
func TestLedger_FairWhileRostersChange(t *testing.T) {
	t.Parallel()
	for seed := range uint64(60) {
		rl := rule.Rule{Limit: []int64{1, 2, 5, 30}[seed%4], Window: 3600, Algorithm: rule.SlidingWindow}
		s := New(seed, SimOptions{Nodes: 1 + int(seed%3), Slots: 64, Delay: 1,
			Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{}, "p", rl, fmt.Append(nil, seed)), rl}}})
		for range 2 {
			s.HorizonAt(s.Horizon + s.Rng.Int64N(3_600_000))
			s.Do(Step{Op: OpJoin, Node: len(s.Nodes), Seed: seed})
		}
		s.HorizonAt(s.Now + 36_000_000)
		s.Advance(s.Rng.Int64N(3_600_000))
		if s.keepLimit(0, keeper{bursts: 1 + s.Rng.Int64N(rl.Limit), windows: 3, pick: LoadPatterns["random"]}); s.Failure != "" {
			t.Errorf("seed %d: %s", seed, s.Failure)
		}
	}
}

// A client that asks all the time gets all of a small limit.
func TestLedger_SmallLimitsAreUsed(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3, 5} {
		for limit := int64(1); limit <= 5; limit++ {
			s := RestingSim(uint64(limit), nodes, rule.Rule{Limit: limit, Window: 1, Algorithm: rule.SlidingWindow})
			for range 1000 {
				s.Attempt(s.Nodes[s.Rng.IntN(nodes)], s.One(0))
				s.RunUntil(s.Now + 10)
			}
			if int64(s.Admitted) < 10*limit || s.Failure != "" {
				t.Errorf("%d nodes, %d a second: %d admitted in 10 s %s", nodes, limit, s.Admitted, s.Failure)
			}
		}
	}
}

// partSchedule makes the scenes of a seed for a sliding window.
func partSchedule(seed uint64) *schedule {
	return (&planner{rng: rand.New(rand.NewPCG(seed, 7)), p: schedule{Seed: seed}}).subwindowScenes()
}

// All nodes are replaced, each in another subwindow: exactly the rest of the limit is left.
func TestLedger_FairWhileNodesAreReplaced(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		rl := rule.Rule{Limit: 10 + int64(seed), Window: 3600, Algorithm: rule.SlidingWindow}
		s := New(seed, SimOptions{Nodes: 3, Slots: 64, Delay: 1, Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{}, "p", rl, fmt.Append(nil, seed)), rl}}})
		for i := range 3 {
			s.Spend(2)
			s.Replace(t, i, func(*SimNode) *SimNode { return s.Nodes[3+int(seed)%(i+1)] })
			s.HorizonAt(s.Now + 310_000)
			s.Advance(300_000)
		}
		if s.Spend(40); s.Admitted != 10+int(seed) || s.Failure != "" {
			t.Errorf("%d of %d admitted %s", s.Admitted, 10+seed, s.Failure)
		}
	}
}

// A node that was out of the roster for some subwindows gets its share back at once.
func TestLedger_FairAfterAnAbsence(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		rl := rule.Rule{Limit: 4 + 8*int64(seed), Window: 600, Algorithm: rule.SlidingWindow}
		s := New(seed, SimOptions{Nodes: 3, Slots: 64, Delay: 1, Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{}, "p", rl, fmt.Append(nil, seed)), rl}}})
		s.Spend(int(rl.Limit) / 3)
		s.Kill(s.Nodes[1])
		for _, change := range []op{OpRemove, OpJoin, opStart} {
			s.Do(Step{Op: change, Node: 1})
			s.HorizonAt(s.Now + 60_000)
			s.Advance(50_000)
		}
		if s.Spend(int(rl.Limit) - s.Admitted); s.Refused+s.Undecided > 0 || s.Failure != "" {
			t.Errorf("%d of %d admitted %s", s.Admitted, rl.Limit, s.Failure)
		}
	}
}

// slideSchedule keeps a sliding window full whose subwindows are shorter than the time that a request waits. The
// window is not strict, so a request's wait is no part of the client's margin.
func slideSchedule(seed uint64, off rule.Safeguards) string { return slideAt(true, seed, 5, off) }

// slideAt is slideSchedule at either level. The client's margin is so many times the longest delay of a packet.
func slideAt(level15 bool, seed uint64, delays int64, off rule.Safeguards) string {
	s := restingSim(seed, 5, rule.Rule{Limit: []int64{35, 100}[seed%2], Window: 1, Algorithm: rule.SlidingWindow}, level15)
	s.delay = 30
	for _, n := range s.Nodes {
		SwitchOff(off)(n.Led)
	}
	s.keepLimit(0, keeper{bursts: 7, windows: 10, slack: delays * s.delay, pick: LoadPatterns["two nodes"]})
	return s.Failure
}

// Seeds of slideSchedule with rare events.
const (
	outdatedClient  = 21  // the peers' counters no longer hold the first subwindows of a waiting request's window
	deniedClient    = 236 // newer counters overtake a denial
	overtakenClient = 377 // later requests take all units that are free in a waiting request's subwindow
)

func TestLedger_FairWhilePartsPass(t *testing.T) {
	t.Parallel()
	for _, client := range []uint64{outdatedClient, deniedClient, overtakenClient} {
		if failure := slideSchedule(client, 0); failure != "" {
			t.Errorf("%s; client %d", failure, client)
		}
	}
}
