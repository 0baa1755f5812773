package cli_test

import (
	"strings"
	"testing"

	"sluice/node"
	"sluice/node/nodetest"
)

func TestStatus_NamesANodeWithOtherValues(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *node.Config) {
		nodetest.Generous(i, cfg)
		if i == 1 {
			cfg.Limits.APIKey.Limit = 7
		}
	}))
	warnings := func() string {
		status, err := nodetest.ClusterStatus(c.Members[0])
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(status.Warnings, "\n")
	}
	if got, want := warnings(), "limits.api_key on node2 differ from those on node1, node3"; !strings.Contains(got, want) {
		t.Errorf("got the warnings %q, want %q", got, want)
	}
	operatorAt{t, c.Members[0]}.applySettings("limits.api_key.limit = 9")
	if got := warnings(); strings.Contains(got, "differ") {
		t.Errorf("got the warnings %q, want no difference under live settings", got)
	}
}
