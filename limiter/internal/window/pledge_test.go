package window_test

import (
	"testing"
	"time"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

func TestPledges_AMonthOutlivesTheMachines(t *testing.T) {
	t.Parallel()
	const limit = 30_000
	for name, c := range map[string]struct {
		event func(s *sim.Sim)
		least int
	}{
		"nothing": {func(*sim.Sim) {}, limit},
		"all lose power": {func(s *sim.Sim) {
			for _, n := range s.Nodes {
				s.Kill(n)
				s.Start(n, sim.StartReboot)
			}
		}, limit * 99 / 100},
		"one is lost": {func(s *sim.Sim) {
			s.Kill(s.Nodes[2])
			s.Do(sim.Step{Op: sim.OpRemove, Node: 2})
			s.WriteOff(s.Nodes[2], s.Nodes[1])
		}, limit - limit/300},
	} {
		rl := rule.Rule{Limit: limit, Window: int64(calendar.Month), Algorithm: rule.FixedWindow}
		s := sim.New(1, sim.SimOptions{Nodes: 3, Slots: 8, Pledges: true, Buckets: []sim.SimBucket{{ID: rule.NewBucketID(&[16]byte{1}, "policy", rl, nil), Rule: rl}}})
		spend := func(n *sim.SimNode) {
			r := s.NewRequest([]int{0}, func(int64) int64 { return 10 }, false)
			s.Attempt(n, r)
			for s.Advance(1); len(n.Waiting) > 0; {
				s.Advance(1)
			}
		}
		for i := range 1800 {
			spend(s.Nodes[max(i%3, 2*(i/900))]) // in the end node 2 lives on loans
			s.Advance(1000)
		}
		c.event(s)
		s.Advance(1000)
		for s.Refused+s.Undecided == 0 && s.Failure == "" {
			spend(s.Nodes[0])
		}
		if 10*s.Admitted < c.least || s.Failure != "" {
			t.Errorf("%s: %d pass before the first refusal, want %d %s", name, 10*s.Admitted, c.least, s.Failure)
		}
	}
}

// A lost node has spent the share that it had inherited. Its own heir does not spend it again.
func TestPledges_OfALostHeir(t *testing.T) {
	t.Parallel()
	rl := rule.Rule{Limit: 30, Window: int64(calendar.Month), Algorithm: rule.FixedWindow}
	s := sim.New(1, sim.SimOptions{Nodes: 3, Slots: 8, Pledges: true, Buckets: []sim.SimBucket{{ID: rule.NewBucketID(&[16]byte{1}, "policy", rl, nil), Rule: rl}}})
	sim.Depart(s, s.Nodes[1])
	sim.HandOff(s, s.Nodes[1], s.Nodes[0], false)
	sim.CommitLeave(s, s.Nodes[1], 0)
	s.Advance(rl.End(s.Now/1000)*1000 - s.Now)
	s.HorizonAt(s.Now + 60_000)
	sim.Tick(s, 1)
	for range 20 {
		s.WaitOf()
	}
	s.Kill(s.Nodes[0])
	s.Do(sim.Step{Op: sim.OpRemove, Node: 0})
	s.WriteOff(s.Nodes[0], s.Nodes[2])
	for range 30 {
		sim.Tick(s, 2)
		s.Attempt(s.Nodes[2], s.One(0))
	}
	if s.Admitted != 30 || s.Failure != "" {
		t.Errorf("%d of 30 admitted %s", s.Admitted, s.Failure)
	}
}

func TestPledges_Scenes(t *testing.T) {
	t.Parallel()
	if p, failure, _ := sim.RunSchedules(*sim.SimSchedules/20, sim.CalendarSchedule, nil); p != nil {
		p, failure = sim.Shrink(p, failure, 3000)
		t.Fatalf("schedule %d: %s", p.Seed, p.Report(failure))
	}
}

// A decision in a calendar window allocates nothing, and the window ends at the zone's midnight.
func TestCalendar_Decision(t *testing.T) { // not parallel: it counts allocations
	w, _ := calendar.New("month", "Europe/Berlin", 31)
	rl := rule.Rule{Limit: 1e6, Window: int64(w), Algorithm: rule.FixedWindow}
	s := sim.New(1, sim.SimOptions{Nodes: 1, Slots: 8, Full: table.UnpackedPerShard, Pledges: true, Buckets: []sim.SimBucket{{ID: rule.BucketID{}, Rule: rl}}})
	n, r := s.Nodes[0], s.One(0)
	var out wire.Outbox
	take := func() { n.Led.Take(s.Instant(n), r.Charges, r.Verdicts, nil, &out) }
	for range 10 {
		take()
		s.Pledge(n)
	}
	allocs, v := testing.AllocsPerRun(100, take), &r.Verdicts[0]
	if end := time.Date(2023, 11, 29, 23, 0, 0, 0, time.UTC); allocs > 0 && !sim.RaceEnabled || v.Outcome != rule.Admitted || v.ResetAt != end.Unix() {
		t.Errorf("got %+v with %v allocations, want an end at %v", v, allocs, end)
	}
}
