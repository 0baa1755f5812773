package sim

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// SimName identifies one generation of a bucket. Each reset starts a new generation, which counts from zero under a new ID.
type SimName struct {
	Bucket     int    // the index in Sim.Buckets
	generation uint64 // the log index of the reset, or 0 for the bucket's original ID
}

// SimKey identifies subwindow N of a bucket. The bucket has different keys before and after a reset.
type SimKey struct {
	SimName
	N int64
}

// simHandBack records when a bucket gives up the ID that a reset gave it. The field until is that time, in Unix milliseconds.
// Windows that begin at or after it use the bucket's original ID again.
type simHandBack struct {
	SimName
	until int64
}

// CommitReset appends a reset of bucket b to the log, so that the bucket counts from zero under a new ID.
func (s *Sim) CommitReset(b int) {
	r := rule.Reset{Bucket: s.Buckets[b].ID, Generation: uint64(len(s.Log) + 1)}
	s.names[roster.GenerationID(r.Bucket, r.Generation)] = SimName{b, r.Generation}
	s.changeResets(b, func(old rule.Reset) (rule.Reset, bool) {
		r.EarlierMillis = max(old.UntilMillis, old.EarlierMillis)
		return r, true
	}, r)
	s.logf("bucket %d reset, generation %d", b, r.Generation)
}

// CommitHandBack makes bucket b return from the ID of its last reset to its original ID, starting at the current horizon. It does
// nothing if the bucket has no reset in force.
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

// commitForget removes bucket b's reset from the state, if the bucket returned to its original ID so long ago that even the
// slowest clock no longer needs the reset's ID. It never removes the newest of all resets.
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

// changeResets calls the function change on bucket b's reset, and appends the new state to the log. If the function returns
// false, the reset is removed. If the bucket has no reset, changeResets adds the resets from its last parameter instead.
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

// earlierSubwindow returns the key of subwindow n of k's bucket, where n is at most k.N. If the bucket returned from a reset's ID
// to its original ID between the two subwindows, the key refers to the reset's ID, under which subwindow n was counted.
func (s *Sim) earlierSubwindow(k SimKey, n int64) SimKey {
	prev := SimKey{k.SimName, n}
	g := rule.GridOf(&s.Buckets[k.Bucket].Rule)
	for _, h := range s.handed {
		if k.generation == 0 && h.Bucket == k.Bucket && g.Aligned(n) < h.until && h.until <= g.Aligned(k.N) {
			prev.SimName = h.SimName
		}
	}
	return prev
}
