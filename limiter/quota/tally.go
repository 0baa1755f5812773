package quota

import "sluice/limiter/internal/rule"

// tally is the arithmetic of one quota's window. It is a value without pointers, so a node can advance a copy to its own time.
type tally struct {
	part  int64 // the present part
	parts int64 // the number of parts in a window
	// spent and out are indexed by age: 0 is the present part. out is what the allowances of that part may still spend.
	spent, out [rule.SlidingSubwindows]int64
	owed       int64
	off        Safeguards
}

// tally returns the record's window as of its last item. The allowances of lost holders count as spent.
func (r *Record) tally(id ID, book *Book, off Safeguards) tally {
	t := tally{part: r.Part, parts: gridOf(id).Subwindows, owed: r.Owed, off: off}
	copy(t.spent[:t.parts], r.Spent)
	t.allow(r.Adoption.Part, r.Adoption.Reserved)
	for _, a := range r.Allowances {
		if book.isLost(a.Holder) {
			t.book(a.Part, a.Out)
		} else {
			t.allow(a.Part, a.Out)
		}
	}
	return t
}

// store writes t into the record.
func (r *Record) store(t *tally) {
	n := t.parts
	for n > 0 && t.spent[n-1] == 0 {
		n--
	}
	r.Part, r.Owed, r.Spent = t.part, t.owed, append(r.Spent[:0], t.spent[:n]...)
}

// inView reports whether a part belongs to the window.
func (t *tally) inView(part int64) bool { return part <= t.part && part > t.part-t.parts }

// book adds units, which are negative for a refund, to what was spent in a part.
func (t *tally) book(part, units int64) {
	if t.inView(part) {
		t.spent[t.part-part] = min(max(t.spent[t.part-part]+units, 0), maxUnits)
	}
}

// allow adds units, which may be negative, to the allowances of a part.
func (t *tally) allow(part, units int64) {
	if t.inView(part) {
		t.out[t.part-part] += units
	}
}

// spend counts units that were spent from the allowance a, and returns how many of them a covers. The rest is owed.
func (t *tally) spend(a *Allowance, units int64) (covered int64) {
	covered = min(units, a.Out)
	t.allow(a.Part, -covered)
	t.book(a.Part, covered)
	t.owed = min(t.owed+units-covered, maxUnits)
	return covered
}

// used returns the units that are spent or owed.
func (t *tally) used() int64 {
	if t.off.lacks(OwedCounts) {
		return sum(t.spent[:t.parts])
	}
	return sum(t.spent[:t.parts]) + t.owed
}

// load returns the units that are not free: those that are used, and those that nodes may still spend.
func (t *tally) load() int64 {
	if t.off.lacks(OutStaysInPart) {
		return t.used() + t.out[0]
	}
	return t.used() + sum(t.out[:t.parts])
}

// pay moves as much of the debt into the present part as the limit allows.
func (t *tally) pay(limit int64) {
	units := max(min(t.owed, limit-t.load()+t.owed), 0)
	t.spent[0] += units
	t.owed -= units
}

// roll advances to a later part. Each part that ends pays what it can of the debt.
func (t *tally) roll(part, limit int64) {
	for t.part < part && t.owed > 0 && limit > 0 {
		t.pay(limit)
		if t.off.lacks(IdlePartsPay) {
			break
		}
		if sum(t.spent[:t.parts]) == limit && sum(t.out[:t.parts]) == 0 {
			// Each further window pays exactly the limit, in the same parts. Skip them, because a debt can last for years.
			windows := min((part-t.part-1)/t.parts, t.owed/limit)
			t.part, t.owed = t.part+windows*t.parts, t.owed-windows*limit
		}
		t.shift(1)
	}
	if t.part < part {
		t.shift(part - t.part)
	}
}

// shift advances by n parts without paying the debt.
func (t *tally) shift(n int64) {
	t.part += n
	n = min(n, t.parts)
	copy(t.spent[n:t.parts], t.spent[:])
	copy(t.out[n:t.parts], t.out[:])
	clear(t.spent[:n])
	clear(t.out[:n])
}

// nextPass returns the first part in which the limit has room for cost, if nothing more is spent. The cost must be from 1 to limit.
func (t *tally) nextPass(limit, cost int64) int64 {
	const farthest = 100_000 // windows; later times could overflow
	u := *t
	if u.owed/limit > farthest {
		return u.part + farthest*u.parts
	}
	u.roll(u.part+max(u.owed/limit-2, 0)*u.parts, limit)
	for u.used()+cost > limit {
		u.roll(u.part+1, limit)
	}
	return u.part
}

func sum(list []int64) (total int64) {
	for _, units := range list {
		total += units
	}
	return total
}
