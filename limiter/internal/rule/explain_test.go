package rule

import "testing"

func TestReason_EveryOneHasAName(t *testing.T) {
	t.Parallel()
	for r := ReasonUsedUp; r <= ReasonUnreachable; r++ {
		defined := r <= ReasonSilent || r >= ReasonRunning && r != 21 && r != 24 // those two are not used any more
		if got := r.String(); (got != "unknown") != defined {
			t.Errorf("reason %d is called %q", r, got)
		}
	}
}
