package clustertest_test

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// An operator's use of a new feature raises the level, but only if all members support it. Until then the status says when it rises.
func TestLevel_RisesForAnOperator_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	body := adminapi.SettingsPut{ExpectedVersion: new(uint64(0)), Text: new(`
routes = [{ name = "a", path = "/a", upstream = "http://127.0.0.1:1", rules = [{ methods = ["GET"] }] }]
limits.policies = [{ name = "p", routes = ["a"], by = ["key", "query:q"], limit = 9, window = "1m" }]
`)}
	level := state.Floor
	c := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Admin),
		nodetest.WithOptions(func(int) []node.Option { return []node.Option{node.WithLevel(level)} }))
	m := c.Members[0]
	nodetest.Exchange(t, "PUT", nodetest.AdminURL(m)+"/settings", "", body, nil, http.StatusConflict)
	c.Stop(0)
	level = state.Level
	c.Start(0)
	c.WaitReady()
	nodetest.WaitFor(t, "the time of the rise", func() error {
		s, err := nodetest.ClusterStatus(m)
		if err == nil && (s.LevelRisesAt == nil || time.Until(*s.LevelRisesAt).Round(5*time.Minute) != 10*time.Minute) {
			err = errors.New("the status names no time in ten minutes")
		}
		return err
	})
	nodetest.Exchange(t, "PUT", nodetest.AdminURL(m)+"/settings", "", body, nil, http.StatusOK)
	if s, err := nodetest.ClusterStatus(m); err != nil || s.Level != state.Level || s.LevelRisesAt != nil {
		t.Errorf("level %d, rises at %v, %v; want level %d", s.Level, s.LevelRisesAt, err, state.Level)
	}
}
