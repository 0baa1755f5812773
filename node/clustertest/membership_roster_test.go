package clustertest_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
)

func TestRoster_SilentNodeLosesItsShareAndGetsItBack_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(_ int, cfg *config.Config) {
		cfg.Limits.DeadAfter = tomlfile.Duration(2 * time.Second)
	}))
	gone := c.Followers()[0]
	id := c.Members[gone].Node.ID()
	leader := c.Members[c.Leader()].Node
	c.Stop(gone)
	in := func() bool {
		rosters := leader.Rosters().Rosters
		return slices.Contains(rosters[len(rosters)-1].Nodes, id)
	}
	nodetest.WaitFor(t, "the silent node out of the roster", func() error {
		if in() {
			return errors.New("still in it")
		}
		return nil
	})
	c.Start(gone)
	c.WaitReady()
	if !in() {
		t.Error("the node is ready without being in the roster")
	}
}

// TestRoster_DeadAfter_Long holds dead_after: windows that begin so long after a death, of a follower and of the leader, are
// shared out without the dead node.
func TestRoster_DeadAfter_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const lease = nodetest.ShortLease + time.Second
	const deadAfter = lease + 12*time.Second // gossip needs some of these seconds to declare a node dead
	for _, leads := range []bool{false, true} {
		t.Run(map[bool]string{false: "follower", true: "leader"}[leads], func(t *testing.T) {
			t.Parallel()
			c := nodetest.Start(t, 3, nodetest.WithConfig(func(_ int, cfg *config.Config) {
				cfg.Limits.DeadAfter, cfg.Limits.Lease = tomlfile.Duration(deadAfter), tomlfile.Duration(lease)
			}))
			gone := c.Leader()
			if !leads {
				gone = c.Followers()[0]
			}
			id, other := c.Members[gone].Node.ID(), c.Members[(gone+1)%3].Node
			died := time.Now()
			c.Stop(gone)
			nodetest.WaitFor(t, "the dead node out of the roster", func() error {
				rosters := other.Rosters().Rosters
				last := rosters[len(rosters)-1]
				if slices.Contains(last.Nodes, id) {
					return errors.New("still in it")
				}
				if from := time.UnixMilli(last.From).Sub(died); from > deadAfter || from < 3*time.Second {
					t.Errorf("windows that begin %v after the death are the first without it, want %v at most", from, deadAfter)
				}
				return nil
			})
		})
	}
}
