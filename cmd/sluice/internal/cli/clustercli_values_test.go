package cli_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/config"
	"sluice/node/nodetest"
)

func TestStatus_NamesANodeWithOtherValues(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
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

func TestStatus_NamesOtherProxies(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.APIHosts = []string{"127.0.0.1", fmt.Sprint("192.0.2.", i)}
		if i == 1 {
			cfg.TrustedProxies, cfg.PublicURL = []string{"192.0.2.9"}, "https://auth.example.com"
		}
	}))
	var status string
	nodetest.WaitFor(t, "a status with the exit code 0", func() error {
		stdout, stderr, code := clitest.Run(t, nil, "cluster", "status", "--admin", c.Members[0].Node.AdminAddr().String())
		if status = stdout + stderr; code != cli.ExitDone {
			return errors.New(status)
		}
		return nil
	})
	for _, want := range []string{"public_url", "trusted_proxies on node2 differ"} {
		if !strings.Contains(status, want) {
			t.Errorf("want %q in\n%s", want, status)
		}
	}
	if strings.Contains(status, "api_hosts") {
		t.Errorf("want no warning about the nodes' own addresses in\n%s", status)
	}
}
