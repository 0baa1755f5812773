package clustertest_test

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"sluice/limiter/longtest"
	"sluice/node"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// An operator's use of a new feature raises the level, but only if all members support it. Until then the status says when it rises.
func TestLevel_RisesForAnOperator_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for path, body := range map[string]any{
		"/organizations/org_ada/seller": adminapi.SellerRequest{Seller: new(true)},
		"/blocks":                       adminapi.BlockRequest{Network: "203.0.113.0/24"},
	} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			level := uint64(4)
			c := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Admin),
				nodetest.WithOptions(func(int) []node.Option { return []node.Option{node.WithLevel(level)} }))
			m := c.Members[0]
			nodetest.MustRegister(t, m.Node, "ada")
			nodetest.Exchange(t, "POST", nodetest.AdminURL(m)+path, "", body, nil, http.StatusConflict)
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
			nodetest.Exchange(t, "POST", nodetest.AdminURL(m)+path, "", body, nil, http.StatusOK)
			if s, err := nodetest.ClusterStatus(m); err != nil || s.Level != state.Level || s.LevelRisesAt != nil {
				t.Errorf("level %d, rises at %v, %v; want level %d", s.Level, s.LevelRisesAt, err, state.Level)
			}
		})
	}
}
