package rule

// SlidingSubwindows is the number of subwindows in a sliding window.
const SlidingSubwindows = 16

// MaxReach is the most subwindows into which a window reaches.
const MaxReach = SlidingSubwindows + 1

// Grid divides Unix time into numbered subwindows. Its methods take and return times in Unix milliseconds.
type Grid struct {
	Span       Span  // the length of a whole window
	Subwindows int64 // the number of subwindows in a window: 1 if it is fixed, SlidingSubwindows if it slides
	// Tail is 1 if a window also reaches into the subwindow before those, and otherwise 0. See [Grid.WithTail].
	Tail int64
}

// NewGrid returns the grid for windows of length s under the algorithm alg.
func NewGrid(s Span, alg Algorithm) Grid {
	if alg == SlidingWindow {
		return Grid{Span: s, Subwindows: SlidingSubwindows}
	}
	return Grid{Span: s, Subwindows: 1}
}

// GridOf returns the grid of the rule's windows.
func GridOf(r *Rule) Grid { return NewGrid(SpanOf(r.Window), r.Algorithm) }

// WithTail returns g with a tail if g slides and strict is true, and otherwise without one. A window that ends inside a subwindow
// begins inside the 16th before it, its tail. So only a grid with a tail covers every span of one window.
func (g Grid) WithTail(strict bool) Grid {
	g.Tail = int64(Bit(strict && g.Subwindows > 1))
	return g
}

// Reach returns the number of subwindows into which a window reaches.
func (g Grid) Reach() int64 { return g.Subwindows + g.Tail }

// Clamp returns the time in subwindow n that is nearest to ms.
func (g Grid) Clamp(ms, n int64) int64 { return min(max(ms, g.Begin(n)), g.End(n)-1) }

// FreeAt returns when a unit stops counting that is admitted at the time ms, in subwindow n.
func (g Grid) FreeAt(ms, n int64) int64 {
	if g.Tail == 0 {
		return g.End(g.Last(n))
	}
	return g.Clamp(ms, n) + g.Length()
}

// Length returns the length of a whole window in milliseconds.
func (g Grid) Length() int64 { return g.Span.Length() }

// At returns the number of the subwindow that contains the time ms.
func (g Grid) At(ms int64) int64 { return g.Span.At(ms * g.Subwindows) }

// Begin returns the time at which subwindow n begins. For a calendar window, the result can be a little early (see [Span.Begin]).
func (g Grid) Begin(n int64) int64 {
	if g.Subwindows == 1 {
		return g.Span.Begin(n)
	}
	// A sixteenth of a window may not be whole milliseconds. Rounding up gives the first millisecond that At maps to n.
	place := n & (SlidingSubwindows - 1)
	return g.Aligned(n) + (place*int64(g.Span)+SlidingSubwindows-1)/SlidingSubwindows
}

// End returns the time at which subwindow n ends. That time is not part of the subwindow.
func (g Grid) End(n int64) int64 {
	if g.Subwindows == 1 {
		return g.Span.End(n)
	}
	return g.Begin(n + 1)
}

// Aligned returns the start of subwindow n, rounded down to a whole window. With a sliding window of one minute, all 16
// subwindows between 12:00 and 12:01 give 12:00. On a fixed grid, the result is the start of window n.
func (g Grid) Aligned(n int64) int64 {
	if g.Subwindows == 1 {
		return g.Span.Begin(n)
	}
	return (n &^ (SlidingSubwindows - 1)) / SlidingSubwindows * int64(g.Span)
}

// First returns the first subwindow of the window that ends with subwindow n.
func (g Grid) First(n int64) int64 { return n - g.Reach() + 1 }

// Last returns the last subwindow of the window that begins with subwindow n.
func (g Grid) Last(n int64) int64 { return n + g.Reach() - 1 }

// Nearest returns the number of the subwindow that contains the time ms, clamped to the subwindows of window n. Unlike in the
// other methods, n numbers whole windows. For example, on a sliding grid with n = 2, the result is between 32 and 47.
func (g Grid) Nearest(n, ms int64) int64 {
	return min(max(g.At(ms), n*g.Subwindows), (n+1)*g.Subwindows-1)
}
