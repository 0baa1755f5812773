package rule

import "sluice/limiter/calendar"

// DayMillis is the length of a day in milliseconds.
const DayMillis = 86_400_000

// Unpledged is the number of units that a node may take from any bucket without a pledge. Other nodes assume that a lost node took
// at most this much, so the value must be the same in all versions of Sluice.
const Unpledged = 8

// Pledge is a node's promise to take no more than Units from its share of a bucket in one window. The node commits the pledge
// to the cluster's log before it spends, so the pledge bounds its spending even if its counters are lost.
type Pledge struct {
	Bucket BucketID
	Window int64 // the calendar window, encoded as in Rule.Window
	Number int64 // the number of the week, month or year that the pledge is for
	Units  int64
}

// UntilMillis returns when p expires, in Unix milliseconds. The log may drop p once the horizon has passed that time.
func (p Pledge) UntilMillis() int64 { return PledgedUntil(SpanOf(p.Window), p.Number) }

// PledgedUntil returns the time, in Unix milliseconds, until which the log must keep the pledges for window n. That is one window
// length plus two days after the window's end. All nodes compute the same time, even if their time zone databases differ.
func PledgedUntil(w Span, n int64) int64 { return w.Begin(n+1) + w.Length() + 2*DayMillis }

// ValidPledge reports whether p is for a valid window that needs pledges.
func ValidPledge(p Pledge) bool { return ValidWindow(p.Window) && SpanOf(p.Window).Pledged() }

// Pledged reports whether w needs pledges, which is true for calendar windows longer than a day.
func (w Span) Pledged() bool { return w >= calendar.Least*1000 && w.Length() > DayMillis }
