package ledger_test

import (
	"testing"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
)

// Two nodes have spent their shares in one subwindow. One explains that before the subwindow's end, and the other after it.
func TestSum_AcrossASubwindowsEnd(t *testing.T) {
	t.Parallel()
	const begin, subwindow, window, share = 1_800_000_000_000, 1250, 20_000, 10 * rule.Unit
	spent := func(at int64) rule.Explanation {
		return rule.Explanation{
			Rule:     rule.Rule{Limit: 20, Window: window / 1000, Algorithm: rule.SlidingWindow},
			AtMillis: at, Used: share, Free: make([]rule.Milli, rule.SlidingSubwindows),
		}
	}
	early, late := spent(begin+subwindow-1), spent(begin+subwindow)
	late.Free[rule.SlidingSubwindows-1] = share
	for _, explanations := range [][]rule.Explanation{{early, late}, {late, early}} {
		for _, cost := range []int64{1, 20} {
			if got := ledger.Sum(explanations, cost).NextMillis - begin; got != window {
				t.Errorf("first at %d: a cost of %d passes after %d ms, want %d", explanations[0].AtMillis-begin, cost, got, window)
			}
		}
	}
}
