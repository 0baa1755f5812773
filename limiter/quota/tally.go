package quota

import "sluice/limiter/internal/rule"

// Tally is the arithmetic of one quota's window. It is a value without pointers, so a node can advance a copy to its own time.
type Tally struct {
	Part  int64 // the present part
	parts int64 // the number of parts into which a window reaches
	grid  rule.Grid
	now   int64 // the time of the last Expire, or 0
	// spent and out are indexed by age: 0 is the present part. out is what the allowances of that part may still spend.
	spent, out [rule.MaxReach]int64
	// quiet is as in a Record.
	quiet [rule.MaxReach]int64
	// next has the same for the part after the present one. It is zero without successors.
	next nextPart
	Owed int64
	off  Safeguards
	Held int64 // by Holds; a node's view of a quota adds its own advances
}

type nextPart struct{ spent, out int64 }

// Tally returns the record's window as of its last item. The allowances of lost holders count as spent.
func (r *Record) Tally(id ID, book *Book, off Safeguards) Tally {
	if Windowless(id) {
		return r.TallyWithout(0, id, book)
	}
	g := GridOf(id).WithTail(book.Strict)
	t := Tally{Part: r.Part, Held: r.held(), parts: g.Reach(), grid: g, Owed: r.Owed, off: off}
	copy(t.spent[:t.parts], r.Spent)
	copy(t.quiet[:t.parts], r.Quiet)
	t.Allow(r.Adoption.Part, r.Adoption.Reserved)
	t.next.spent = r.SpentAhead
	for i := range r.Allowances {
		a := &r.Allowances[i]
		lost := book.IsLost(a.Holder)
		switch {
		case lost && a.isSuccessor():
			t.loseSuccessor(a.Part, book.inDoubt(a))
		case lost:
			t.Book(a.Part, a.Out)
		case a.isSuccessor():
			t.AllowSuccessor(a.Part, a.Out)
		default:
			t.Allow(a.Part, a.Out)
		}
	}
	return t
}

// store writes t's part, debt and counts into the record. It does not change the allowances or the holds.
func (r *Record) store(t *Tally) {
	n := t.parts
	for n > 0 && t.spent[n-1] == 0 {
		n--
	}
	r.Part = t.Part
	r.Owed = t.Owed
	r.Spent = append(r.Spent[:0], t.spent[:n]...)
	r.SpentAhead = t.next.spent
	r.Quiet = r.Quiet[:0]
	for age := range n * t.grid.Tail {
		r.Quiet = append(r.Quiet, t.quiet[age]*int64(rule.Bit(t.spent[age] > 0)))
	}
}

// inWindow reports whether a part belongs to the window.
func (t *Tally) inWindow(part int64) bool { return part <= t.Part && part > t.Part-t.parts }

// keeps reports whether a loss still counts, in the window or in the next part.
func (t *Tally) keeps(l Loss) bool {
	ahead := l.Part == t.Part+1 && t.next.spent > 0
	return ahead || t.inWindow(l.Part)
}

// Book adds units, which are negative for a refund, to what was spent in a part. It ignores a part outside the window.
func (t *Tally) Book(part, units int64) { t.bookAt(part, units, rule.Forever) }

// Allow adds units, which may be negative, to the allowances of a part. It ignores a part outside the window.
func (t *Tally) Allow(part, units int64) {
	if t.inWindow(part) {
		t.out[t.Part-part] += units
	}
}

// AllowSuccessor is Allow for a successor, whose part may be the next one.
func (t *Tally) AllowSuccessor(part, units int64) {
	switch {
	case part == t.Part+1:
		t.next.out += units
	case t.off.Keeps(SuccessorInLoad):
		t.Allow(part, units)
	}
}

// loseSuccessor is Book for a lost successor, whose part may be the next one.
func (t *Tally) loseSuccessor(part, units int64) {
	switch {
	case t.off.Lacks(LostSuccessorIsSpent):
	case part == t.Part+1:
		t.next.spent = min(t.next.spent+units, MaxUnits)
	default:
		t.Book(part, units)
	}
}

// Spend counts units that were spent from the allowance a, and returns how many of them a covers. The rest is owed.
// The last of them was spent at the time ms. Spend does not change a.
func (t *Tally) Spend(a *Allowance, units, ms int64) (covered int64) {
	covered = min(units, a.Out)
	t.Allow(a.Part, -covered)
	t.bookAt(a.Part, covered, ms)
	t.Owed = min(t.Owed+units-covered, MaxUnits)
	return covered
}

// Used returns the units that are spent or owed.
func (t *Tally) Used() int64 {
	if t.off.Lacks(OwedCounts) {
		return sum(t.spent[:t.parts])
	}
	return sum(t.spent[:t.parts]) + t.Owed
}

// Load returns the units that are not free: those that are used or held, and those that nodes may still spend.
func (t *Tally) Load() int64 {
	if t.off.Lacks(OutStaysInPart) {
		return t.Used() + t.out[0]
	}
	return t.Used() + t.Held + sum(t.out[:t.parts])
}

// pay moves as much of the debt into the present part as the limit allows.
func (t *Tally) pay(limit int64) { t.payUpTo(t.Owed, limit) }

// payUpTo is like pay, but moves at most this many units.
func (t *Tally) payUpTo(units, limit int64) {
	room := limit - t.Load() + t.Owed + t.Held // the debt and the holds are in the load, but fill no part
	units = max(min(units, t.Owed, room), 0)
	t.bookAt(t.Part, units, t.now)
	t.Owed -= units
}

// PastLimit returns the limit at which the parts since the record's last item pay its debt. limit is that of the present part.
// Before StrictLevel, a changed limit also applied to the past.
func (r *Record) PastLimit(book *Book, limit int64) int64 {
	if book.Strict && r.Owed > 0 {
		return r.Limit
	}
	return limit
}

// Roll advances to a later part. Each part that ends pays what it can of the debt.
func (t *Tally) Roll(part, limit int64) {
	// Parts without any request pay too. Otherwise a customer who has waited would still be refused for the debt.
	for t.Part < part && t.Owed > 0 && limit > 0 {
		t.endTail()
		t.pay(limit)
		if t.off.Lacks(IdlePartsPay) {
			break
		}
		if sum(t.spent[:t.parts]) == limit && sum(t.out[:t.parts]) == 0 && t.next == (nextPart{}) {
			// Each further window pays exactly the limit, in the same parts. Skip them, because a debt can last for years.
			windows := min((part-t.Part-1)/t.period(), t.Owed/limit)
			t.Part += windows * t.period()
			t.Owed -= windows * limit
			t.requiet(windows)
		}
		t.shift(1)
	}
	if t.Part < part {
		t.shift(part - t.Part)
	}
}

// period returns after how many parts a window repeats.
func (t *Tally) period() int64 { return t.parts - t.grid.Tail }

// overLimit returns the part of the debt that the window has no room for.
func (t *Tally) overLimit(limit int64) int64 { return max(min(t.Owed, t.Used()-limit), 0) }

// shift advances by n parts without paying the debt.
func (t *Tally) shift(n int64) {
	next, nextUnits := t.Part+1, t.next
	t.next = nextPart{}
	t.Part += n
	n = min(n, t.parts)
	copy(t.spent[n:t.parts], t.spent[:])
	copy(t.out[n:t.parts], t.out[:])
	copy(t.quiet[n:t.parts], t.quiet[:])
	clear(t.spent[:n])
	clear(t.quiet[:n])
	clear(t.out[:n])
	t.Book(next, nextUnits.spent)
	t.AllowSuccessor(next, nextUnits.out)
}

// NextPass returns when the limit has room for cost, if nothing more is spent. If it has room now, that is the start of the present
// part. The cost must be from 1 to limit.
func (t *Tally) NextPass(g Parts, limit, cost int64) int64 {
	const farthest = 100_000 // windows; later times could overflow
	u := *t
	if u.Owed/limit > farthest {
		return g.Begin(u.Part + farthest*u.period())
	}
	// Skip the windows that the debt is sure to fill, and search the rest part by part.
	filled := max(u.Owed/limit-2, 0)
	u.Roll(u.Part+filled*u.period(), limit)
	for u.Used()+cost > limit {
		if units, until := u.Tail(); u.Used()-units+cost <= limit {
			return until
		}
		u.Roll(u.Part+1, limit)
	}
	return g.Begin(u.Part)
}

// UsedUp returns the refusal of a cost that does not fit into the window w, even if all allowances come back.
func UsedUp(t rule.Instant, w *Tally, g Parts, limit, cost int64) rule.Verdict {
	v := rule.Verdict{Outcome: rule.Refused, Reason: rule.ReasonUsedUp, Limit: limit, Remaining: max(limit-w.Used(), 0)}
	at := g.FreeAt(t.Millis, w.Part)
	if cost > limit {
		v.Reason = rule.ReasonCost
	} else {
		at = w.NextPass(g, limit, cost)
	}
	v.Debt = w.overLimit(limit)
	if v.Debt > 0 {
		v.Reason = rule.ReasonDebt
	}
	rule.SetReset(&v, at)
	waitMillis := max(v.ResetAtMillis-t.Millis, 0)
	v.RetryAfter = max(rule.CeilDiv(waitMillis, 1000), 1)
	return v
}

func sum(list []int64) (total int64) {
	for _, units := range list {
		total += units
	}
	return total
}
