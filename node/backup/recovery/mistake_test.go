package recovery_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/adminapi"
	"sluice/node/backup/recovery"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// wantRefusal checks that both the preview and the recovery are refused because of a leader, and change nothing.
func wantRefusal(t *testing.T, what string, cfg config.Config) {
	t.Helper()
	before := nodetest.Files(t, cfg.DataDir, nil)
	for _, apply := range []bool{false, true} {
		_, err := recovery.Recover(t.Context(), cfg, recovery.Options{Apply: apply, Logger: slog.New(slog.DiscardHandler)})
		if err == nil || !strings.Contains(err.Error(), "has a leader") {
			t.Fatalf("%s, with Apply %t: got %v, want a refusal that names a leader", what, apply, err)
		}
	}
	if changed := nodetest.Changed(before, nodetest.Files(t, cfg.DataDir, nil)); len(changed) > 0 {
		t.Errorf("%s: the refused recovery has changed %q", what, changed)
	}
}

// copyOf prepares a further member with a copy of a stopped member's disk. No other member knows its address.
func copyOf(t *testing.T, c *nodetest.Cluster, i int) int {
	t.Helper()
	added := c.Add()
	c.Members[added].Config.Join = nil
	c.Members[added].Config.InitialMembers = c.Members[i].Config.InitialMembers
	c.Absent(added)
	if err := os.CopyFS(c.Members[added].Dir, os.DirFS(c.Members[i].Dir)); err != nil {
		t.Fatal(err)
	}
	return added
}

func stopAll(c *nodetest.Cluster) {
	for i, m := range c.Members {
		if m.Node != nil {
			c.Stop(i)
		}
	}
}

// recoveredByMistake returns a cluster whose members 1 and 2 serve beside member 0, which was recovered while they were away.
func recoveredByMistake(t *testing.T) *nodetest.Cluster {
	t.Helper()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Admin))
	stopAll(c)
	recovered(t, c, 0, time.Time{})
	c.Start(1)
	c.Start(2)
	c.WaitReady()
	nodetest.MustRegister(t, c.Members[1].Node, "anna")
	c.Start(0)
	c.WaitReady()
	return c
}

// waitOthers waits until each of the members reports so many other clusters.
func waitOthers(t *testing.T, c *nodetest.Cluster, want int, members ...int) {
	t.Helper()
	for _, i := range members {
		m := c.Members[i]
		nodetest.WaitFor(t, fmt.Sprintf("node %d to report %d other clusters", i, want), func() error {
			if err := m.Node.Err(); err != nil {
				t.Fatalf("node %d has ended: %v", i, err)
			}
			if got := nodetest.Metric(t, m.Node, "sluice_cluster_other_clusters{}"); got != float64(want) {
				return fmt.Errorf("the metric is %v", got)
			}
			s, err := nodetest.ClusterStatus(m)
			if err != nil {
				return err
			}
			first := len(s.Causes) > 0 && strings.HasPrefix(s.Causes[0], "two clusters serve") && slices.Contains(s.Problems, s.Causes[0])
			advised := strings.Contains(strings.Join(s.Advice, "\n"), "Two clusters serve")
			if first != (want > 0) || advised != (want > 0) {
				return fmt.Errorf("the status has the causes %q and the advice %q", s.Causes, s.Advice)
			}
			return nil
		})
	}
}

func TestRecover_ByMistake_NewNodeWaits_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := recoveredByMistake(t)
	added := c.Start(c.Add()) // its first address leads to the recovered node
	nodetest.WaitFor(t, "the new node to say what it waits for", func() error {
		if added.LeaderID() != "" {
			t.Fatalf("the new node follows %s, want it to join neither cluster", added.LeaderID())
		}
		if err := added.Health()[0].Err; err == nil || !strings.Contains(err.Error(), "one of two clusters to stop") {
			return fmt.Errorf("it says: %w", err)
		}
		return nil
	})
	c.Stop(0)
	c.WaitReady()
	nodetest.Knows(t, added, "anna")
}

func TestRecover_RefusedWhileThereIsALeader_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3)
	leader := c.Leader()
	c.Stop(leader)
	cfg := c.Members[leader].Config
	cfg.InitialMembers = nil
	wantRefusal(t, "while the other members elect a leader", cfg)
	c.Start(leader)
	c.WaitReady()
}

func TestRecover_RefusedOnACopyOfTheOnlyNode(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	c.Stop(0)
	copied := copyOf(t, c, 0)
	c.Start(0)
	c.WaitReady()
	wantRefusal(t, "while the original runs", c.Members[copied].Config)
}

// A second recovery is a real one if the first recovered cluster has lost its majority too. A survivor may still run.
func TestRecover_Twice_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 2, nodetest.WithConfig(nodetest.Admin))
	stopAll(c)
	recovered(t, c, 0, time.Time{})
	c.Start(0)
	c.WaitReady()
	wantRefusal(t, "while a recovered cluster runs", c.Members[1].Config)
	second, third := c.Add(), c.Add()
	c.Start(second)
	c.Start(third)
	c.WaitReady()
	nodetest.WaitRoles(t, c.Members[0], 3, 0)
	nodetest.MustRegister(t, c.Members[0].Node, "anna")
	stopAll(c)
	survivor := c.Start(second)
	if r := recovered(t, c, 0, time.Time{}); !strings.Contains(r.Becomes, "_r2_") {
		t.Errorf("the cluster is %s, want the id of a second recovery", r.Becomes)
	}
	c.Start(0)
	if err := nodetest.WaitEnded(t, survivor); !errors.Is(err, node.ErrSuperseded) {
		t.Errorf("the other survivor ends with %v, want ErrSuperseded", err)
	}
	c.Stop(second)
	c.WaitReady()
	nodetest.Knows(t, c.Members[0].Node, "anna")
}

func TestRecover_ByMistake_BothServe_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := recoveredByMistake(t)
	waitOthers(t, c, 1, 0, 1, 2)
	nodetest.WaitFor(t, "one line for the recovered member", func() error {
		s, err := nodetest.ClusterStatus(c.Members[1])
		if err == nil && len(s.Causes) != 1 {
			return fmt.Errorf("the causes are %q", s.Causes)
		}
		return err
	})

	// While one of the two is down, the other has no leader. The one that starts finds none either.
	for _, i := range []int{1, 2} {
		other := c.Members[3-i].Node
		c.Stop(i)
		waitLeaderless(t, other)
		c.Start(i)
		c.WaitReady()
		nodetest.MustRegister(t, other, fmt.Sprint("after", i))
	}

	// The runbook's cure.
	wrong := c.Members[0]
	c.Stop(0)
	waitOthers(t, c, 0, 1, 2)
	if err := os.Rename(wrong.Dir, wrong.Dir+".old"); err != nil {
		t.Fatal(err)
	}
	var removed adminapi.RemovedNode
	if err := nodetest.AdminPost(c.Members[1], "/v1/cluster/remove", adminapi.RemoveNode{Node: "node1"}, &removed); err != nil {
		t.Fatal(err)
	}
	wrong.Config.InitialMembers, wrong.Config.Join = nil, wrong.Config.InitialMembers
	c.Start(0)
	c.WaitReady()
	nodetest.Knows(t, wrong.Node, "anna")
}

func waitLeaderless(t *testing.T, n *node.Node) {
	t.Helper()
	nodetest.WaitFor(t, "the loss of the leader", func() error {
		if id := n.LeaderID(); id != "" {
			return fmt.Errorf("%s leads", id)
		}
		return nil
	})
}

// The copy has the id of a running node, and an address that the cluster does not know.
func TestRecover_ByMistake_OnACopy_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Admin))
	stopAll(c)
	copied := copyOf(t, c, 0)
	recovered(t, c, copied, time.Time{})
	for i := range 3 {
		c.Start(i)
	}
	c.WaitReady()
	c.Start(copied)
	c.WaitReady()
	waitOthers(t, c, 1, 0, 1, 2, copied)
	c.Stop(0)
	c.Start(0)
	c.WaitReady()
	for i := range 3 {
		c.Stop(i)
	}
	waitOthers(t, c, 0, copied)
}

func TestRecover_SupersedesAfterAMinute_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := recoveredByMistake(t)
	began := time.Now()
	c.Stop(2)
	left := c.Members[1]
	waitLeaderless(t, left.Node)
	nodetest.WaitFor(t, "advice that names the reachable leader instead of a recovery", func() error {
		s, err := nodetest.ClusterStatus(left)
		advice := strings.Join(s.Advice, "\n")
		if err != nil || strings.Contains(advice, "cluster recover") || !strings.Contains(advice, c.Members[0].Config.Peer.Listen+" has a leader") {
			return fmt.Errorf("the advice is %q, %v", advice, err)
		}
		return nil
	})
	if err := nodetest.WaitEnded(t, left.Node); !errors.Is(err, node.ErrSuperseded) {
		t.Errorf("the node ends with %v, want ErrSuperseded", err)
	}
	if waited := time.Since(began); waited < time.Minute {
		t.Errorf("the node gave way after %s, want a minute", waited)
	}

	// As the message says, the node has kept its data.
	stopAll(c)
	c.Start(1)
	c.Start(2)
	c.WaitReady()
	nodetest.Knows(t, left.Node, "anna")
}
