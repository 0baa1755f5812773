package limiter

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// observed is all that a schedule lets others see.
func (s *sim) observed() []string {
	return append(s.trace, fmt.Sprintf("%d admitted, %d refused, %d undecided, %d bytes", s.admitted, s.refused, s.undecided, s.bytes))
}

func withoutHeadroom(l *ledger) { l.windows.noHeadroom = true }

func wantSame(t *testing.T, seed uint64, with, without []string) {
	t.Helper()
	if slices.Equal(with, without) {
		return
	}
	i := 0
	for i < min(len(with), len(without))-1 && with[i] == without[i] {
		i++
	}
	t.Fatalf("seed %d, line %d:\nwith headroom: %s\nwithout:       %s", seed, i, with[i], without[i])
}

func TestHeadroom_ChangesNoSchedule(t *testing.T) {
	t.Parallel()
	for seed := range uint64(*simSchedules / (20 + 80*btoi(raceEnabled))) {
		p := randomSchedule(seed + *simFirst)
		with := p.run(true)
		p.opt.unsafely = withoutHeadroom
		wantSame(t, p.seed, with.observed(), p.run(true).observed())
	}
}

// busyBuckets keeps three buckets busy up to their limit, with a mark that seldom moves. It returns every verdict and packet
// with the failure as the last line, and how many requests were admitted from headroom.
func busyBuckets(seed uint64, change func(*ledger)) (seen []string, covered int) {
	rng := rand.New(rand.NewPCG(seed, 9))
	opt := simOptions{nodes: 1 + int(seed%3), slots: 64, delay: 1, full: 8, unsafely: change}
	for i := range 3 {
		rule := Rule{Limit: []int64{40, 700, 3000}[rng.IntN(3)], Window: []int64{1, 1, 60}[i], Algorithm: []Algorithm{FixedWindow, SlidingWindow, SlidingWindow}[i]}
		opt.buckets = append(opt.buckets, simBucket{bucketID(&[16]byte{}, "p", rule, fmt.Append(nil, seed, i)), rule})
	}
	s := newSim(seed, opt)
	s.horizonAt(s.now + 600_000)
	s.advance(100)
	for range 1500 {
		n := s.nodes[rng.IntN(len(s.nodes))*rng.IntN(2)]
		switch what := rng.IntN(100); {
		case what < 10:
			s.now += rng.Int64N(20)
			s.deliver()
			s.retry(n)
		case what < 13:
			s.news(n)
		case what < 14:
			s.refund(n)
		case what < 15:
			s.sweep(n)
		case what < 16:
			s.buckets[rng.IntN(3)].rule.Limit += rng.Int64N(5) - 2
		default:
			on := []int{rng.IntN(3), rng.IntN(3)}[:1+rng.IntN(2)]
			r := s.newRequest(on, func(int64) int64 { return 1 + rng.Int64N(4) }, false)
			r.stale = rng.Int64N(3) * rng.Int64N(2)
			covered += btoi(s.attempt(n, r) == Admitted && ticketOf(&r.charges[0]).spare == 0 && r.verdicts[0].Remaining > r.charges[0].Rule.Limit*3/4)
			seen = append(seen, fmt.Sprintf("%+v", r.verdicts))
		}
		for _, p := range s.old {
			seen = append(seen, fmt.Sprintf("%d to %d: %x", p.from, p.to, p.data))
		}
		s.old = nil
	}
	return append(seen, s.failure), covered
}

func TestHeadroom_ChangesNoVerdictAndNoPacket(t *testing.T) {
	t.Parallel()
	all, none := 0, 0
	for seed := range uint64(60 - 50*btoi(raceEnabled)) {
		with, covered := busyBuckets(seed, nil)
		without, spared := busyBuckets(seed, withoutHeadroom)
		wantSame(t, seed, with, without)
		if failure := with[len(with)-1]; failure != "" {
			t.Fatalf("seed %d: %s", seed, failure)
		}
		all, none = all+covered, none+spared
	}
	if all < 10*max(none, 50) {
		t.Errorf("%d admissions seem to come from headroom, and %d with headroom switched off", all, none)
	}
}
