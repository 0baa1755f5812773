package tokenbucket_test

import (
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

func TestTokens_SlowScenes(t *testing.T) {
	t.Parallel()
	if p, failure, _ := sim.RunSchedules(*sim.SimSchedules/10, sim.SlowSchedule, nil); p != nil {
		p, failure = sim.Shrink(p, failure, 3000)
		t.Fatalf("schedule %d: %s", p.Seed, p.Report(failure))
	}
}

// Three buckets of 12 a day are unused, half used and empty when something happens to the nodes.
func TestTokens_OutliveTheNodes(t *testing.T) {
	t.Parallel()
	wait := func(s *sim.Sim, seconds int) {
		for range seconds {
			s.HorizonAt(s.Now + 3000)
			s.Advance(1000)
		}
	}
	replace := func(s *sim.Sim) {
		s.Kill(s.Nodes[2])
		s.Do(sim.Step{Op: sim.OpReplace, Node: 2})
	}
	for name, c := range map[string]struct {
		event func(s *sim.Sim)
		want  [3]int
	}{
		"killed in turn": {func(s *sim.Sim) {
			for _, n := range s.Nodes {
				s.Kill(n)
				s.Start(n, sim.StartKeep)
			}
		}, [3]int{12, 6, 0}},
		"out of the roster in turn": {func(s *sim.Sim) {
			for i, n := range s.Nodes {
				s.Kill(n)
				s.Do(sim.Step{Op: sim.OpRemove, Node: i})
				wait(s, 20)
				s.Start(n, sim.StartKeep)
				s.Do(sim.Step{Op: sim.OpJoin, Node: i})
			}
		}, [3]int{12, 6, 0}},
		"one joins": {func(s *sim.Sim) { s.Do(sim.Step{Op: sim.OpJoin, Node: 3}) }, [3]int{12, 6, 0}},
		"one is replaced": {func(s *sim.Sim) {
			sim.Depart(s, s.Nodes[2])
			sim.TakeSummary(s, s.Nodes[0])
			replace(s)
		}, [3]int{12, 4, 0}},
		"one is lost": {replace, [3]int{8, 4, 0}},
	} {
		opt := sim.SimOptions{Nodes: 3, Slots: 8}
		rl := rule.Rule{Limit: 12, Window: 86_400, Algorithm: rule.TokenBucket, Burst: 12}
		for i := range byte(3) {
			opt.Buckets = append(opt.Buckets, sim.SimBucket{ID: rule.NewBucketID(&[16]byte{1}, "policy", rl, []byte{i}), Rule: rl})
		}
		s := sim.New(1, opt)
		for i := range 18 {
			s.Attempt(s.Nodes[i%3], s.One(min(1+i/6, 2)))
		}
		wait(s, 60)
		c.event(s)
		wait(s, 10)
		for _, n := range s.Nodes {
			if len(s.Log[len(s.Log)-1].Rosters) > 1 {
				sim.TakeSummary(s, n)
			}
		}
		var got [3]int
		for b := range got {
			before := s.Admitted
			for range 15 {
				wait(s, 1)
				s.Attempt(s.Nodes[0], s.One(b))
				sim.Tick(s, 25)
			}
			got[b] = s.Admitted - before
		}
		if got != c.want || s.Failure != "" {
			t.Errorf("%s: %v pass, want %v %s", name, got, c.want, s.Failure)
		}
	}
}
