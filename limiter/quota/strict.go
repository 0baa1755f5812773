package quota

import "sluice/limiter/internal/rule"

// A strict sliding window reaches into 17 parts. The oldest is its tail. A record knows when each part had its last admission, and
// the tail's units return together one window after that time. So no span of one window holds more than the limit.
//
// If that time is unknown, as for a lost allowance or a booking, the part's end stands for it.

// StrictLevel is the level from which sliding windows are strict. It brings Book.Strict, Record.Quiet, Item.SpentAt and Item.Margin.
const StrictLevel = 16

// Under returns p with a tail, if its windows are strict under the Book.
func (p Parts) Under(b *Book) Parts {
	p.Grid = p.WithTail(b.Strict)
	return p
}

// bookAt is like Book, for units that were admitted by the time ms.
func (t *Tally) bookAt(part, units, ms int64) {
	if !t.inWindow(part) {
		return
	}
	age := t.Part - part
	if t.grid.Tail > 0 && units > 0 {
		quiet := max(t.grid.End(part)-max(ms, t.grid.Begin(part)), 0)
		if t.spent[age] == 0 || quiet < t.quiet[age] {
			t.quiet[age] = quiet
		}
	}
	t.spent[age] = min(max(t.spent[age]+units, 0), MaxUnits)
}

// Tail returns what is spent in the tail, and when those units return. Without a tail, the units are 0.
func (t *Tally) Tail() (units, until int64) {
	if t.grid.Tail == 0 {
		return 0, 0
	}
	return t.spent[rule.SlidingSubwindows], t.grid.End(t.Part) - t.quiet[rule.SlidingSubwindows]
}

// Expire follows Roll. It tells t the time, at which the tail's units may have returned.
func (t *Tally) Expire(now int64) {
	t.now = now
	if _, until := t.Tail(); now >= until || t.off.Lacks(TailCounts) {
		t.spent[rule.SlidingSubwindows], t.quiet[rule.SlidingSubwindows] = 0, 0
	}
}

// notices reports whether a notice of a part still counts. One of the tail does not, because a job that spends its whole quota in each
// window gets a notice in each.
func (t *Tally) notices(part int64) bool { return t.inWindow(part) && part > t.Part-t.period() }

// endTail drops the tail with its allowances, as the end of the present part does.
func (t *Tally) endTail() {
	t.spent[rule.SlidingSubwindows], t.out[rule.SlidingSubwindows], t.quiet[rule.SlidingSubwindows] = 0, 0, 0
}

// mergeQuiet keeps the later admission of each part, before u's counts are merged into t.
func (t *Tally) mergeQuiet(u *Tally) {
	for age, units := range u.spent {
		if units > 0 && (t.spent[age] == 0 || u.quiet[age] < t.quiet[age]) {
			t.quiet[age] = u.quiet[age]
		}
	}
}

// requiet follows a skip over whole windows of a debt. Their parts were paid at their starts.
func (t *Tally) requiet(skipped int64) {
	if skipped == 0 || t.grid.Tail == 0 {
		return
	}
	for age, units := range t.spent {
		part := t.Part - int64(age)
		t.quiet[age] = (t.grid.End(part) - t.grid.Begin(part)) * int64(rule.Bit(units > 0))
	}
}
