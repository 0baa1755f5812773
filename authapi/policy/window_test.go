package policy_test

import (
	"testing"

	"sluice/authapi/policy"
)

func TestWindowSeconds_AllocatesNothing(t *testing.T) {
	for text, want := range map[string]int64{"1m": 60, "86400s": 86400, "31d": policy.MaxWindow, "hour": 3600} {
		window := []byte(text)
		if n := testing.AllocsPerRun(100, func() {
			if got, ok := policy.WindowSeconds(window); !ok || got != want {
				t.Fatalf("%s: got %d, %t; want %d", text, got, ok, want)
			}
		}); n != 0 {
			t.Errorf("%s: %v allocations", text, n)
		}
	}
}
