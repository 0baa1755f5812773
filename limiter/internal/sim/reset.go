package sim

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// SimName is a bucket in one of its generations; 0 is the first, to which it may be handed back.
type SimName struct {
	Bucket     int
	generation uint64
}

// SimKey is a window of it.
type SimKey struct {
	SimName
	N int64
}

// simHandBack is the end of a generation: the windows from until on have the first name.
type simHandBack struct {
	SimName
	until int64
}

// CommitReset gives bucket b a new generation.
func (s *Sim) CommitReset(b int) {
	r := rule.Reset{Bucket: s.Buckets[b].ID, Generation: uint64(len(s.Log) + 1)}
	s.names[roster.GenerationID(r.Bucket, r.Generation)] = SimName{b, r.Generation}
	s.changeResets(b, func(old rule.Reset) (rule.Reset, bool) {
		r.EarlierMillis = max(old.UntilMillis, old.EarlierMillis)
		return r, true
	}, r)
	s.logf("bucket %d reset, generation %d", b, r.Generation)
}

// CommitHandBack ends bucket b's generation at the present horizon, if it is in force.
func (s *Sim) CommitHandBack(b int) {
	s.changeResets(b, func(r rule.Reset) (rule.Reset, bool) {
		if r.UntilMillis == 0 && s.Horizon > 0 {
			r.UntilMillis = s.Horizon
			s.handed = append(s.handed, simHandBack{SimName{b, r.Generation}, r.UntilMillis})
			s.logf("bucket %d handed back at %d", b, r.UntilMillis)
		}
		return r, true
	})
}

// commitForget drops what was handed back so long ago that nothing from before counts, by any clock of the schedule.
func (s *Sim) commitForget(b int) {
	w := s.Buckets[b].Rule.Length() * 1000
	s.changeResets(b, func(r rule.Reset) (rule.Reset, bool) {
		newest := s.Log[len(s.Log)-1].Resets
		last := slices.MaxFunc(newest, func(x, y rule.Reset) int { return int(x.Generation) - int(y.Generation) })
		gone := r.UntilMillis != 0 && r.UntilMillis+2*w+200_000 < s.Horizon && r.Generation != last.Generation
		if gone {
			s.logf("generation %d of bucket %d is forgotten", r.Generation, b)
		}
		return r, !gone
	})
}

// changeResets commits the list with change made to bucket b's reset, or with more added where there is none.
func (s *Sim) changeResets(b int, change func(rule.Reset) (rule.Reset, bool), more ...rule.Reset) {
	st := s.Log[len(s.Log)-1]
	var list []rule.Reset
	for _, r := range st.Resets {
		keep := true
		if r.Bucket == s.Buckets[b].ID {
			more = nil
			r, keep = change(r)
		}
		if keep {
			list = append(list, r)
		}
	}
	if list = append(list, more...); !slices.Equal(list, st.Resets) {
		st.Resets = list
		s.Log = append(s.Log, st)
	}
}

// earlierPart is part n of k's bucket. If the bucket was handed back between the two, it is that of its last generation.
func (s *Sim) earlierPart(k SimKey, n int64) SimKey {
	prev := SimKey{k.SimName, n}
	g := rule.GridOf(&s.Buckets[k.Bucket].Rule)
	for _, h := range s.handed {
		if k.generation == 0 && h.Bucket == k.Bucket && g.Aligned(n) < h.until && h.until <= g.Aligned(k.N) {
			prev.SimName = h.SimName
		}
	}
	return prev
}
