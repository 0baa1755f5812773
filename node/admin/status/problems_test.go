package status

import (
	"strings"
	"testing"
)

func TestNoLeaderProblem_FollowsOnIsolation(t *testing.T) {
	t.Parallel()
	for mode, want := range map[string]string{"strict": "windows end", "available": "serves only its part"} {
		var a Collector
		a.cfg.Limits.OnIsolation = mode
		if got := a.noLeaderProblem(); !strings.Contains(got, want) {
			t.Errorf("with %q, the status says %q", mode, got)
		}
	}
}
