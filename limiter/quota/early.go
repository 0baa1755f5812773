package quota

// This file is about calendar periods that have begun early, because the log's time was ahead and has fallen since.

// EarlyPeriodsLevel is the level from which a quota stays in a next period that has begun early. It also brings Book.PeriodEnded.
const EarlyPeriodsLevel = 9

// longestPeriod is more than any calendar period lasts, in milliseconds. A new billing day can extend a year to almost two.
const longestPeriod = 2 * 366 * 24 * 3600 * 1000

// staysAhead reports whether a record stays in its part, although the log's time has fallen into the given earlier one. It does so in
// the next period: back in the present one, it would change a closed period, and its customer would get the next one a second time.
func (s *Rules) staysAhead(id ID, r *Record, present int64) bool {
	return s.level >= EarlyPeriodsLevel && HasPeriods(id) && r.Part == present+1
}

// notePeriodEnd raises Book.PeriodEnded before a record moves to the log's time. fallen is true if the record is in a later part.
func (s *Rules) notePeriodEnd(id ID, r *Record, dates Dates, fallen bool) {
	if s.level < EarlyPeriodsLevel || !HasPeriods(id) {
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
	s.book.PeriodEnded = max(s.book.PeriodEnded, end)
}
