package rule

// SlidingSubwindows is how many parts a sliding window has.
const SlidingSubwindows = 16

// Grid divides time into numbered parts. A fixed window has one part.
type Grid struct {
	Span       Span
	Subwindows int64
}

func NewGrid(s Span, alg Algorithm) Grid {
	if alg == SlidingWindow {
		return Grid{s, SlidingSubwindows}
	}
	return Grid{s, 1}
}

func GridOf(r *Rule) Grid { return NewGrid(SpanOf(r.Window), r.Algorithm) }

// Length is that of a window, in milliseconds.
func (g Grid) Length() int64 { return g.Span.Length() }

// At is the number of the part that holds ms.
func (g Grid) At(ms int64) int64 { return g.Span.At(ms * g.Subwindows) }

func (g Grid) Begin(n int64) int64 {
	if g.Subwindows == 1 {
		return g.Span.Begin(n)
	}
	return g.Aligned(n) + (n&(SlidingSubwindows-1)*int64(g.Span)+SlidingSubwindows-1)/SlidingSubwindows
}

func (g Grid) End(n int64) int64 {
	if g.Subwindows == 1 {
		return g.Span.End(n)
	}
	return g.Begin(n + 1)
}

// Aligned is the beginning of the fixed window that holds part n.
func (g Grid) Aligned(n int64) int64 {
	if g.Subwindows == 1 {
		return g.Span.Begin(n)
	}
	return n &^ (SlidingSubwindows - 1) / SlidingSubwindows * int64(g.Span)
}

// First and last are the earliest and the latest part that share a run with part n.
func (g Grid) First(n int64) int64 { return n - g.Subwindows + 1 }

func (g Grid) Last(n int64) int64 { return n + g.Subwindows - 1 }

// Nearest is the part of window n that is nearest to ms.
func (g Grid) Nearest(n, ms int64) int64 {
	return min(max(g.At(ms), n*g.Subwindows), g.Last(n*g.Subwindows))
}
