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

// NextTimes is what the ledger may rely on at t and for MarkLead longer, once it is on the disk.
func (tb *Table) NextTimes(t rule.Instant) *clock.Times {
	old := tb.Times.Load()
	h := &clock.Times{Mark: t.Millis + MarkLead.Milliseconds(), Number: old.Number, Millis: t.Millis, Mono: t.Mono}
	elapsed := max(t.Mono-old.Mono, 0) / 1e6
	step := t.Millis - old.Millis - elapsed
	past := slices.Clone(old.List)
	var now clock.Stretch
	if old.Number != 0 && step <= clock.StepMillis && step >= -clock.StepMillis && t.Millis >= past[0].From {
		now, past = past[0], past[1:]
		now.Ended = max(now.Ended, t.Millis)
		h.Mark = max(h.Mark, old.Mark)
	} else {
		h.Number++
		if old.Number != 0 {
			past[0].Last = old.Mark
		}
		now = clock.Stretch{From: t.Millis - tb.SlackMillis, To: clock.LongAgo, Least: math.MaxInt64, Ended: t.Millis, Boot: tb.Boot}
	}
	to, least := h.Mark, int64(0)
	if horizon := tb.View.Load().Horizon; !tb.Available && horizon != 0 && horizon < t.Millis {
		// In windows that begin later nothing is decided.
		to, least = horizon, max(t.Millis-horizon-tb.SlackMillis, 0)
	}
	now.To, now.Least = max(now.To, to), min(now.Least, least)
	var open []*clock.Stretch
	for i := range past {
		if s := &past[i]; s.Ended < t.Millis {
			s.Ended = min(s.Ended+elapsed, t.Millis)
			if !s.Old {
				open = append(open, s)
			}
		}
	}
	slices.SortFunc(open, func(a, b *clock.Stretch) int { return cmp.Compare(b.Ended, a.Ended) })
	for _, s := range open[min(len(open), clock.MaxOpen):] {
		s.Ended = t.Millis
	}
	past = slices.DeleteFunc(past, func(s clock.Stretch) bool {
		return tb.Off&rule.RememberStretches != 0 && !s.Old || now.Absorb(&s, t.Millis, tb.SkewMillis)
	})
	h.List = clock.Bounded(append([]clock.Stretch{now}, past...), t.Millis)
	return h
}

// Gone reports whether a window ended so long ago that its counters may have been dropped: long after any clock within the skew
// bound can reach it. Nothing is done in such a window any more: a loan that was spent and forgotten would count again.
func (tb *Table) Gone(b *Bucket, n int64) bool { return tb.GoneBy(b.Grid(), n) != nil }

// GoneBy returns the stretch because of which a window is gone, or nil.
func (tb *Table) GoneBy(w rule.Grid, n int64) *clock.Stretch {
	over := w.End(n) + w.Length() + tb.SlackMillis
	list := tb.Times.Load().List
	for i := range list {
		if s := &list[i]; s.Ended >= over && s.Touches(w, n, n, tb.SkewMillis) {
			return s
		}
	}
	return nil
}

// Acted reports whether this node may have acted in window n.
func (tb *Table) Acted(b *Bucket, n int64) bool {
	list := tb.Times.Load().List
	return slices.ContainsFunc(list, func(s clock.Stretch) bool { return s.Touches(b.Grid(), n, n, tb.SkewMillis) })
}

// expired reports whether the counts of part n may be dropped. A return or a grant may lie in a part that the clock was never in.
// Such a part is kept until every part that it can have been written from is gone.
func (tb *Table) expired(b *Bucket, n int64) bool {
	g, list := b.Grid(), tb.Times.Load().List
	over := g.End(g.Last(n)) + g.Length() + tb.SlackMillis
	return tb.Gone(b, n) || g.Parts > 1 && len(list) > 0 && list[0].Ended >= over &&
		!slices.ContainsFunc(list, func(s clock.Stretch) bool { return s.Ended < over && s.Touches(g, n, g.Last(n), tb.SkewMillis) })
}

// lastLost returns the last of the parts first to last in which the node may have acted without having the counts: before the last
// start and without records, or so long ago that they were dropped. It returns less than first if there is none.
func (tb *Table) lastLost(g rule.Grid, first, last int64) int64 {
	found := first - 1
	list := tb.Times.Load().List
	over := g.End(first) + g.Length() + tb.SlackMillis
	for i := 0; i < len(list) && tb.Off&rule.RememberPastStarts == 0; i++ {
		s := &list[i]
		if !s.Old && s.Ended < over || !s.Touches(g, first, last, tb.SkewMillis) {
			continue
		}
		for n := first; n <= last; n++ {
			unproven := s.Old && (g.Length() < roster.RecordedMillis || s.Boot != tb.Boot || g.Aligned(n) <= tb.LostThrough)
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
	if g.Parts == 1 {
		w := b.Find(n)
		return int64(rule.Bit(w != nil && w.Lost || w == nil && tb.lostWindow(b, n)))
	}
	first := g.First(n)
	if v.Gens != nil && g.Aligned(first) < v.Gens.Names[b.ID].Earlier {
		return g.Parts // it was spent under a name that is not known any more
	}
	if tb.Off&rule.LostForAWindow != 0 {
		first = n
	}
	return tb.lastLost(g, first, g.Last(n)) + 1 - first
}

// ComesBack reports whether the clock was in window n before it jumped, and may yet go on from there.
func (tb *Table) ComesBack(b *Bucket, n int64) bool {
	list := tb.Times.Load().List
	return slices.ContainsFunc(list[min(len(list), 1):], func(s clock.Stretch) bool {
		return s.Ended < b.Grid().End(n) && s.Touches(b.Grid(), n, n, tb.SkewMillis)
	})
}

// GoneUntil is when this node can decide again in windows of a minute, 0 if it can now. That takes a clock that was ahead for
// minutes: then it has acted in windows that are yet to come, and does not know any more what it spent there.
func (tb *Table) GoneUntil(ms int64) (until int64) {
	const minute = rule.Span(60_000)
	for s := tb.GoneBy(rule.Grid{Span: minute, Parts: 1}, minute.At(ms)); s != nil; s = tb.GoneBy(rule.Grid{Span: minute, Parts: 1}, minute.At(until)) {
		last := min(minute.At(s.To), minute.At(s.Ended-int64(minute)-tb.SlackMillis)-1)
		until = max(minute.End(last), minute.End(minute.At(max(ms, until))))
	}
	return until
}

// MarkLead is how far ahead of the clock the mark is set, markEvery how often.
const MarkLead = 5 * time.Second
