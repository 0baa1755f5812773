package limiter

import "sluice/limiter/calendar"

// span is a thousand times a Rule.Window: a length in milliseconds, or the name of a calendar window.
type span int64

// spanOf converts a Rule.Window.
func spanOf(window int64) span { return span(window * 1000) }

// window returns the Rule.Window that w was made from.
func (w span) window() int64 { return int64(w) / 1000 }

func validWindow(w int64) bool { return w >= 1 && w <= maxWindow || calendar.Window(w).Valid() }

func (w span) calendar() (calendar.Window, bool) {
	return calendar.Window(w.window()), w >= calendar.Least*1000
}

// length is how many milliseconds a window lasts. Calendar windows differ: it is that of a long one.
func (w span) length() int64 {
	if c, ok := w.calendar(); ok {
		return c.Seconds() * 1000
	}
	return int64(w)
}

// at is the number of the window that holds ms.
func (w span) at(ms int64) int64 {
	if c, ok := w.calendar(); ok {
		return c.At(span(1000).at(ms))
	}
	n := ms / int64(w)
	if ms%int64(w) < 0 {
		n--
	}
	return n
}

// begin is the time that decides the roster of window n, and before which no node is in that window. For a calendar window it
// may lie before end(n−1): nodes with different time-zone tables must still divide the limit by the same roster.
func (w span) begin(n int64) int64 {
	if c, ok := w.calendar(); ok {
		return c.Earliest(n) * 1000
	}
	return n * int64(w)
}

// end is when this node goes on to window n+1.
func (w span) end(n int64) int64 {
	if c, ok := w.calendar(); ok {
		return c.Begin(n+1) * 1000
	}
	return (n + 1) * int64(w)
}

// Calendar returns the rule's calendar window, if it has one.
func (r Rule) Calendar() (calendar.Window, bool) {
	return calendar.Window(r.Window), r.Window > maxWindow && calendar.Window(r.Window).Valid()
}

// Seconds returns the length of the window that holds a Unix time.
func (r Rule) Seconds(unix int64) int64 {
	c, ok := r.Calendar()
	if !ok {
		return r.Window
	}
	n := c.At(unix)
	return c.Begin(n+1) - c.Begin(n)
}

// Length returns the seconds by which to compare windows: Window itself, or those of a long calendar period.
func (r Rule) Length() int64 {
	if c, ok := r.Calendar(); ok {
		return c.Seconds()
	}
	return r.Window
}

// End returns the Unix time at which the fixed window that holds a Unix time ends.
func (r Rule) End(unix int64) int64 {
	if c, ok := r.Calendar(); ok {
		return c.Begin(c.At(unix) + 1)
	}
	return unix - unix%r.Window + r.Window
}
