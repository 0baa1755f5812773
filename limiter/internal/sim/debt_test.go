package sim

import "testing"

func TestDebt_NeverOverNorLost(t *testing.T) {
	t.Parallel()
	for seed := range uint64(*SimSchedules / (80 + 160*Btoi(RaceEnabled))) {
		if failure := DebtSchedule(seed+*SimFirst, 0); failure != "" {
			t.Error(failure)
		}
	}
}
