package balances

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
)

// TestTrials_FindFlaws_Long shows that the checks can fail. The system tests run the trials at a real cluster.
func TestTrials_FindFlaws_Long(t *testing.T) {
	longtest.Skip(t)
	var all sync.WaitGroup // the cases mostly wait, so all run at once
	for _, c := range []struct{ trial, flaw, fails string }{
		{"spend", "", ""},
		{"spend", "dies before its first billing", ""},
		{"spend", "overspends", "units admitted"},
		{"spend", "forgets a charge", "units admitted; spent"},
		{"spend", "charges twice", "units admitted; spent"},
		{"spend", "strands a unit", "remaining"},
		{"spend", "loses 700 units", "in doubt"},
		{"streams", "", ""},
		{"streams", "charges the hold", "spent, as the upstream stated"},
		{"power-cut", "loses 700 units", ""},
		{"power-cut", "loses 701 units", "in doubt"},
		{"lost-node", "loses 700 units", ""},
		{"lost-node", "loses 701 units", "in doubt"},
		{"top-up", "learns of grants late", "ms until spent at every node, longest"},
		{"settle", "", ""},
		{"settle", "settles twice", "spent"},
		{"settle", "leaks a hold", "held or owed"},
		{"settle", "grants too much", "granted"},
		{"settle", "adds up wrongly", "sum of the statement"},
		{"slots", "", ""},
		{"slots", "has more slots", "slots that came back"},
		{"slots", "leaks a slot", "slots that came back"},
		{"busy", "", ""},
		{"busy", "asks the log each time", "% of requests that waited; processor time ÷ that of a rate"},
		{"flood", "", ""},
		{"flood", "overspends", "requests admitted"},
		{"flood", "asks the log each time", "most items of a node"},
	} {
		s := startFake(t, c.trial, c.flaw)
		if c.flaw == "leaks a slot" {
			s.patience = time.Second
		}
		all.Go(func() {
			r, err := s.runAll(t.Context())
			if err != nil {
				t.Errorf("%+v: %v", c, err)
				return
			}
			var text, page strings.Builder
			if r.WriteText(&text) != nil || r.WriteHTML(&page) != nil || r.Passed != (c.fails == "") ||
				strings.Contains(text.String(), "FAILED") == r.Passed || strings.Contains(page.String(), "FAILED") == r.Passed {
				t.Errorf("%+v: got\n%s", c, &text)
			}
			for check := range strings.SplitSeq(c.fails, "; ") {
				if check != "" && !slices.Contains(r.Failures(), c.trial+": "+check) {
					t.Errorf("%+v: got the failures %q", c, r.Failures())
				}
			}
		})
	}
	all.Wait()
}

func TestTrials_SayWhatTheySkip(t *testing.T) {
	s := startFake(t, "power-cut", "")
	s.Fault = nil
	if r, err := s.runAll(t.Context()); err != nil || len(r.Results) != 0 || len(r.Notes) != 1 {
		t.Errorf("got %+v, %v", r, err)
	}
}

func TestFlights_Peak(t *testing.T) {
	for want, f := range map[int64]*flights{
		0: {},
		1: {begins: []int64{5, 1}, ends: []int64{6, 4}},
		2: {begins: []int64{5, 1, 2}, ends: []int64{6, 9, 3}},
		3: {begins: []int64{5, 1, 2}, ends: []int64{5, 9, 7}},
	} {
		if got := f.peak(); got != want {
			t.Errorf("got %d, want %d", got, want)
		}
	}
}
