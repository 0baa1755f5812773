package node_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/replica"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/node/secret"
)

// A reload takes over everything or nothing, and whoever asks the node is told when one has failed.
func TestReload_AllOrNothing(t *testing.T) {
	t.Parallel()
	c := nodetest.New(t, 1, nodetest.WithConfig(nodetest.Generous))
	m := c.Members[0]
	first, second := tomlfile.Secret(secret.New()), tomlfile.Secret(secret.New())
	m.Config.Admin.Token = first
	c.Start(0)
	c.WaitReady()
	status := func(token tomlfile.Secret) int {
		t.Helper()
		code, _, _ := nodetest.Send(t, "GET", nodetest.AdminURL(m)+"/cluster", string(token), nil)
		return code
	}
	state := func(successful float64, degraded string) {
		t.Helper()
		checks := m.Node.Health()
		i := slices.IndexFunc(checks, func(check replica.HealthCheck) bool { return check.Name == "configuration" })
		if got := nodetest.Metric(t, m.Node, "sluice_config_last_reload_successful{}"); got != successful || i < 0 || !strings.Contains(checks[i].Degraded, degraded) || (checks[i].Degraded == "") != (degraded == "") {
			t.Errorf("successful: %v, want %v; checks %+v, want %q", got, successful, checks, degraded)
		}
	}
	state(1, "")

	next := m.Config
	next.Admin.Token, next.Secrets.Key = second, tomlfile.Secret(secret.New()) // without the one in use
	next.OAuth.GitHub.ClientID, next.OAuth.GitHub.ClientSecret = "late", "secret-of-a-client"
	reload := func(next config.Config, err error) error {
		return m.Node.Reload(func() (config.Config, error) { return next, err })
	}
	if err := reload(next, nil); err == nil || status(first) != 200 || status(second) != 401 {
		t.Errorf("reload without the key in use: %v, tokens %d and %d", err, status(first), status(second))
	}
	state(0, "log says why")
	wrong := &config.ConfigError{Mistakes: []tomlfile.Problem{{Source: "/etc/sluice/node.toml", Key: "http", Message: "is wrong"}}}
	if err := reload(config.Config{}, fmt.Errorf("load: %w", wrong)); !errors.Is(err, error(wrong)) {
		t.Errorf("reload of a wrong configuration: %v", err)
	}
	state(0, "would not start again with its current files")

	next.Secrets.Key, next.HTTP.IdleTimeout, next.Limits.User.Limit = m.Config.Secrets.Key, m.Config.HTTP.IdleTimeout+1, 7
	if err := reload(next, nil); err != nil || status(first) != 401 || status(second) != 200 {
		t.Errorf("reload: %v, tokens %d and %d", err, status(first), status(second))
	}
	state(1, "")
	if !strings.Contains(c.Log(), `http.idle_timeout, limits.user.limit"`) {
		t.Error("the log does not name the settings that wait for the next start")
	}
}
