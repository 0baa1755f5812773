package rule

import "sluice/limiter/calendar"

// Before the log kept the quotas, a node pledged there how much of its share it would spend at most. Old states still have such pledges,
// and they bound what a node had spent if its counters are lost.

// DayMillis is the length of a day in milliseconds.
const DayMillis = 86_400_000

// Unpledged is the number of units that a node could take from any bucket without a pledge.
const Unpledged = 8

// PledgedUntil returns the time, in Unix milliseconds, until which the log must keep the pledges for window n. That is one window
// length plus two days after the window's end. All nodes compute the same time, even if their time zone databases differ.
func PledgedUntil(w Span, n int64) int64 { return w.Begin(n+1) + w.Length() + 2*DayMillis }

// Pledged reports whether nodes have made pledges for w, which is true for calendar windows longer than a day.
func (w Span) Pledged() bool { return w >= calendar.Least*1000 && w.Length() > DayMillis }
