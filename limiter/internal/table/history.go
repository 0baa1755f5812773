package table

import (
	"cmp"
	"math"
	"slices"
	"time"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// NextHistory is what the ledger may rely on at t and for HighWaterLead longer, once it is on the disk.
func (tb *Table) NextHistory(t rule.Instant) *clock.History {
	old := tb.History.Load()
	h := &clock.History{HighWater: t.Millis + HighWaterLead.Milliseconds(), EpochNumber: old.EpochNumber, Millis: t.Millis, Mono: t.Mono}
	elapsed := max(t.Mono-old.Mono, 0) / 1e6
	step := t.Millis - old.Millis - elapsed
	past := slices.Clone(old.Epochs)
	var now clock.Epoch
	if old.EpochNumber != 0 && step <= clock.StepMillis && step >= -clock.StepMillis && t.Millis >= past[0].From {
		now, past = past[0], past[1:]
		now.Ended = max(now.Ended, t.Millis)
		h.HighWater = max(h.HighWater, old.HighWater)
	} else {
		h.EpochNumber++
		if old.EpochNumber != 0 {
			past[0].Last = old.HighWater
		}
		now = clock.Epoch{From: t.Millis - tb.SlackMillis, To: clock.LongAgo, MinWindow: math.MaxInt64, Ended: t.Millis, Boot: tb.Boot}
	}
	to, least := h.HighWater, int64(0)
	if horizon := tb.View.Load().Horizon; !tb.Available && horizon != 0 && horizon < t.Millis {
		// In windows that begin later nothing is decided.
		to, least = horizon, max(t.Millis-horizon-tb.SlackMillis, 0)
	}
	now.To, now.MinWindow = max(now.To, to), min(now.MinWindow, least)
	var open []*clock.Epoch
	for i := range past {
		if s := &past[i]; s.Ended < t.Millis {
			s.Ended = min(s.Ended+elapsed, t.Millis)
			if !s.EarlierProcess {
				open = append(open, s)
			}
		}
	}
	slices.SortFunc(open, func(a, b *clock.Epoch) int { return cmp.Compare(b.Ended, a.Ended) })
	for _, s := range open[min(len(open), clock.MaxOpenEpochs):] {
		s.Ended = t.Millis
	}
	past = slices.DeleteFunc(past, func(s clock.Epoch) bool {
		return tb.Disabled&rule.RememberEpochs != 0 && !s.EarlierProcess || now.Absorb(&s, t.Millis, tb.SkewMillis)
	})
	h.Epochs = clock.MergeExcess(append([]clock.Epoch{now}, past...), t.Millis)
	return h
}

// Gone reports whether a window ended so long ago that its counters may have been dropped: long after any clock within the skew
// bound can reach it. Nothing is done in such a window any more: a loan that was spent and forgotten would count again.
func (tb *Table) Gone(b *Bucket, n int64) bool { return tb.GoneBy(b.Grid(), n) != nil }

// GoneBy returns the stretch because of which a window is gone, or nil.
func (tb *Table) GoneBy(w rule.Grid, n int64) *clock.Epoch {
	over := w.End(n) + w.Length() + tb.SlackMillis
	list := tb.History.Load().Epochs
	for i := range list {
		if s := &list[i]; s.Ended >= over && s.Touches(w, n, n, tb.SkewMillis) {
			return s
		}
	}
	return nil
}

// Acted reports whether this node may have acted in window n.
func (tb *Table) Acted(b *Bucket, n int64) bool {
	list := tb.History.Load().Epochs
	return slices.ContainsFunc(list, func(s clock.Epoch) bool { return s.Touches(b.Grid(), n, n, tb.SkewMillis) })
}

// expired reports whether the counts of part n may be dropped. A return or a grant may lie in a part that the clock was never in.
// Such a part is kept until every part that it can have been written from is gone.
func (tb *Table) expired(b *Bucket, n int64) bool {
	g, list := b.Grid(), tb.History.Load().Epochs
	over := g.End(g.Last(n)) + g.Length() + tb.SlackMillis
	return tb.Gone(b, n) || g.Subwindows > 1 && len(list) > 0 && list[0].Ended >= over &&
		!slices.ContainsFunc(list, func(s clock.Epoch) bool { return s.Ended < over && s.Touches(g, n, g.Last(n), tb.SkewMillis) })
}

// lastLost returns the last of the parts first to last in which the node may have acted without having the counts: before the last
// start and without records, or so long ago that they were dropped. It returns less than first if there is none.
func (tb *Table) lastLost(g rule.Grid, first, last int64) int64 {
	found := first - 1
	list := tb.History.Load().Epochs
	over := g.End(first) + g.Length() + tb.SlackMillis
	for i := 0; i < len(list) && tb.Disabled&rule.RememberPastStarts == 0; i++ {
		s := &list[i]
		if !s.EarlierProcess && s.Ended < over || !s.Touches(g, first, last, tb.SkewMillis) {
			continue
		}
		for n := first; n <= last; n++ {
			unproven := s.EarlierProcess && (g.Length() < roster.RecordedMillis || s.Boot != tb.Boot || g.Aligned(n) <= tb.LostThrough)
			if !unproven && s.Ended < g.End(n)+g.Length()+tb.SlackMillis {
				break
			}
			if s.Touches(g, n, n, tb.SkewMillis) {
				found = max(found, n)
			}
		}
	}
	return found
}

// lostWindow reports whether a fixed window of which nothing is in memory may nevertheless have been acted in.
func (tb *Table) lostWindow(b *Bucket, n int64) bool {
	return b.Alg != rule.SlidingWindow && tb.lastLost(b.Grid(), n, n) == n
}

// LostFor returns for how many parts from n on this node has no share of b, because it cannot prove what it did.
func (tb *Table) LostFor(v *roster.View, b *Bucket, n int64) int64 {
	g := b.Grid()
	if g.Subwindows == 1 {
		w := b.Find(n)
		return int64(rule.Bit(w != nil && w.Lost || w == nil && tb.lostWindow(b, n)))
	}
	first := g.First(n)
	if v.Generations != nil && g.Aligned(first) < v.Generations.Names[b.ID].Earlier {
		return g.Subwindows // it was spent under a name that is not known any more
	}
	if tb.Disabled&rule.LostForAWindow != 0 {
		first = n
	}
	return tb.lastLost(g, first, g.Last(n)) + 1 - first
}

// ComesBack reports whether the clock was in window n before it jumped, and may yet go on from there.
func (tb *Table) ComesBack(b *Bucket, n int64) bool {
	list := tb.History.Load().Epochs
	return slices.ContainsFunc(list[min(len(list), 1):], func(s clock.Epoch) bool {
		return s.Ended < b.Grid().End(n) && s.Touches(b.Grid(), n, n, tb.SkewMillis)
	})
}

// GoneUntil is when this node can decide again in windows of a minute, 0 if it can now. That takes a clock that was ahead for
// minutes: then it has acted in windows that are yet to come, and does not know any more what it spent there.
func (tb *Table) GoneUntil(ms int64) (until int64) {
	const minute = rule.Span(60_000)
	for s := tb.GoneBy(rule.Grid{Span: minute, Subwindows: 1}, minute.At(ms)); s != nil; s = tb.GoneBy(rule.Grid{Span: minute, Subwindows: 1}, minute.At(until)) {
		last := min(minute.At(s.To), minute.At(s.Ended-int64(minute)-tb.SlackMillis)-1)
		until = max(minute.End(last), minute.End(minute.At(max(ms, until))))
	}
	return until
}

// HighWaterLead is how far ahead of the clock the mark is set, markEvery how often.
const HighWaterLead = 5 * time.Second
