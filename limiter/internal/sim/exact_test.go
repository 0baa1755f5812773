package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// noHeuristics makes a ledger decide and gossip as a node does that has none of them.
const noHeuristics = rule.HeuristicsEnd - 1

// The tolerances say how many of 10,000 cases may differ from an exact counter. docs/reference/guarantees.md states the same figures.
var (
	// Parallel requests for the last units of a window can miss an unused loan.
	windowTolerances = [differences]int{wrongRefusal: 1, graveRefusal: 1}
	// A node knows only roughly when the units expire that its peers have admitted.
	slidingTolerances = [differences]int{wrongRefusal: 1, graveRefusal: 1, highRemaining: 2, lowRemaining: 20}
	tokenTolerances   = [differences]int{wrongRefusal: 20, highRemaining: 50, lowRemaining: 100, misledRound: 150, refusedRetry: 100}
)

// compare runs the clients of so many seeds, and returns the sum of their scores. It calls each after every client.
func compare(t *testing.T, count int, alg rule.Algorithm, without rule.Heuristics, each func(seed uint64, c *exactClient)) (sum score) {
	t.Helper()
	for seed := *SimFirst; seed < *SimFirst+uint64(count); seed++ {
		c := newExactClient(seed, alg, without)
		c.run()
		if c.Failure != "" {
			t.Errorf("client %d (%v): %s", seed, c, c.Failure)
		}
		sum.add(&c.score)
		if each != nil {
			each(seed, c)
		}
	}
	return sum
}

// A healthy cluster gives its clients the verdicts of one exact counter.
func TestExact_LikeOneCounter(t *testing.T) {
	t.Parallel()
	var besideFixed score // sliding windows as the second limit of a client with a fixed one
	for _, tc := range []struct {
		name       string
		alg        rule.Algorithm
		tolerances [differences]int
	}{{"fixed", rule.FixedWindow, windowTolerances}, {"sliding", rule.SlidingWindow, slidingTolerances}, {"tokens", rule.TokenBucket, tokenTolerances}} {
		t.Run(tc.name, func(t *testing.T) {
			sum := compare(t, *SimSchedules/(5+95*Btoi(RaceEnabled)), tc.alg, 0, func(seed uint64, c *exactClient) {
				besideFixed.add(&c.sliding)
				if c.score[wrongRefusal].bad > 0 {
					t.Logf("client %d (%v): %v refused %q", seed, c, c.score[wrongRefusal], c.refuse)
				}
			})
			if tc.alg == rule.SlidingWindow {
				sum.add(&besideFixed)
			}
			for d, got := range sum {
				t.Logf("%s: %v", differenceNames[d], got)
				if most := (tc.tolerances[d]*got.of + 5000) / 10_000; got.bad > most {
					t.Errorf("%s: %v, want at most %d", differenceNames[d], got, most)
				}
			}
			if sum[wrongRefusal].of == 0 || sum[highRemaining].of == 0 {
				t.Errorf("the clients have compared nothing: %v", sum)
			}
		})
	}
}

// fullBurstRefusals spends a small burst, lets it refill, and spends it at each other node. It returns the refusals.
func fullBurstRefusals(seed uint64, without rule.Heuristics) (refusals []string) {
	rng := rand.New(rand.NewPCG(seed, 15))
	burst := 1 + int64(seed%3)
	rl := rule.Rule{Limit: oneOf(rng, burst, 5), Window: oneOf[int64](rng, 10, 60), Algorithm: rule.TokenBucket, Burst: burst}
	nodes, first := 3+2*int(seed/3%3), rng.IntN(7)
	for second := range nodes {
		c := exactCluster(seed, nodes, without, rl)
		for _, node := range []int{first % nodes, second} {
			for range burst {
				if r := c.sendTo(c.Nodes[node])[0]; !admitted(r) || c.Failure != "" {
					refusals = append(refusals, fmt.Sprintf("%+v, node %d of %d after node %d: %+v %s", rl, node, nodes, first%nodes, r.Verdicts, c.Failure))
				}
			}
			if c.Admitted <= int(burst) {
				c.pause(c.fillMillis() * oneOf[int64](rng, 11, 15, 25, 35) / 10)
			}
		}
	}
	return refusals
}

// A token bucket with a burst of up to 3 that has had time to refill admits at every node, without any margin.
func TestExact_FullSmallBurst(t *testing.T) {
	t.Parallel()
	for seed := range uint64(max(*SimSchedules/(11+100*Btoi(RaceEnabled)), 9)) {
		for _, refusal := range fullBurstRefusals(seed+*SimFirst, 0) {
			t.Errorf("seed %d: %s", seed+*SimFirst, refusal)
		}
	}
}

// A restore or a changed rule pauses the auditor's count, and the loans of a client that changes nodes keep prolonging that pause.
// The client must get its rate all the same.
func TestExact_WholeRateAfterAChange(t *testing.T) {
	t.Parallel()
	for seed := range uint64(max(*SimSchedules/(25+100*Btoi(RaceEnabled)), 12)) {
		rng := rand.New(rand.NewPCG(seed, 16))
		rl := rule.Rule{Limit: oneOf[int64](rng, 60, 120, 600), Window: 60, Algorithm: rule.TokenBucket, Burst: 1 + int64(seed/2%3)}
		c := exactCluster(seed, 3+2*rng.IntN(2), 0, rl)
		c.route = oneOf(rng, "round robin", "random")
		gap := 90_000 / rl.Limit // two thirds of the rate
		refusals := func(count int) (refused int) {
			for range count {
				began := c.Now
				refused += Btoi(!admitted(c.sendTo(c.nextNode())[0]))
				c.pause(began + gap - c.Now)
				c.Heartbeats()
			}
			return refused
		}
		refusals(3)
		change := "a restore"
		if seed%2 == 0 {
			c.RestoreShares()
		} else {
			change = "a higher limit"
			c.Do(Step{Op: opLimit, a: rl.Limit + 1, b: rl.Burst})
		}
		refusals(5)
		if refused := refusals(20); refused > 0 || c.Failure != "" {
			t.Errorf("seed %d (%v): %d of 20 requests are refused after %s. %s", seed, c, refused, change, c.Failure)
		}
	}
}

// remainingAfterRefusal lets a node borrow for the first limit of a request that the second limit then refuses. It returns the least
// that a node reports for the first limit afterwards, of which 6 tokens are left.
func remainingAfterRefusal(without rule.Heuristics) int64 {
	rl := rule.Rule{Limit: 9, Window: 3600, Algorithm: rule.TokenBucket, Burst: 9}
	c := exactCluster(1, 3, without, rl, rl)
	c.cost = 3
	c.sendTo(c.Nodes[0])
	for _, n := range c.Nodes[1:] {
		c.Cut[[2]int{n.Index, 0}] = true // Node 0 does not hear that the second limit is used up.
		c.Attempt(n, c.NewRequest([]int{1}, func(int64) int64 { return 3 }, false))
	}
	c.pause(101 - c.Now%50) // The next regular round comes after the refusal.
	clear(c.Cut)
	c.cost = 1
	c.sendTo(c.Nodes[0])
	c.pause(quickMillis)
	least := rl.Burst
	for _, n := range c.Nodes {
		least = min(least, n.Led.Peek(c.Instant(n), c.One(0).Charges[0]).Remaining)
	}
	return least
}

func TestExact_RemainingAfterARefusal(t *testing.T) {
	t.Parallel()
	if with, without := remainingAfterRefusal(0), remainingAfterRefusal(rule.AnnounceRefusals); with != 6 || without == 6 {
		t.Errorf("Remaining is %d, and %d without the extra round; want 6 only with it", with, without)
	}
}

// Each heuristic is missed when it is switched off: a client that sees no difference from an exact counter then sees one.
func TestExact_HeuristicsMatter(t *testing.T) {
	t.Parallel()
	witnesses := map[rule.Heuristics]struct {
		alg        rule.Algorithm
		seed       uint64
		difference int
	}{
		rule.AnnounceAdmissions: {rule.SlidingWindow, 54, highRemaining},
		rule.AnnounceLoans:      {rule.TokenBucket, 7, refusedRetry},
		rule.RememberClaims:     {rule.TokenBucket, 391, wrongRefusal},
		rule.RememberSpill:      {rule.TokenBucket, 9, wrongRefusal},
		rule.ClaimOnDemand:      {rule.TokenBucket, 78, wrongRefusal},
		rule.AwaitRounding:      {rule.TokenBucket, 46, refusedRetry},
		rule.NameUsedUp:         {rule.SlidingWindow, 54, refusedRetry},
	}
	for h := rule.Heuristics(1); h < rule.HeuristicsEnd; h <<= 1 {
		if h == rule.AnnounceRefusals {
			continue // See TestExact_RemainingAfterARefusal.
		}
		w, ok := witnesses[h]
		if !ok {
			t.Fatalf("heuristic %#x has no client", h)
		}
		with, without := newExactClient(w.seed, w.alg, 0), newExactClient(w.seed, w.alg, h)
		with.run()
		without.run()
		if on, off := with.score[w.difference], without.score[w.difference]; on.bad > 0 || off.bad == 0 {
			t.Errorf("heuristic %#x, %s: %v with it and %v without, want some only without", h, differenceNames[w.difference], on, off)
		}
	}
}

// Together, the heuristics remove at least two thirds of the wrong refusals of token buckets.
func TestExact_FewerWrongRefusals_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	if RaceEnabled {
		t.Skip("one goroutine, so nothing for the race detector")
	}
	count := *SimSchedules / 5
	with, without := compare(t, count, rule.TokenBucket, 0, nil), compare(t, count, rule.TokenBucket, noHeuristics, nil)
	for d, name := range differenceNames {
		t.Logf("%s: %v, and %v without the heuristics", name, with[d], without[d])
	}
	if on, off := with[wrongRefusal], without[wrongRefusal]; off.bad == 0 || 3*on.bad > off.bad {
		t.Errorf("wrong refusals: %v, want at most a third of %v", on, off)
	}
}

// withExtraRounds adds extra rounds at random moments to a plan. In every second schedule, some nodes have no heuristics, as during
// an upgrade.
func withExtraRounds(plan func(uint64) *schedule) func(uint64) *schedule {
	return func(seed uint64) *schedule {
		p := plan(seed)
		afterStep := p.Opt.afterStep
		p.Opt.afterStep = func(s *Sim, st Step) {
			for _, n := range s.Nodes {
				if n.Up && !n.paused && s.Rng.IntN(2) == 0 {
					s.ExtraRounds(n)
				}
			}
			if afterStep != nil {
				afterStep(s, st)
			}
		}
		p.Opt.Unsafely = func(l *ledger.Ledger) {
			if seed%2 == 0 && rule.Mix64(l.SelfHash^l.Inc^seed)%2 == 0 {
				l.Without = noHeuristics
			}
		}
		return p
	}
}

func TestLedger_NeverOverWithExtraRounds(t *testing.T) {
	t.Parallel()
	for name, plan := range map[string]func(uint64) *schedule{"random": RandomSchedule, "scenes": SceneSchedule, "spill": spillSchedule} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if p, failure, _ := RunSchedules(*SimSchedules/(10+40*Btoi(RaceEnabled)), withExtraRounds(plan), nil); p != nil {
				p, failure = Shrink(p, failure, 3000)
				t.Fatalf("schedule %d: %s", p.Seed, p.Report(failure))
			}
		})
	}
}

// A request that causes an extra round allocates nothing.
func TestExact_AnnouncingAllocatesNothing(t *testing.T) {
	if RaceEnabled {
		t.Skip("the race detector allocates")
	}
	for _, rl := range []rule.Rule{
		{Limit: 900, Window: 60, Algorithm: rule.SlidingWindow}, {Limit: 900, Window: 60, Algorithm: rule.TokenBucket, Burst: 900},
	} {
		l, announced := NewTestLedger("a", 1), 0
		charges, verdicts := []rule.Charge{{Bucket: rule.BucketID{1}, Rule: rl, Cost: 1}}, make([]rule.Verdict, 1)
		var out wire.Outbox
		allocs := testing.AllocsPerRun(50, func() {
			l.Take(rule.Instant{Millis: TestStart, Mono: 100e9}, charges, verdicts, nil, &out)
			for ; len(l.Announced()) > 0; announced++ {
				<-l.Announced()
			}
		})
		if allocs != 0 || announced != 51 {
			t.Errorf("%+v: %v allocations for each request, and %d of 51 announced; want none and all", rl, allocs, announced)
		}
	}
}
