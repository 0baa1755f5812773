package clustertest_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// perMinute gives anonymous clients 12 requests in a sliding window of a minute.
func perMinute(i int, cfg *config.Config) {
	nodetest.Monthly(i, cfg)
	cfg.Limits.Anonymous = config.RuleConfig{Limit: 12, Window: tomlfile.Duration(time.Minute), Algorithm: "sliding_window"}
}

// drain stops a member in order, and expects that a stand-in has got its shares.
func drain(t *testing.T, c *nodetest.Cluster, i int) {
	t.Helper()
	const given = "shares given to a stand-in"
	before := strings.Count(c.Log(), given)
	if err := c.Members[i].Node.Drain(nodetest.Context(t)); err != nil || strings.Count(c.Log(), given) == before {
		t.Fatalf("node %d has found no stand-in: %v", i, err)
	}
	c.Stop(i)
}

// waitLevel waits until the cluster has risen to the level of its members, and each of them knows that.
func waitLevel(t *testing.T, c *nodetest.Cluster) {
	t.Helper()
	nodetest.WaitFor(t, "the newest level", func() error {
		for _, m := range c.Members {
			if s, err := nodetest.ClusterStatus(m); err != nil || s.Level < state.Level {
				return fmt.Errorf("level %d, %w", s.Level, err)
			}
		}
		return nil
	})
}

func TestStandIn_KeepsSharesInUse_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(perMinute))
	waitLevel(t, c)
	spend := func(when, client string, n, want int, at ...int) {
		t.Helper()
		if got := nodetest.Spend(t, c, client, n, at...); got != want {
			t.Errorf("%s: %d of %d admitted for %s, want %d", when, got, n, client, want)
		}
	}
	spend("before", "203.0.113.1", 2, 2, 0)
	drain(t, c, 0)
	spend("while the node is down", "203.0.113.1", 14, 10, 1, 2)
	spend("while the node is down", "203.0.113.2", 10, 10, 1, 2)
	c.Start(0)
	c.WaitReady()
	spend("after the restart", "203.0.113.1", 3, 0, 0, 1, 2)
	spend("after the restart", "203.0.113.2", 6, 2, 0, 1, 2)

	// The stand-in stops too, and keeps the shares on its disk.
	spend("before all stop", "203.0.113.3", 5, 5, 0)
	drain(t, c, 0)
	for _, i := range []int{1, 2} {
		c.Stop(i)
	}
	for i := range 3 {
		c.Start(i)
	}
	c.WaitReady()
	spend("after all have stopped", "203.0.113.3", 12, 7, 0, 1, 2)
}

func TestStandIn_PassesSharesOn_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 5, nodetest.WithConfig(perMinute))
	waitLevel(t, c)
	nodetest.WaitRoles(t, c.Members[0], 5, 0)
	drain(t, c, 0)
	var holder int
	var others []int
	for i := 1; i < 5; i++ {
		if strings.Contains(c.Log(), "stand_in="+c.Members[i].Node.ID()) {
			holder = i
		} else {
			others = append(others, i)
		}
	}
	if holder == 0 {
		t.Fatal("the log names no stand-in")
	}
	drain(t, c, holder)
	if got := nodetest.Spend(t, c, "203.0.113.1", 15, others...); got != 12 {
		t.Errorf("%d admitted while two nodes are down, want 12", got)
	}
	c.Start(0)
	c.Start(holder)
	c.WaitReady()
	if got := nodetest.Spend(t, c, "203.0.113.1", 4, 0, holder); got != 0 {
		t.Errorf("%d more admitted after their return, want 0", got)
	}
}

// A node that is slow to catch up with the log leaves its shares in use at the stand-in, and gets them back afterwards.
func TestStandIn_LendsWhileTheNodeCatchesUp_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	disks := make(nodetest.Disks, 3)
	c := nodetest.Start(t, 3, nodetest.WithConfig(perMinute), nodetest.WithOptions(disks.Options))
	waitLevel(t, c)
	slow := c.Followers()[0]
	drain(t, c, slow)
	unblock := disks.Block(slow)
	defer unblock()
	<-time.After(time.Duration(c.Members[slow].Config.Limits.Lease)) // the node is down until its horizon has passed
	c.Start(slow)
	<-time.After(7 * time.Second) // catching up takes longer than a node waits for a leader or a stand-in
	if got := nodetest.Spend(t, c, "203.0.113.1", 14, (slow+1)%3, (slow+2)%3); got != 12 {
		t.Errorf("%d admitted while the node catches up, want 12", got)
	}
	unblock()
	c.WaitReady()
	if got := nodetest.Spend(t, c, "203.0.113.2", 14, 0, 1, 2); got != 12 {
		t.Errorf("%d admitted after it has caught up, want 12", got)
	}
}

// perHour gives anonymous clients a limit in a sliding window of an hour. Lost shares return after a second.
func perHour(limit int64) nodetest.Option {
	return nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Monthly(i, cfg)
		cfg.Limits.Anonymous = config.RuleConfig{Limit: limit, Window: tomlfile.Duration(time.Hour), Algorithm: "sliding_window"}
		cfg.RestoreSharesAfter = tomlfile.Duration(time.Second)
	})
}

func TestStandIn_ServesLongWindows_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, perHour(3))
	waitLevel(t, c)
	drain(t, c, 0)
	client := func(i int) string { return fmt.Sprint("203.0.113.", i) }
	for i := range 30 {
		if status := nodetest.Verify(t, c.Members[1+i%2], client(i)); status != http.StatusOK {
			t.Errorf("the first request of %s gets a %d while a node is stopped", client(i), status)
		}
	}
	c.Start(0)
	c.WaitReady()
	for i := range 30 {
		if got := nodetest.Spend(t, c, client(i), 3, 0, 1, 2); got != 2 {
			t.Errorf("%d more of %s pass after the restart, want 2", got, client(i))
		}
	}
}

func TestRestore_SubtractsWhatPeersHaveHeard_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, perHour(30))
	waitLevel(t, c)
	if got := nodetest.Spend(t, c, "203.0.113.1", 33, 0, 1, 2); got != 30 {
		t.Fatalf("%d pass, want 30", got)
	}
	lost := c.Followers()[0]
	c.Stop(lost)
	if err := os.RemoveAll(filepath.Join(c.Members[lost].Config.DataDir, "limiter")); err != nil {
		t.Fatal(err)
	}
	c.Start(lost)
	c.WaitReady()
	newClient := 0
	nodetest.WaitFor(t, "the restore", func() error {
		newClient++
		if got := nodetest.Spend(t, c, fmt.Sprint("198.51.100.", newClient), 30, 0, 1, 2); got != 30 {
			return fmt.Errorf("a new client gets %d", got)
		}
		return nil
	})
	if got := nodetest.Spend(t, c, "203.0.113.1", 12, 0, 1, 2); got != 0 {
		t.Errorf("%d more pass after the restore, want 0", got)
	}
}

func TestJoin_RefusesNoFullBucket_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Monthly(i, cfg)
		cfg.Limits.Anonymous = config.RuleConfig{Limit: 1, Window: tomlfile.Duration(time.Hour), Algorithm: "token_bucket", Burst: 1}
		cfg.Limits.MaxBuckets = config.Default().Limits.MaxBuckets
	}))
	waitLevel(t, c)
	c.Start(c.Add())
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	// The new roster begins at the horizon, and its pause lasts for less than five seconds.
	end := time.Now().Add(time.Duration(c.Members[0].Config.Limits.Lease) + 10*time.Second)
	for i := 0; time.Now().Before(end); i++ {
		<-tick.C
		if status := nodetest.Verify(t, c.Members[i%3], fmt.Sprint("198.18.0.", i)); status != http.StatusOK {
			t.Errorf("the first request of client %d gets a %d", i, status)
		}
	}
	nodetest.WaitFor(t, "the join", func() error { _, err := nodetest.ClusterStatus(c.Members[3]); return err })
}

func TestRemove_RefusesNoNewClient_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, rule := range []config.RuleConfig{
		{Limit: 1, Window: tomlfile.Duration(time.Hour), Algorithm: "token_bucket", Burst: 1},
		{Limit: 1, Window: tomlfile.Duration(2 * time.Second), Algorithm: "sliding_window"},
	} {
		t.Run(rule.Algorithm, func(t *testing.T) {
			t.Parallel()
			c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
				nodetest.Monthly(i, cfg)
				cfg.Limits.Anonymous, cfg.Limits.MaxBuckets = rule, config.Default().Limits.MaxBuckets
			}))
			waitLevel(t, c)
			removed := make(chan error, 1)
			go func() {
				err := nodetest.AdminPost(c.Members[0], "/v1/cluster/remove", adminapi.RemoveNode{Node: c.Members[2].Node.ID()}, new(adminapi.RemovedNode))
				time.Sleep(5 * time.Second) // the pause of a new roster
				removed <- err
			}()
			tick := time.NewTicker(200 * time.Millisecond)
			defer tick.Stop()
			for i := 0; len(removed) == 0; i++ {
				<-tick.C
				if status := nodetest.Verify(t, c.Members[i%2], fmt.Sprintf("198.18.%d.%d", i/256, i%256)); status != http.StatusOK {
					t.Errorf("the first request of client %d gets a %d", i, status)
				}
			}
			if err := <-removed; err != nil {
				t.Error(err)
			}
		})
	}
}
