package rule

import "sluice/limiter/calendar"

// Span describes the windows of a rule. For an ordinary window, it is the length in milliseconds. For a calendar window, such as
// a month, it is a code and not a length, so use [Span.Length]. In both cases it equals Rule.Window × 1000.
type Span int64

// SpanOf converts a Rule.Window to a Span.
func SpanOf(window int64) Span { return Span(window * 1000) }

// Window returns the Rule.Window that w was made from.
func (w Span) Window() int64 { return int64(w) / 1000 }

// ValidWindow reports whether w is a valid Rule.Window: a number of seconds from 1 to MaxWindow, or a calendar window.
func ValidWindow(w int64) bool {
	inSeconds := w >= 1 && w <= MaxWindow
	return inSeconds || calendar.Window(w).Valid()
}

func (w Span) calendar() (calendar.Window, bool) {
	return calendar.Window(w.Window()), w >= calendar.Least*1000
}

// Length returns the length of a window in milliseconds. For a calendar window, it returns the length of the longest period.
func (w Span) Length() int64 {
	if c, ok := w.calendar(); ok {
		return c.Seconds() * 1000
	}
	return int64(w)
}

// At returns the number of the window that contains ms, a time in Unix milliseconds.
func (w Span) At(ms int64) int64 {
	if c, ok := w.calendar(); ok {
		return c.At(Span(1000).At(ms))
	}
	n := ms / int64(w)
	if ms%int64(w) < 0 {
		n--
	}
	return n
}

// Begin returns the earliest time, in Unix milliseconds, at which any node can enter window n. The roster that is in force at
// this time divides the window's limit. All nodes must choose the same roster, even if their time-zone tables differ. So for a
// calendar window, Begin does not use the table, and its result can be an hour or two before the real local midnight.
func (w Span) Begin(n int64) int64 {
	if c, ok := w.calendar(); ok {
		return c.Earliest(n) * 1000
	}
	return n * int64(w)
}

// End returns the time, in Unix milliseconds, at which this node moves from window n to window n+1.
func (w Span) End(n int64) int64 {
	if c, ok := w.calendar(); ok {
		return c.Begin(n+1) * 1000
	}
	return (n + 1) * int64(w)
}

// Nanos returns the length of a window in nanoseconds. w must not be a calendar window.
func (w Span) Nanos() int64 { return int64(w) * 1e6 }
