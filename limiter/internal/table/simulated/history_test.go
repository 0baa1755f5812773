package simulated_test

import (
	"fmt"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

// usedAround is what was admitted in the windows that contain subwindow k.
func usedAround(s *sim.Sim, k sim.SimKey) (used int64) {
	g := rule.GridOf(&s.Buckets[k.Bucket].Rule)
	for n := g.First(k.N) - int64(sim.Btoi(g.Subwindows > 1))*2; n <= g.Last(k.N); n++ { // the requests took up to two subwindows
		used += s.At(sim.SimKey{SimName: k.SimName, N: n}).Used
	}
	return used
}

// A clock that was wrong costs nothing once it is right: of windows that it left the rest can be used, and of later ones all.
func TestStretch_UsableOnceTheClockIsRight_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const hour = int64(3_600_000)
	for _, nodes := range []int{1, 3} {
		for _, alg := range []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow} {
			for _, window := range []int64{1, 60, 3600, 2_592_000} {
				for _, by := range []int64{40_000, hour / 3, 8 * hour, 40 * 24 * hour, 20_000 * 24 * hour, -8 * hour} {
					for _, lasts := range []int{500, 130_000} {
						for _, restart := range []string{"", "wrong", "right", "both"} {
							if lasts > 500 && restart != "" && window != 60 || by == 40_000 && lasts > 40_000 && (nodes == 1 || window == 60) {
								continue // it has acted in the windows that come next, or did not keep the last one for long enough
							}
							name := fmt.Sprintf("%d nodes, algorithm %d, window of %d s, %d ms off for %d ms, restart %q", nodes, alg, window, by, lasts, restart)
							s := sim.ClockSim(nodes, rule.Rule{Limit: 10, Window: window, Algorithm: alg})
							n := s.Nodes[nodes-1]
							again := func(when string) {
								if restart == when || restart == "both" {
									s.Kill(n)
									s.Start(n, sim.StartKeep)
								}
							}
							s.Ask(n, 3)
							n.Offset = by
							again("wrong")
							s.Live(lasts)
							s.Ask(n, 3)
							n.Offset = 0
							again("right")
							s.Live(100)
							if window < 60 && restart != "" {
								s.Live(6000) // what was done in short windows is not recorded
							}
							if window == 1 {
								s.Advance(1000 - s.Now%1000)
							}
							_, undecided := s.Ask(n, 40)
							if used := usedAround(s, s.Key(n, 0, s.Now)); undecided > 0 || used < 10 {
								t.Errorf("%s: %d of 10 used in the present window, %d undecided", name, used, undecided)
							}
							if by == 8*hour && lasts == 500 && restart == "" {
								s.Advance(by) // to where the clock was
								s.Live(50)
								key := s.Key(n, 0, s.Now)
								if _, undecided := s.Ask(n, 40); undecided > 0 || alg == rule.FixedWindow && s.At(key).Used != 10 {
									t.Errorf("%s: %d of 10 used where the clock was, %d undecided", name, s.At(key).Used, undecided)
								}
							}
							if s.Failure != "" {
								t.Errorf("%s: %s", name, s.Failure)
							}
						}
					}
				}
			}
		}
	}
}

// A node whose clock was ahead for longer than by how much has acted in the windows that come now, if nobody kept it from that. It says
// until when it cannot decide. With a horizon that others raise it did nothing there.
func TestStretch_AheadForLong(t *testing.T) {
	t.Parallel()
	const hour = int64(3_600_000)
	for _, nodes := range []int{1, 3} {
		s := sim.ClockSim(nodes, rule.Rule{Limit: 10, Window: 60, Algorithm: rule.FixedWindow})
		n := s.Nodes[nodes-1]
		pass := func(ms int64) {
			for end := s.Now + ms; s.Now < end; {
				s.CommitHorizon(25_000)
				s.Advance(20_000)
			}
			s.Live(50)
		}
		n.Offset = hour
		pass(2 * hour)
		n.Offset = 0
		s.Live(50)
		until := n.Led.GoneUntil(s.Now)
		if nodes == 3 {
			if admitted, _ := s.Ask(n, 10); until != 0 || admitted != 10 {
				t.Errorf("one of three cannot decide until %d ms from now; %d admitted", until-s.Now, admitted)
			}
			continue
		}
		if _, undecided := s.Ask(n, 10); undecided != 10 || until < s.Now+hour-3*60_000 || until > s.Now+hour {
			t.Errorf("alone it says that it decides in %d ms; %d undecided", until-s.Now, undecided)
		}
		pass(until - s.Now)
		if admitted, _ := s.Ask(n, 10); admitted != 10 || n.Led.GoneUntil(s.Now) != 0 {
			t.Errorf("%d admitted when the node said that it would decide", admitted)
		}
	}
}

// Clocks that jump time and again leave no more to remember than the history can hold, and the node goes on.
func TestStretch_Bounded(t *testing.T) {
	t.Parallel()
	s := sim.ClockSim(1, rule.Rule{Limit: 10, Window: 60, Algorithm: rule.FixedWindow})
	n := s.Nodes[0]
	for i := range 200 {
		n.Offset = []int64{0, 8 * 3_600_000, 0, 49 * 3_600_000, -3_600_000}[i%5]
		if i%7 == 0 {
			s.Kill(n)
			s.Start(n, i%2)
		}
		s.Live(10_000)
		s.Ask(n, 1)
		if got := len(n.Led.History.Load().Epochs); got > clock.MaxEpochs {
			t.Fatalf("%d stretches", got)
		}
	}
	n.Offset = 0
	s.Live(50)
	s.Advance(180_000)
	s.Live(50)
	if admitted, _ := s.Ask(n, 10); admitted != 10 || s.Failure != "" {
		t.Errorf("%d of 10 admitted after many jumps; %s", admitted, s.Failure)
	}
}
