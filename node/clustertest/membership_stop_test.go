package clustertest_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// startLevelled starts a cluster with admin listeners, and waits until it has the newest level.
func startLevelled(t *testing.T, n int, change func(*config.Config)) *nodetest.Cluster {
	t.Helper()
	c := nodetest.Start(t, n, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Monthly(i, cfg)
		cfg.Limits.Lease = tomlfile.Duration(nodetest.ShortLease)
		cfg.HTTP.DrainDelay = tomlfile.Duration(200 * time.Millisecond)
		change(cfg)
	}))
	nodetest.WaitFor(t, "the newest level", func() error {
		if s, err := nodetest.ClusterStatus(c.Members[c.Leader()]); err != nil || s.Level < state.Level {
			return fmt.Errorf("level %d, %v", s.Level, err)
		}
		return nil
	})
	return c
}

// stopTogether stops members in order, all at the same moment.
func stopTogether(t *testing.T, c *nodetest.Cluster, members ...int) {
	t.Helper()
	var wg sync.WaitGroup
	for _, i := range members {
		n := c.Members[i].Node
		wg.Go(func() {
			if err := errors.Join(n.Drain(t.Context()), n.Close()); err != nil {
				t.Errorf("stop of member %d: %v", i, err)
			}
		})
	}
	wg.Wait()
	for _, i := range members {
		c.Stop(i)
	}
}

func startAll(c *nodetest.Cluster, members ...int) {
	for _, i := range members {
		c.Start(i)
	}
	c.WaitReady()
}

func demote(t *testing.T, asked *nodetest.Member, name string) {
	t.Helper()
	if err := nodetest.AdminPost(asked, "/v1/cluster/demote", adminapi.ChangeVote{Node: name}, new(adminapi.ChangedVote)); err != nil {
		t.Fatal(err)
	}
}

func TestVotes_FollowHealthyNodes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startLevelled(t, 3, func(*config.Config) {})
	startAll(c, c.Add(), c.Add(), c.Add())
	asked := c.Members[3]
	stopTogether(t, c, 0, 1, 2)
	nodetest.WaitRoles(t, asked, 3, 3)
	nodetest.MustRegister(t, asked.Node, "anna")

	demote(t, asked, "node1") // while it is down
	startAll(c, 0, 1, 2)
	nodetest.WaitRoles(t, asked, 5, 1)
	c.Stop(1)
	c.Stop(2)
	nodetest.WaitRoles(t, asked, 3, 3)
	stopTogether(t, c, 4)
	if s := nodetest.WaitRoles(t, asked, 3, 3); roleOf(s, c.Members[0].Node.ID()) != "nonvoter" {
		t.Errorf("the node that an operator has demoted votes: %+v", s)
	}
	nodetest.MustRegister(t, asked.Node, "bert")
}

// A new node has no shares before its limiter runs. It need not be stable to replace a voter that stops.
func TestVotes_NewNodeOnDemand_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startLevelled(t, 3, func(cfg *config.Config) { cfg.Membership.StabilizationTime = tomlfile.Duration(time.Hour) })
	joining := c.Start(c.Add())
	nodetest.WaitFor(t, "a standby", func() error {
		s, err := nodetest.ClusterStatus(c.Members[0])
		if !slices.ContainsFunc(s.Nodes, func(n adminapi.NodeStatus) bool { return n.Standby }) {
			return fmt.Errorf("%+v, %v", s, err)
		}
		return nil
	})
	horizon := joining.Rosters().Horizon
	nodetest.WaitFor(t, "some rounds of the leader", func() error {
		if joining.Rosters().Horizon < horizon+2000 {
			return errors.New("not yet")
		}
		return nil
	})
	if rosters := joining.Rosters().Rosters; len(rosters) != 1 {
		t.Errorf("the rosters are %v before the new node can spend", rosters)
	}
	stopTogether(t, c, c.Leader())
	c.WaitReady()
	if s := nodetest.WaitRoles(t, c.Members[3], 3, 1); roleOf(s, joining.ID()) == "nonvoter" {
		t.Errorf("the new node does not vote: %+v", s)
	}
}

func TestStop_WholeCluster_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, leave := range []bool{false, true} {
		t.Run(fmt.Sprintf("leave_on_stop=%t", leave), func(t *testing.T) {
			t.Parallel()
			c := startLevelled(t, 5, func(cfg *config.Config) { cfg.LeaveOnStop = leave })
			all := []int{0, 1, 2, 3, 4}
			spent := nodetest.Spend(t, c, "203.0.113.9", 4, all...)
			nodetest.MustRegister(t, c.Members[0].Node, "anna")
			began := time.Now()
			stopTogether(t, c, all...)
			if took := time.Since(began); took > 12*time.Second+nodetest.Stall || strings.Contains(c.Log(), "vote changed") {
				t.Errorf("the stop took %v; want a short one that changes no vote", took)
			}
			t.Logf("all stopped within %v", time.Since(began))
			startAll(c, all...)
			last := c.Members[3].Node.ID() // returns last
			for _, i := range all {        // with leave_on_stop, the first two leave
				stopTogether(t, c, i)
			}
			if left := strings.Count(c.Log(), "left the cluster"); left != map[bool]int{true: 2}[leave] {
				t.Errorf("%d nodes have left", left)
			}
			// The first three nodes have only one of the last three votes. They wait until another voter is back.
			for _, i := range all[:3] {
				c.Start(i)
			}
			asked, missing := c.Members[:3], regexp.MustCompile(`\((node4, node5|node5, node4)\) until 2 of 3 do`)
			if leave { // the first two are no members
				asked = asked[2:]
			}
			for _, m := range asked {
				nodetest.WaitFor(t, m.Config.Name+" to name the missing voters", func() error {
					s, err := nodetest.ClusterStatus(m)
					if err != nil || !slices.ContainsFunc(s.Advice, missing.MatchString) {
						return fmt.Errorf("the advice is %q, want %q; error: %s", s.Advice, missing, fmt.Sprint(err))
					}
					return nil
				})
			}
			startAll(c, 4)
			// Only a node that returns after its demotion is sure to vote once it is ready: see Membership.AwaitsVote.
			nodetest.WaitFor(t, "the silent voter's demotion", func() error {
				s, err := nodetest.ClusterStatus(c.Members[4])
				if err != nil || roleOf(s, last) != "nonvoter" {
					return fmt.Errorf("its role is %q; error: %s", roleOf(s, last), fmt.Sprint(err))
				}
				return nil
			})
			startAll(c, 3)
			nodetest.WaitFor(t, "the shares to return from the stand-in's records", func() error {
				if lost, back := strings.Count(c.Log(), "long_windows_lost=true"), strings.Count(c.Log(), "recovered from a stand-in's records"); back < lost {
					return fmt.Errorf("%d of %d have returned", back, lost)
				}
				return nil
			})
			if s, err := nodetest.ClusterStatus(c.Members[c.Leader()]); err != nil || s.Voters != 5 {
				t.Errorf("once all nodes are ready, %d vote, want 5; error: %v", s.Voters, err)
			}
			for _, m := range c.Members {
				nodetest.Knows(t, m.Node, "anna")
			}
			if spent += nodetest.Spend(t, c, "203.0.113.9", 10, all...); spent != 10 {
				t.Errorf("%d of 10 passed", spent)
			}
		})
	}
}

// A node that joins again keeps what an operator has decided about it.
func TestLeaveOnStop_OperatorPrevails_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startLevelled(t, 4, func(cfg *config.Config) { cfg.LeaveOnStop = true })
	asked := c.Members[1]
	demote(t, asked, "node1")
	stopTogether(t, c, 0)
	nodetest.WaitRoles(t, asked, 3, 0)
	startAll(c, 0)
	nodetest.WaitRoles(t, asked, 3, 1)
	if err := nodetest.AdminPost(asked, "/v1/cluster/remove", adminapi.RemoveNode{Node: "node1"}, new(adminapi.RemovedNode)); err != nil {
		t.Fatal(err)
	}
	if err := nodetest.WaitEnded(t, c.Members[0].Node); err != nil {
		t.Fatal(err)
	}
	c.Stop(0)
	if _, err := c.Open(0); !errors.Is(err, datadir.ErrLeft) {
		t.Errorf("the start of a removed node: %v, want ErrLeft", err)
	}
}

func TestLeaveOnStop_WhileJoining_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startLevelled(t, 1, func(cfg *config.Config) {
		cfg.LeaveOnStop = true
		cfg.Membership.StabilizationTime = tomlfile.Duration(time.Hour)
	})
	c.Start(c.Add())
	nodetest.WaitRoles(t, c.Members[1], 1, 1)
	stopTogether(t, c, 1)
	nodetest.WaitRoles(t, c.Members[0], 1, 0)
}

// A member may be restarting at another address while a new node gets its old one.
func TestJoin_AtAddressOfRestartingMember_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startLevelled(t, 3, func(*config.Config) {})
	moved := c.Followers()[0]
	stopTogether(t, c, moved)
	joined := c.Add()
	c.Absent(joined)
	old, fresh := &c.Members[moved].Config.Peer, &c.Members[joined].Config.Peer
	old.Listen, fresh.Listen = fresh.Listen, old.Listen
	startAll(c, joined)
	nodetest.WaitRoles(t, c.Members[joined], 3, 1)
	startAll(c, moved)
	nodetest.WaitRoles(t, c.Members[joined], 4, 0)
}

// The node ends after its removal, but before it has recorded that.
func TestLeaveOnStop_Interrupted_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startLevelled(t, 4, func(cfg *config.Config) { cfg.LeaveOnStop = true })
	stopTogether(t, c, 0)
	if err := os.Remove(filepath.Join(c.Members[0].Dir, "left.json")); err != nil {
		t.Fatal(err)
	}
	if err := nodetest.WaitEnded(t, c.Start(0)); !errors.Is(err, node.ErrRejoin) {
		t.Fatalf("the node ends with %v, want ErrRejoin", err)
	}
	c.Stop(0)
	startAll(c, 0)
	nodetest.WaitRoles(t, c.Members[1], 4, 0)
}
