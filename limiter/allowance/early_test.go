package allowance

import (
	"testing"
)

func TestPeriods_BegunEarlyByAClock(t *testing.T) {
	for name, tt := range map[string]struct {
		ahead, invoice string
		atOnce, later  string // the day of Book.PeriodEnded, before and after the next request
	}{
		"the next period":  {"04-02", "03-01 04-01 300/1000, 04-01 05-01 15/1000", "04-01", "04-01"},
		"the same period":  {"03-31", "03-01 04-01 311/1000, 04-01 05-01 4/1000", "01-01", "01-01"},
		"a much later one": {"09-02", "03-01 04-01 311/1000, 04-01 05-01 4/1000", "01-01", "04-01"},
	} {
		t.Run(name, func(t *testing.T) {
			x := newSold(t)
			wantEnded := func(want string) {
				t.Helper()
				if got := dayOf(x.history().Book.PeriodEnded); got != want {
					t.Errorf("a period has ended on %s, want %s", got, want)
				}
			}
			x.goTo("03-29")
			x.take("a", 300)
			x.goTo(tt.ahead)
			x.take("a", 1)
			x.reportAll()
			x.goTo("03-29")
			wantEnded(tt.atOnce)
			x.take("a", 3)
			x.take("b", 7)
			x.reportAll()
			wantEnded(tt.later)
			x.goTo("04-03")
			x.take("a", 4)
			x.wantInvoice(tt.invoice)
		})
	}
}

// A clock that was months ahead has ended a period that is not the present one. The status must not warn of it for months.
func TestPeriods_DistantEndIsForgotten(t *testing.T) {
	x := newSold(t)
	for _, day := range []string{"03-29", "09-29", "10-02"} {
		x.goTo(day)
		x.take("a", 1)
		x.reportAll()
	}
	if got := dayOf(x.history().Book.PeriodEnded); got != "10-01" {
		t.Fatalf("a period has ended on %s, want 10-01", got)
	}
	x.goTo("03-29")
	x.take("a", 1)
	x.reportAll()
	if got := dayOf(x.history().Book.PeriodEnded); got != "04-01" {
		t.Errorf("the status warns until %s, want the end of the present period", got)
	}
}
