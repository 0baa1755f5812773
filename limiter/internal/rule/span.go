package rule

import "sluice/limiter/calendar"

// Span is a thousand times a Rule.Window: a length in milliseconds, or the name of a calendar window.
type Span int64

// SpanOf converts a Rule.Window.
func SpanOf(window int64) Span { return Span(window * 1000) }

// Window returns the Rule.Window that w was made from.
func (w Span) Window() int64 { return int64(w) / 1000 }

func ValidWindow(w int64) bool { return w >= 1 && w <= MaxWindow || calendar.Window(w).Valid() }

func (w Span) calendar() (calendar.Window, bool) {
	return calendar.Window(w.Window()), w >= calendar.Least*1000
}

// Length is how many milliseconds a window lasts. Calendar windows differ: it is that of a long one.
func (w Span) Length() int64 {
	if c, ok := w.calendar(); ok {
		return c.Seconds() * 1000
	}
	return int64(w)
}

// At is the number of the window that holds ms.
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

// Begin is the time that decides the roster of window n, and before which no node is in that window. For a calendar window it
// may lie before end(n−1): nodes with different time-zone tables must still divide the limit by the same roster.
func (w Span) Begin(n int64) int64 {
	if c, ok := w.calendar(); ok {
		return c.Earliest(n) * 1000
	}
	return n * int64(w)
}

// End is when this node goes on to window n+1.
func (w Span) End(n int64) int64 {
	if c, ok := w.calendar(); ok {
		return c.Begin(n+1) * 1000
	}
	return (n + 1) * int64(w)
}

func (w Span) Nanos() int64 { return int64(w) * 1e6 }
