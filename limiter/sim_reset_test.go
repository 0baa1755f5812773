package limiter

import (
	"math/rand/v2"
	"slices"
)

// simName is a bucket in one of its generations; 0 is the first, to which it may be handed back.
type simName struct {
	bucket     int
	generation uint64
}

// simKey is a window of it.
type simKey struct {
	simName
	n int64
}

// simHandBack is the end of a generation: the windows from until on have the first name.
type simHandBack struct {
	simName
	until int64
}

// commitReset gives bucket b a new generation.
func (s *sim) commitReset(b int) {
	r := Reset{Bucket: s.buckets[b].id, Generation: uint64(len(s.log) + 1)}
	s.names[generationID(r.Bucket, r.Generation)] = simName{b, r.Generation}
	s.changeResets(b, func(old Reset) (Reset, bool) {
		r.EarlierMillis = max(old.UntilMillis, old.EarlierMillis)
		return r, true
	}, r)
	s.logf("bucket %d reset, generation %d", b, r.Generation)
}

// commitHandBack ends bucket b's generation at the present horizon, if it is in force.
func (s *sim) commitHandBack(b int) {
	s.changeResets(b, func(r Reset) (Reset, bool) {
		if r.UntilMillis == 0 && s.horizon > 0 {
			r.UntilMillis = s.horizon
			s.handed = append(s.handed, simHandBack{simName{b, r.Generation}, r.UntilMillis})
			s.logf("bucket %d handed back at %d", b, r.UntilMillis)
		}
		return r, true
	})
}

// commitForget drops what was handed back so long ago that nothing from before counts, by any clock of the schedule.
func (s *sim) commitForget(b int) {
	w := s.buckets[b].rule.Length() * 1000
	s.changeResets(b, func(r Reset) (Reset, bool) {
		newest := s.log[len(s.log)-1].Resets
		last := slices.MaxFunc(newest, func(x, y Reset) int { return int(x.Generation) - int(y.Generation) })
		gone := r.UntilMillis != 0 && r.UntilMillis+2*w+200_000 < s.horizon && r.Generation != last.Generation
		if gone {
			s.logf("generation %d of bucket %d is forgotten", r.Generation, b)
		}
		return r, !gone
	})
}

// changeResets commits the list with change made to bucket b's reset, or with more added where there is none.
func (s *sim) changeResets(b int, change func(Reset) (Reset, bool), more ...Reset) {
	st := s.log[len(s.log)-1]
	var list []Reset
	for _, r := range st.Resets {
		keep := true
		if r.Bucket == s.buckets[b].id {
			more = nil
			r, keep = change(r)
		}
		if keep {
			list = append(list, r)
		}
	}
	if list = append(list, more...); !slices.Equal(list, st.Resets) {
		st.Resets = list
		s.log = append(s.log, st)
	}
}

// earlierPart is part n of k's bucket. If the bucket was handed back between the two, it is that of its last generation.
func (s *sim) earlierPart(k simKey, n int64) simKey {
	prev := simKey{k.simName, n}
	g := s.buckets[k.bucket].rule.grid()
	for _, h := range s.handed {
		if k.generation == 0 && h.bucket == k.bucket && g.aligned(n) < h.until && h.until <= g.aligned(k.n) {
			prev.simName = h.simName
		}
	}
	return prev
}

// resetSchedule resets a sliding window while loans are under way, and hands it back while their parts still count.
func resetSchedule(seed uint64) *schedule {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 9)), p: schedule{seed: seed}}
	g.total = 2 + g.rng.IntN(3)
	g.rates = rates{crash: g.pick(0, 100), reboot: 30, rosters: g.pick(0, 100), leaves: g.pick(0, 100), late: g.pick(0, 200), replays: 100}
	rule := Rule{Limit: int64(g.pick(6, 40, 3000)), Window: int64(g.pick(10, 60, 86_400)), Algorithm: SlidingWindow}
	g.p.opt = simOptions{nodes: g.total, delay: 2, loss: g.pick(0, 10), slots: 64, full: g.pick(0, fullPerShard),
		buckets: []simBucket{{bucketID(&[16]byte{1}, "policy", rule, nil), rule}}}
	drain := func() {
		g.faults()
		g.add(step{op: opHorizon, a: 100})
		for range 3 {
			g.add(step{op: opAdvance, a: 2})
		}
		g.add(step{op: opDrain})
	}
	for range 3 {
		g.add(step{op: opHoard, node: g.rng.IntN(g.total), a: int64(g.pick(40, 60, 90))})
		g.add(step{op: opReset})
		drain()
		g.add(step{op: opHandBack})
		g.add(step{op: opEdge})
		drain()
		g.add(step{op: opAdvance, a: g.rng.Int64N(3000 * rule.Window)})
		g.add(step{op: opHorizon, a: 100})
		g.add(step{op: opAdvance, a: 1})
	}
	return &g.p
}
