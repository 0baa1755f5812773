package quota

// A fixed window can end while nodes still have some of its units, and while its requests run. So the debt that it passes on is not
// final. The record keeps what the window had left, and corrects the debt as nodes report.

// roll is Tally.Roll for the window t of a record. It also sets Record.Ended.
func (s *Rules) roll(r *Record, t *Tally, part, limit int64) {
	if part > t.Part && t.parts == 1 && s.level >= PeriodEndLevel {
		t.Roll(part-1, limit)
		r.Ended = Units{Part: t.Part, Units: max(limit-t.spent[0]-t.out[0], 0) - t.Owed}
		if s.level >= WholeCostLevel {
			r.EndedLimit = max(limit, t.spent[0]+t.out[0])
		}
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

// countExcess counts units that a node has spent beyond its allowance for a part. They are in t's debt so far. It returns the part
// whose period bills them. As with countInEnded, the caller must pass on the change of passedDebt.
func (s *Rules) countExcess(r *Record, t *Tally, it *Item, part, units int64) (billedIn int64) {
	if s.level < WholeCostLevel || part >= t.Part || s.off.Lacks(ExcessInItsPart) {
		return t.Part // a debt is billed now, and not when it is paid
	}
	if s.knowsEnded(r, t) {
		t.Owed = max(t.Owed-units, 0)
		s.raiseEnded(r, units, max(it.Limit, it.AdmittedUnder))
		s.countInEnded(r, t, r.Ended.Part, units)
	}
	return part
}

// raiseEnded makes room for a cost in the previous window, up to the limit that has admitted its request. Otherwise a customer who
// moves to a smaller plan at the window's end would owe what the old plan has covered.
func (s *Rules) raiseEnded(r *Record, cost, admittedUnder int64) {
	room := min(cost, admittedUnder-r.EndedLimit)
	if room > 0 && r.EndedLimit != 0 && s.off.Keeps(EndedKeepsLimit) {
		r.EndedLimit += room
		r.Ended.Units += room
	}
}

// bookOutlived counts the cost of an advance whose window has ended. The advance's units went back to that window, which may have paid a
// debt with them. So what the previous window has no room for is owed. That also holds for an advance of an earlier window.
func (s *Rules) bookOutlived(r *Record, t *Tally, units, admittedUnder int64) {
	if !s.knowsEnded(r, t) {
		t.changeDebt(units)
		return
	}
	passed := r.passedDebt()
	s.raiseEnded(r, units, admittedUnder)
	s.countInEnded(r, t, r.Ended.Part, units)
	t.changeDebt(r.passedDebt() - passed)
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
