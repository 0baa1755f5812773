package quota

// A fixed window can end while nodes still have some of its units, and while its requests run. So the debt that it passes on is not
// final. The record keeps what the window had left, and corrects the debt as nodes report.

// PeriodEndLevel is the level from which the rules settle what crosses the end of a window. It brings Record.Ended, Booking.Outlived,
// Book.Behind and Book.PeriodEnded.
const PeriodEndLevel = 9

// roll is Tally.Roll for the window t of a record. It also sets Record.Ended.
func (s *Rules) roll(r *Record, t *Tally, part, limit int64) {
	if part > t.Part && t.parts == 1 && s.level >= PeriodEndLevel {
		t.Roll(part-1, limit)
		r.Ended = Units{Part: t.Part, Units: max(limit-t.spent[0]-t.out[0], 0) - t.Owed}
	}
	t.Roll(part, limit)
}

// knowsEnded reports whether Record.Ended describes the window before t. It does not after a reset, or if the window slides.
func (s *Rules) knowsEnded(r *Record, t *Tally) bool {
	return s.level >= PeriodEndLevel && t.parts == 1 && r.Ended.Part == t.Part-1
}

// passedDebt returns the debt that the previous window has left to the present one.
func (r *Record) passedDebt() int64 { return max(-r.Ended.Units, 0) }

// countInEnded counts units in a part, if that is the previous window. They are negative if the window gets them back. The caller must
// pass the change of passedDebt to Tally.changeDebt.
func (s *Rules) countInEnded(r *Record, t *Tally, part, units int64) {
	if s.knowsEnded(r, t) && part == r.Ended.Part && s.off.Keeps(EndedWindowPays) {
		r.Ended.Units = min(max(r.Ended.Units-units, -MaxUnits), MaxUnits)
	}
}

// changeDebt adds units to the debt. If they are negative and exceed the debt, the present part gets back what it has paid.
func (t *Tally) changeDebt(units int64) {
	owed := t.Owed + units
	t.Owed = min(max(owed, 0), MaxUnits)
	t.Book(t.Part, min(owed, 0))
}

// bookOutlived counts the cost of an advance whose window has ended. The advance's units went back to that window, which may have paid a
// debt with them. So what the previous window has no room for is owed. That also holds for an advance of an earlier window.
func (s *Rules) bookOutlived(r *Record, t *Tally, units int64) {
	if s.knowsEnded(r, t) {
		s.bookInEnded(r, t, r.Ended.Part, units)
	} else {
		t.changeDebt(units)
	}
}

// bookInEnded is countInEnded, with the change of the debt.
func (s *Rules) bookInEnded(r *Record, t *Tally, part, units int64) {
	passed := r.passedDebt()
	s.countInEnded(r, t, part, units)
	t.changeDebt(r.passedDebt() - passed)
}

// outIn returns what is left of the allowances and successors of a part.
func (r *Record) outIn(part int64) (units int64) {
	for i := range r.Allowances {
		if a := &r.Allowances[i]; a.Part == part {
			units += a.Out
		}
	}
	return units
}
