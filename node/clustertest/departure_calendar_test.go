package clustertest_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"sluice/limiter/longtest"
	"sluice/node"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/consensus"
	"sluice/node/nodetest"
	"sluice/node/tomlfile"
	"sluice/raftfsm/state"
)

// One node loses its counters, and another is lost for good. Each costs a client one step of its month. That holds while the
// ledger counts with pledges, and for a client who comes back only after the level has risen.
func TestCalendar_OutlivesTheMachines_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	level := uint64(4)
	ofLevel := nodetest.WithOptions(func(int) []node.Option { return []node.Option{node.WithLevel(level)} })
	c := nodetest.Start(t, 3, ofLevel, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Monthly(i, cfg)
		cfg.Limits.Lease = tomlfile.Duration(nodetest.ShortLease)
		farAway := int64((time.Now().Day()+14)%28 + 1)
		cfg.Limits.Anonymous = config.RuleConfig{Limit: 300, Window: tomlfile.Month, AnchorDay: farAway, Algorithm: "fixed_window"}
	}))
	const before, after = "203.0.113.1", "203.0.113.2"
	admitted := map[string]int{}
	spendTo := func(m *nodetest.Member, client string, want int) {
		nodetest.WaitFor(t, "the quota", func() error {
			for ; admitted[client] < want; admitted[client]++ {
				if status := nodetest.Verify(t, m, client); status != http.StatusOK {
					return fmt.Errorf("%d after %d of %d", status, admitted[client], want)
				}
			}
			return nil
		})
	}
	for i, m := range c.Members {
		spendTo(m, before, 9*(i+1)) // one more than needs no pledge; the pledge is 13
		spendTo(m, after, 9*(i+1))
	}
	c.Stop(1)
	if err := os.Remove(filepath.Join(c.Members[1].Dir, "limiter", "limits.records")); err != nil {
		t.Fatal(err)
	}
	c.Start(1)
	c.WaitReady()
	lost := c.Members[2].Node.ID()
	c.Stop(2)
	nodetest.WaitFor(t, "the removal", func() error {
		err := nodetest.AdminPost(c.Members[0], "/v1/cluster/remove", adminapi.RemoveNode{Node: lost, Force: true}, new(adminapi.RemovedNode))
		if nodetest.Refused(err, "not_found", "") {
			return nil
		}
		return err
	})
	useUp := func(client string) {
		const want = 300 - 2*(13-9)
		spendTo(c.Members[0], client, want)
		for _, m := range slices.Repeat(c.Members[:2], 5) {
			if nodetest.Verify(t, m, client) == http.StatusOK {
				t.Fatalf("more than %d of %s pass", want, client)
			}
		}
	}
	useUp(before)

	level = state.Level
	for i := range 2 {
		c.Stop(i)
		c.Start(i)
		c.WaitReady()
	}
	nodetest.WaitFor(t, "the rise of the level", func() error {
		_, err := c.Members[0].Node.Cluster().Propose(t.Context(), consensus.NewRequestID(), state.RaiseLevel{Level: level})
		return err
	})
	useUp(after)
	useUp(before)
}

// Unused token buckets of one a day are full after a node was replaced, and a used one is not.
func TestTokenBucket_FullAfterAReplacement_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Monthly(i, cfg)
		cfg.Limits.Lease = tomlfile.Duration(nodetest.ShortLease)
		cfg.Limits.Anonymous = config.RuleConfig{Limit: 1, Window: tomlfile.Duration(24 * time.Hour), Algorithm: "token_bucket", Burst: 1}
	}))
	clients := 0
	newClientPasses := func() (client string) {
		nodetest.WaitFor(t, "a full bucket", func() error {
			clients++
			if client = fmt.Sprintf("198.18.%d.%d", clients>>8, clients&255); nodetest.Verify(t, c.Members[0], client) != http.StatusOK {
				return errors.New("a new client is refused")
			}
			return nil
		})
		return client
	}
	used := newClientPasses()
	c.Start(c.Add())
	c.WaitReady()
	if err := nodetest.AdminPost(c.Members[0], "/v1/cluster/remove", adminapi.RemoveNode{Node: c.Members[2].Node.ID()}, new(adminapi.RemovedNode)); err != nil {
		t.Fatal(err)
	}
	waitEnded(t, c.Members[2])
	newClientPasses()
	if nodetest.Verify(t, c.Members[0], used) == http.StatusOK {
		t.Error("a second request passes within a day")
	}
}
