package consensus

import (
	"strings"
	"testing"
)

// After any ten searches, the latest three in a row that agree decide whether the node serves.
func TestResumption_FollowsSearchesThatAgree(t *testing.T) {
	t.Parallel()
	const searches = 10
	for results := range 1 << searches {
		for _, atOnce := range []bool{false, true} {
			var r resumption
			r.serves.Store(atOnce)
			var history string // L for a search that has reached a leader
			for i := range searches {
				result := results >> i & 1
				history += "-L"[result : result+1]
				before := r.serves.Load()
				changed := r.note(result == 1)
				missed, reached := strings.LastIndex(history, "---"), strings.LastIndex(history, "LLL")
				want := atOnce
				if missed != reached {
					want = missed > reached
				}
				if got := r.serves.Load(); got != want || changed != (got != before) {
					t.Fatalf("resumed at once %v, then %s: serves %v, changed %v; want to serve: %v", atOnce, history, got, changed, want)
				}
			}
		}
	}
}
