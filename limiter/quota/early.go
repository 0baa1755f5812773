package quota

// This file is about calendar periods that have begun early, because the log's time was ahead and has fallen since.

// staysAhead reports whether a record stays in its part, although the log's time has fallen into the given earlier one. It does so in
// the next period: back in the present one, it would change a closed period, and its customer would get the next one a second time.
func (s *Rules) staysAhead(id ID, r *Record, present int64) bool {
	return s.level >= PeriodEndLevel && HasPeriods(id) && r.Part == present+1
}

// notePeriodEnd raises Book.PeriodEnded before a record moves to the log's time. fallen is true if the record is in a later part.
func (s *Rules) notePeriodEnd(id ID, r *Record, dates Dates, fallen bool) {
	if s.level < PeriodEndLevel || !HasPeriods(id) {
		return
	}
	var end int64
	endedOnItsWay := dates.Part == r.Part && s.book.Time >= dates.End
	switch {
	case dates.Part == r.Part+1:
		end = dates.Begin
	case fallen, endedOnItsWay:
		end = dates.End // a record that has skipped a period, or was made while the time was ahead, is only found here
	}
	if end > s.book.PeriodEnded {
		s.book.PeriodEnded = end
		s.book.PeriodLength = dates.End - dates.Begin
	}
}

// forgetDistantEnd clears Book.PeriodEnded if it is too far ahead to end a present period. The records of such a period move back.
func (s *Rules) forgetDistantEnd() {
	if s.book.PeriodEnded > s.book.Time+2*s.book.PeriodLength { // a new billing day can almost double a period
		s.book.PeriodEnded = 0
		s.book.PeriodLength = 0
	}
}
