package rule

import "sluice/limiter/calendar"

const DayMillis = 86_400_000

// Pledge is a node's promise to take no more than Units from its share of a bucket in one window.
type Pledge struct {
	Bucket BucketID
	Window int64 // as in Rule
	Number int64 // of the window
	Units  int64
}

// UntilMillis returns the horizon up to which the log must keep p.
func (p Pledge) UntilMillis() int64 { return PledgedUntil(SpanOf(p.Window), p.Number) }

// PledgedUntil is the same under every time-zone table.
func PledgedUntil(w Span, n int64) int64 { return w.Begin(n+1) + w.Length() + 2*DayMillis }

func ValidPledge(p Pledge) bool { return ValidWindow(p.Window) && SpanOf(p.Window).Pledged() }

// Pledged reports whether windows of w need pledges.
func (w Span) Pledged() bool { return w >= calendar.Least*1000 && w.Length() > DayMillis }
