package sim

import (
	"fmt"
	"strings"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/internal/rule"
)

func TestLedger_NeverOver(t *testing.T) {
	t.Parallel()
	count := *SimSchedules
	if RaceEnabled {
		count /= 5
	}
	var p *schedule
	var failure string
	var total *simTotals
	if *simSeed != 0 {
		p = RandomSchedule(*simSeed)
		s := p.Run(testing.Verbose())
		t.Logf("%+v\n%s", s.opt, strings.Join(s.Trace, "\n"))
		if failure = s.Failure; failure == "" {
			return
		}
	} else {
		p, failure, total = RunSchedules(count, RandomSchedule, nil)
	}
	if p != nil {
		seed, steps := p.Seed, len(p.Steps)
		p, failure = Shrink(p, failure, 3000)
		t.Fatalf("schedule %d, shrunk from %d steps: %s\nagain: go test ./limiter/internal/sim -run NeverOver -seed=%d", seed, steps, p.Report(failure), seed)
	}
	admitted, packed, packedTokens := total.admitted.Load(), total.packed[0].Load(), total.packed[1].Load()
	t.Logf("%d schedules, %d admissions; %d times windows were unpacked, %d times tokens; %d audits of tokens of two nodes and more",
		count, admitted, packed, packedTokens, total.counts.Load())
	if packed < int64(count) || packedTokens < int64(count) {
		t.Errorf("windows were packed only %d times, token buckets %d times", packed, packedTokens)
	}
	if total.counts.Load() < int64(count)/10 {
		t.Errorf("only %d audits of tokens of two nodes and more", total.counts.Load())
	}
	if admitted < int64(count)*10 {
		t.Fatalf("only %d admissions in %d schedules: the simulator tests nothing", admitted, count)
	}
}

// These schedules stage sequences of faults that random ones hardly ever produce.
func TestLedger_NeverOverInScenes(t *testing.T) {
	t.Parallel()
	if *simSeed != 0 {
		t.Skip("-seed names a random schedule")
	}
	for name, plan := range map[string]func(uint64) *schedule{"resets": resetSchedule, "heirs": HeirSchedule} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if p, failure, _ := RunSchedules(*SimSchedules/10, plan, nil); p != nil {
				p, failure = Shrink(p, failure, 3000)
				t.Fatalf("schedule %d: %s", p.Seed, p.Report(failure))
			}
		})
	}
}

// On a connected cluster a client that asks for more than the limit gets all of it, or 99 of 100, however its requests
// are spread over the nodes.
func TestLedger_NothingWasted(t *testing.T) {
	t.Parallel()
	for name, pick := range LoadPatterns {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, nodes := range ClusterSizes() {
				for _, limit := range []int64{1, 3, 10, 100, 1000} {
					for _, alg := range []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow} {
						used, waits := pour(nodes, limit, alg, pick)
						if used > limit || used*100 < limit*99 || limit <= 10 && used != limit {
							t.Errorf("%d nodes, algorithm %d: %d of %d used", nodes, alg, used, limit)
						}
						if testing.Verbose() {
							t.Logf("%d nodes, algorithm %d: %d of %d used, %d requests waited", nodes, alg, used, limit, waits)
						}
					}
				}
			}
		})
	}
}

// pour sends requests for a second or more of simulated time, far from a window's edge.
func pour(nodes int, limit int64, alg rule.Algorithm, pick func(s *Sim, i int) int) (used int64, waits int) {
	rl := rule.Rule{Limit: limit, Window: 3600, Algorithm: alg}
	s := New(uint64(nodes)*uint64(limit), SimOptions{
		Nodes: nodes, Slots: 64, Delay: 1, Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{}, "p", rl, []byte("s")), rl}},
	})
	s.Now = rl.Window * 1000 * 480_000
	s.HorizonAt(s.Now + 3_600_000)
	end := s.Now + 1500
	for i := 0; s.Now < end; {
		s.Advance(1)
		for range max(limit/200, 2) {
			n := s.Nodes[pick(s, i)]
			i++
			before := len(n.Waiting)
			s.Attempt(n, s.One(0))
			waits += len(n.Waiting) - before
		}
		if s.Now%50 == 0 {
			s.Gossip()
		}
	}
	return int64(s.Admitted), waits
}

// Under an attack that goes on for longer than a window, what slides out is used in full, though it slides out in
// parts of units on each node, and hardly a refusal waits.
func TestLedger_SlidingSteadyState_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	if RaceEnabled {
		t.Skip("half a million requests; one goroutine, so nothing for the race detector")
	}
	for _, limit := range []int64{3, 10, 100} {
		for _, skew := range []int64{0, 100} {
			t.Run(fmt.Sprintf("limit=%d/skew=%d", limit, skew), func(t *testing.T) {
				t.Parallel()
				rl := rule.Rule{Limit: limit, Window: 60, Algorithm: rule.SlidingWindow}
				s := New(7, SimOptions{Nodes: 3, Slots: 64, Delay: 1, Skew: skew,
					Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{}, "p", rl, []byte("s")), rl}}})
				s.Now = 60_000*29_000_000 + 50_000
				s.HorizonAt(s.Now + 36_000_000)
				second := 0
				for end := s.Now + 80_000; s.Now < end && s.Failure == ""; {
					// What the first window admits falls due in the second, which begins after 10 s and ends after 70 s.
					if s.Now%60_000 < 1000 && s.Now < end-60_000 {
						second = s.Admitted
					}
					s.storm(6)
				}
				if s.Failure != "" {
					t.Fatal(s.Failure)
				}
				if got := int64(s.Admitted - second); got < limit-1-limit/100 {
					t.Errorf("%d admitted in the second window, want %d", got, limit-1)
				}
				if s.RefusedLate*1000 > s.Refused {
					t.Errorf("%d of %d refusals waited", s.RefusedLate, s.Refused)
				}
				t.Logf("%d of %d refusals waited", s.RefusedLate, s.Refused)
			})
		}
	}
}

// storm does what a millisecond brings: packets, gossip every 50 ms, and requests at random nodes.
func (s *Sim) storm(requests int) {
	s.Advance(1)
	for range requests {
		n := s.Nodes[s.Rng.IntN(len(s.Nodes))]
		n.Done = nil
		s.Attempt(n, s.One(0))
	}
	if s.Now%50 == 0 {
		s.Gossip()
	}
}

// In this schedule, a request waits until the window after its own has ended. Its Remaining may then be too high, but no limit is exceeded.
func TestLedger_RemainingOfALateDecision(t *testing.T) {
	t.Parallel()
	if failure := RandomSchedule(8865).Run(false).Failure; failure != "" {
		t.Error(failure)
	}
}

// In these schedules, a token bucket is still in memory when the horizon of the faults has passed.
func TestLedger_FreesBucketsLongAfterTheFaults(t *testing.T) {
	t.Parallel()
	for _, seed := range []uint64{7001625, 7004185} {
		if failure := RandomSchedule(seed).Run(false).Failure; failure != "" {
			t.Errorf("schedule %d: %s", seed, failure)
		}
	}
}
