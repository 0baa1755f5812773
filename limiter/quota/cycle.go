package quota

import (
	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
)

// Parts divides time into a quota's parts. Times are Unix milliseconds. For a calendar window, the methods read the table of time
// zones, so the state machine must not call them. A balance or slots have only the part 0.
type Parts struct {
	rule.Grid
	cycle calendar.Cycle
}

// PartsOf returns a quota's parts. If cycle is zero, they are those of the window in the ID.
func PartsOf(id ID, cycle calendar.Cycle) Parts { return Parts{GridOf(id), cycle} }

// At returns the part that contains a time.
func (p Parts) At(ms int64) int64 {
	if p.Span == 0 {
		return 0
	}
	if p.cycle.Window.Valid() {
		return p.cycle.At(ms / 1000)
	}
	return p.Grid.At(ms)
}

// Begin returns when a part begins. Unlike that of a Grid, the result is exact.
func (p Parts) Begin(part int64) int64 { return p.End(part - 1) }

// End returns when a part ends.
func (p Parts) End(part int64) int64 {
	if p.Span == 0 {
		return rule.Forever
	}
	if p.cycle.Window.Valid() {
		return p.cycle.Begin(part+1) * 1000
	}
	return p.Grid.End(part)
}

// FreeAt returns when a unit returns that is admitted at the time ms in a part, if that part admits no later one.
func (p Parts) FreeAt(ms, part int64) int64 {
	if p.Tail > 0 {
		return p.Grid.FreeAt(ms, part)
	}
	return p.End(p.Last(part))
}

// Dates returns the dates at a time.
func (p Parts) Dates(at int64) Dates {
	part := p.At(at)
	return Dates{Part: part, Begin: p.Begin(part), End: p.End(part)}
}

// Reschedule gives the quota with this key of the index the cycle that its owner's new calendar.Billing has for it. That cannot wait
// for the next request: by its old cycle, the record would move on or be deleted before an extended period ends.
func (s *Rules) Reschedule(indexKey []byte, billing string) {
	id := IndexedQuota(indexKey)
	label := read[Label](s, indexKey)
	cycle := calendar.Billing(billing).Stored(label.Policy.Name, calendar.Window(id.Rule(0).Window))
	r := read[Record](s, RecordKey(id))
	s.setCycle(id, r, cycle) // even without a record, because the running period may be stored under its own key
	if r.Since != 0 {
		s.store.Put(RecordKey(id), Encode(r))
	}
}

// TooLate reports whether the log's time has reached the calendar.Cycle.Deadline of a new billing day, in Unix seconds. The caller must
// refuse the change then, so that its proposer computes the dates again.
func (s *Rules) TooLate(deadline int64) bool {
	return s.book.Time/1000 >= deadline && s.off.Keeps(BillingDayInTime)
}

// setCycle changes the record's cycle if c is newer. Periods that ended before the change keep their bounds.
func (s *Rules) setCycle(id ID, r *Record, c calendar.Cycle) {
	if c.Version <= r.Cycle.Version || !HasPeriods(id) {
		return
	}
	if r.Part < c.Number {
		// The record's period ended before the change. Close it under the old cycle, or its invoice would get other dates.
		t := s.catchUp(id, r, 0, Dates{Part: c.Number, End: rule.Forever}, r.Limit)
		r.store(&t)
	}
	r.Cycle = c
	if r.Part == c.Number {
		s.postponeSuccessors(r, c.Until*1000)
	}
	if s.store.Get(PeriodKey(id, c.Number)) != nil { // counts of the running period that are stored apart get the new bounds too
		s.addToStoredPeriod(id, r, c.Number, Period{Cycle: c})
	}
}

// datesFor returns the item's dates. If they were computed from an older cycle than the record's, it returns dates that cannot end
// a period too early.
func (r *Record) datesFor(it *Item) Dates {
	c := r.Cycle
	switch {
	case it.Cycle.Version >= c.Version:
		return it.Dates
	case c.Until == 0: // only the table of time zones knows this cycle's dates, so the record waits for a newer item
		return Dates{Part: r.Part, End: rule.Forever}
	default:
		return Dates{Part: c.Number, Begin: c.From * 1000, End: c.Until * 1000}
	}
}
