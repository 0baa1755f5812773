package checker

import (
	"slices"
	"testing"
	"time"
)

func TestCheck_Kept(t *testing.T) {
	requests := func(connection uint32, readiness bool, status int, from, until float64) (list []KeptRequest) {
		for call := from; call < until; call += KeptPause.Seconds() {
			list = append(list, KeptRequest{span(call, call), connection, readiness, status})
		}
		return list
	}
	faults := []Fault{fault(CutOff, "a", 10, 90), fault(Down, "b", 50, 90)}
	for name, c := range map[string]struct {
		kept []KeptRequest
		want int
	}{
		"served":                 {requests(1, false, 200, 0, 40), 0},
		"refused for long":       {requests(1, false, 503, 13, 40), 1},
		"refused briefly":        {requests(1, false, 503, 13, 17.5), 0},
		"refused by all nodes":   {requests(1, false, 503, 50, 80), 0},
		"an old one stays":       {slices.Concat(requests(1, true, 200, 0, 13), requests(1, true, 503, 13, 17)), 1},
		"young ones stay":        {slices.Concat(requests(1, true, 503, 60, 66), requests(2, true, 503, 66, 72)), 0},
		"the node fails briefly": {slices.Concat(requests(1, true, 503, 0, 7), requests(1, true, 200, 8, 9), requests(1, true, 503, 9, 11)), 0},
	} {
		h := History{Grace: 5 * time.Second, Members: three, Faults: faults, Kept: c.kept}
		if got := h.Check(time.Time{}); len(got) != c.want {
			t.Errorf("%s: got %v, want %d violations", name, got, c.want)
		}
	}
}
