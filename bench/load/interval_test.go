package load

import "testing"

// A server that answers 4,000 requests a second holds 4,050 for a short trial.
func TestMaxRate_IntervalAllowsForQueues(t *testing.T) {
	t.Parallel()
	found := Search{Rate: 4050, Answered: 3900, FailedRate: 4300}
	for _, searches := range [][]Search{{found}, {found, found, found}} {
		m := MaxRateOf{Searches: searches}
		if SumSearches(&m); m.Low > 4000 || m.High < 4000 {
			t.Errorf("%d searches: %.0f to %.0f", len(searches), m.Low, m.High)
		}
	}
}
