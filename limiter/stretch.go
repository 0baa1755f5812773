package limiter

import (
	"cmp"
	"math"
	"slices"
)

// A stretch is a time in which this node's wall clock ran on evenly. Clocks jump: by hours if a machine starts with its clock
// in another time zone, and back once it has asked for the time. Each jump begins a stretch, and each stretch remembers by
// itself in which windows the node may have acted, and of which the counters may have been dropped. So a wrong reading costs
// nothing in the windows that no clock of this node was ever in.
//
// A strict node decides nothing beyond the horizon, so its clock leaves no trace there. Stretches are written to the mark's
// file before they are used. The horizon cannot replace them, because a single node raises its own horizon. Distrusting a new
// reading for some minutes would not do either: a node that starts with a slow clock would refuse requests for as long.
type stretch struct {
	// from is the least clock reading that was acted on; to is at or above the beginning of every window acted in.
	from, to int64
	// least is below the length of every window acted in: if the clock is beyond the horizon, only windows that reach from the
	// one to the other are.
	least int64
	// ended is the time by which windows were looked at for dropping. That of an earlier stretch runs on by the monotonic
	// clock, as the clock would have, so that windows that the clock may come back to stay. It waits if the clock is before it.
	ended int64
	// last is at or above the greatest clock reading acted on, once the clock has jumped away. It is not kept on the disk: what
	// an earlier process did is never audited.
	last int64
	boot uint64 // names the boot of the machine, or is one of the constants below
	old  bool   // of an earlier process: only its records prove what it did, and only in the same boot
}

const (
	// stepMillis is how far the wall clock may move against the monotonic one, between two looks, within a stretch.
	stepMillis = int64(1000)
	// maxStretches is how many are remembered; further ones are taken together with their neighbours.
	maxStretches = 12
	// maxOpen is how many of this process's stretches behind the clock keep their windows for its return.
	maxOpen = 2

	longAgo = math.MinInt64 / 4

	bootUnnamed = 0 // an earlier version did not note it
	bootUnknown = 1 // nothing is proven
)

// touches reports whether the node may have acted in one of the parts first to last in this stretch. Asks are answered for parts
// within the skew bound.
func (s *stretch) touches(g grid, first, last, skewMillis int64) bool {
	return g.begin(first) <= s.to && g.end(last)+skewMillis >= s.from && g.end(first)-g.begin(first)+int64(btou(first < last)) > s.least
}

// times is what the ledger knows of its own clock, immutable. It is on the disk before anything is decided by it.
type times struct {
	mark     int64     // no clock reading beyond it may be acted on
	list     []stretch // the present one first, once there is one
	number   uint64    // counts stretches, 0 for none yet
	ms, mono int64     // the clocks when this was made
}

// allows reports whether a clock reading may be acted on.
func (h *times) allows(ms int64) bool {
	return h.number != 0 && ms >= h.list[0].from && ms <= h.mark
}

// heldBack reports whether the horizon has advanced since h was made. The node may act in the new windows only after h is
// renewed.
func (h *times) heldBack(horizon int64) bool {
	return h.number != 0 && h.list[0].to < min(h.mark, horizon)
}

// reach is at or above the beginning of every window that this node ever acted in, 0 for none.
func (h *times) reach() (to int64) {
	for i := range h.list {
		to = max(to, h.list[i].to)
	}
	return to
}

// most is at or above everything that h names.
func (h *times) most() int64 {
	most := h.mark
	for i := range h.list {
		most = max(most, h.list[i].to, h.list[i].ended)
	}
	return most
}

// unproven returns the time up to which windows are lost if there are no records of this boot. If all stretches name their
// boot, they give a better answer.
func unproven(past []stretch, boot uint64) (mark int64) {
	for i := range past {
		if s := &past[i]; s.boot == bootUnnamed || s.boot == boot {
			mark = max(mark, s.to)
		}
	}
	return mark
}

// nextTimes is what the ledger may rely on at t and for markLead longer, once it is on the disk.
func (l *bucketTable) nextTimes(t instant) *times {
	old := l.times.Load()
	h := &times{mark: t.ms + markLead.Milliseconds(), number: old.number, ms: t.ms, mono: t.mono}
	elapsed := max(t.mono-old.mono, 0) / 1e6
	step := t.ms - old.ms - elapsed
	past := slices.Clone(old.list)
	var now stretch
	if old.number != 0 && step <= stepMillis && step >= -stepMillis && t.ms >= past[0].from {
		now, past = past[0], past[1:]
		now.ended = max(now.ended, t.ms)
		h.mark = max(h.mark, old.mark)
	} else {
		h.number++
		if old.number != 0 {
			past[0].last = old.mark
		}
		now = stretch{from: t.ms - l.slackMillis, to: longAgo, least: math.MaxInt64, ended: t.ms, boot: l.boot}
	}
	to, least := h.mark, int64(0)
	if horizon := l.view.Load().horizon; !l.available && horizon != 0 && horizon < t.ms {
		// In windows that begin later nothing is decided.
		to, least = horizon, max(t.ms-horizon-l.slackMillis, 0)
	}
	now.to, now.least = max(now.to, to), min(now.least, least)
	var open []*stretch
	for i := range past {
		if s := &past[i]; s.ended < t.ms {
			s.ended = min(s.ended+elapsed, t.ms)
			if !s.old {
				open = append(open, s)
			}
		}
	}
	slices.SortFunc(open, func(a, b *stretch) int { return cmp.Compare(b.ended, a.ended) })
	for _, s := range open[min(len(open), maxOpen):] {
		s.ended = t.ms
	}
	past = slices.DeleteFunc(past, func(s stretch) bool {
		return l.off&rememberStretches != 0 && !s.old || now.absorb(&s, t.ms, l.skewMillis)
	})
	h.list = bounded(append([]stretch{now}, past...), t.ms)
	return h
}

// absorb takes over an earlier stretch of this process that the present one goes on from, or has passed. It reports whether
// that loses nothing: together they touch no window that neither does.
func (s *stretch) absorb(e *stretch, ms, skewMillis int64) bool {
	if e.old || max(e.ended, e.last) > ms || e.from < s.from && e.to < s.from-skewMillis {
		return false
	}
	s.from, s.to, s.least = min(s.from, e.from), max(s.to, e.to), min(s.least, e.least)
	return true
}

// bounded takes neighbours together until there are no more than maxStretches, best those on one side of the clock, of the same boot and
// with the least time between them. In that time nothing was done, so it costs shares there, and never more.
func bounded(list []stretch, ms int64) []stretch {
	if len(list) <= maxStretches {
		return list
	}
	past := list[1:]
	slices.SortStableFunc(past, func(a, b stretch) int { return cmp.Compare(a.from, b.from) })
	for len(past) >= maxStretches {
		best, worst, least := 0, byte(math.MaxUint8), int64(0)
		for i := range len(past) - 1 {
			a, b := &past[i], &past[i+1]
			class, gap := 2*btou(a.from <= ms && b.from > ms)+btou(a.boot != b.boot), b.from-a.to
			if class < worst || class == worst && gap < least {
				best, worst, least = i, class, gap
			}
		}
		a, b := &past[best], past[best+1]
		a.to, a.least, a.old = max(a.to, b.to), min(a.least, b.least), a.old || b.old
		a.ended, a.last = max(a.ended, b.ended), max(a.last, b.last)
		if a.boot != b.boot {
			a.boot, a.old = bootUnknown, true
		}
		past = slices.Delete(past, best+1, best+2)
	}
	return list[:1+len(past)]
}

// gone reports whether a window ended so long ago that its counters may have been dropped: long after any clock within the skew
// bound can reach it. Nothing is done in such a window any more: a loan that was spent and forgotten would count again.
func (l *bucketTable) gone(b *bucket, n int64) bool { return l.goneBy(b.grid(), n) != nil }

// goneBy returns the stretch because of which a window is gone, or nil.
func (l *bucketTable) goneBy(w grid, n int64) *stretch {
	over := w.end(n) + w.length() + l.slackMillis
	list := l.times.Load().list
	for i := range list {
		if s := &list[i]; s.ended >= over && s.touches(w, n, n, l.skewMillis) {
			return s
		}
	}
	return nil
}

// acted reports whether this node may have acted in window n.
func (l *bucketTable) acted(b *bucket, n int64) bool {
	list := l.times.Load().list
	return slices.ContainsFunc(list, func(s stretch) bool { return s.touches(b.grid(), n, n, l.skewMillis) })
}

// expired reports whether the counts of part n may be dropped. A return or a grant may lie in a part that the clock was never in.
// Such a part is kept until every part that it can have been written from is gone.
func (l *bucketTable) expired(b *bucket, n int64) bool {
	g, list := b.grid(), l.times.Load().list
	over := g.end(g.last(n)) + g.length() + l.slackMillis
	return l.gone(b, n) || g.parts > 1 && len(list) > 0 && list[0].ended >= over &&
		!slices.ContainsFunc(list, func(s stretch) bool { return s.ended < over && s.touches(g, n, g.last(n), l.skewMillis) })
}

// lastLost returns the last of the parts first to last in which the node may have acted without having the counts: before the last
// start and without records, or so long ago that they were dropped. It returns less than first if there is none.
func (l *bucketTable) lastLost(g grid, first, last int64) int64 {
	found := first - 1
	list := l.times.Load().list
	over := g.end(first) + g.length() + l.slackMillis
	for i := 0; i < len(list) && l.off&rememberPastStarts == 0; i++ {
		s := &list[i]
		if !s.old && s.ended < over || !s.touches(g, first, last, l.skewMillis) {
			continue
		}
		for n := first; n <= last; n++ {
			unproven := s.old && (g.length() < recordedMillis || s.boot != l.boot || g.aligned(n) <= l.lostThrough)
			if !unproven && s.ended < g.end(n)+g.length()+l.slackMillis {
				break
			}
			if s.touches(g, n, n, l.skewMillis) {
				found = max(found, n)
			}
		}
	}
	return found
}

// lostWindow reports whether a fixed window of which nothing is in memory may nevertheless have been acted in.
func (l *bucketTable) lostWindow(b *bucket, n int64) bool {
	return b.alg != SlidingWindow && l.lastLost(b.grid(), n, n) == n
}

// lostFor returns for how many parts from n on this node has no share of b, because it cannot prove what it did.
func (l *bucketTable) lostFor(v *view, b *bucket, n int64) int64 {
	g := b.grid()
	if g.parts == 1 {
		w := b.find(n)
		return int64(btou(w != nil && w.lost || w == nil && l.lostWindow(b, n)))
	}
	first := g.first(n)
	if v.gens != nil && g.aligned(first) < v.gens.names[b.id].earlier {
		return g.parts // it was spent under a name that is not known any more
	}
	if l.off&lostForAWindow != 0 {
		first = n
	}
	return l.lastLost(g, first, g.last(n)) + 1 - first
}

// comesBack reports whether the clock was in window n before it jumped, and may yet go on from there.
func (l *bucketTable) comesBack(b *bucket, n int64) bool {
	list := l.times.Load().list
	return slices.ContainsFunc(list[min(len(list), 1):], func(s stretch) bool {
		return s.ended < b.grid().end(n) && s.touches(b.grid(), n, n, l.skewMillis)
	})
}

// goneUntil is when this node can decide again in windows of a minute, 0 if it can now. That takes a clock that was ahead for
// minutes: then it has acted in windows that are yet to come, and does not know any more what it spent there.
func (l *bucketTable) goneUntil(ms int64) (until int64) {
	const minute = span(60_000)
	for s := l.goneBy(grid{minute, 1}, minute.at(ms)); s != nil; s = l.goneBy(grid{minute, 1}, minute.at(until)) {
		last := min(minute.at(s.to), minute.at(s.ended-int64(minute)-l.slackMillis)-1)
		until = max(minute.end(last), minute.end(minute.at(max(ms, until))))
	}
	return until
}
