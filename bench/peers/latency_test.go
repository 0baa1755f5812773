package main

import "testing"

// TestLatency_DelaysBothAndBorrows checks only lower bounds of time, which a busy machine cannot break. The turn has fewer checks
// than one window admits.
func TestLatency_DelaysBothAndBorrows(t *testing.T) {
	r := measureTable(t, 1, "-only", "latency, 90", "-rate", "90", "-duration", "1s")[0]
	if r.Latency.Borrowed == 0 {
		t.Errorf("got %+v, want borrowed units", r.Latency)
	}
	least := float64(roundTrip.Microseconds()) / 2
	for name, got := range map[string]float64{"a PING": r.Latency.RoundTrips[0], "a check by Redis": r.Reference.Rounds[0].P50Micros} {
		if got < least {
			t.Errorf("%s: got %.0f µs, want at least %.0f", name, got, least)
		}
	}
}
