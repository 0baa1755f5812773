package state

import (
	"testing"

	"sluice/limiter/quota"
)

// The limiter may not import this package, so it has its own constants.
func TestLevels_OfTheLimiterAgree(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name      string
		got, want uint64
	}{
		{"TermsLevel", quota.TermsLevel, Level6},
		{"LossesLevel", quota.LossesLevel, Level7},
		{"AdvancesLevel", quota.AdvancesLevel, Level7},
		{"RenewalsLevel", quota.RenewalsLevel, Level8},
		{"PeriodEndLevel", quota.PeriodEndLevel, Level9},
		{"WholeCostLevel", quota.WholeCostLevel, Level10},
		{"ErasLevel", quota.ErasLevel, Level11},
		{"TakenFromLevel", quota.TakenFromLevel, Level12},
		{"DatesLevel", quota.DatesLevel, Level14},
		{"NoticesLevel", quota.NoticesLevel, Level15},
		{"StrictLevel", quota.StrictLevel, Level16},
		{"NewestLevel, at which the simulators run,", quota.NewestLevel, Level},
	} {
		if tt.got != tt.want {
			t.Errorf("quota.%s is %d, want %d", tt.name, tt.got, tt.want)
		}
	}
}
