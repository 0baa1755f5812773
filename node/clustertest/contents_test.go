package clustertest_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"sluice/authapi/replica"
	"sluice/limiter/base/longtest"
	"sluice/limiter/quota"
	"sluice/node"
	"sluice/node/backup/recovery"
	"sluice/node/cluster/consensus"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// forgedID marks the barrier in whose place forgingLog stores another command.
var forgedID = [16]byte([]byte("only on one node"))

// forgingLog gives a follower another entry than the leader has, with the same index and term.
type forgingLog struct {
	consensus.LogStore
	command *atomic.Pointer[state.Command] // is used once
}

func (forgingLog) IsMonotonic() bool { return true }

func (l forgingLog) StoreLogs(logs []*raft.Log) error {
	logs = slices.Clone(logs)
	for i, entry := range logs {
		e, err := state.Decode(entry.Data)
		if err != nil || e.RequestID != forgedID {
			continue
		}
		command := l.command.Swap(nil)
		if command == nil {
			continue
		}
		// Without a request id, the command's own records are the only difference.
		e.RequestID, e.Command = [16]byte{}, *command
		forged := *entry
		if forged.Data, err = state.Encode(e); err != nil {
			return err
		}
		logs[i] = &forged
	}
	return l.LogStore.StoreLogs(logs)
}

// startForged starts three nodes with a user and her key, and then lets only the first node apply a command.
func startForged(t *testing.T, command func(org, keyID string) state.Command, opts ...nodetest.Option) *nodetest.Cluster {
	t.Helper()
	forged := new(atomic.Pointer[state.Command])
	forging := nodetest.WithOptions(func(i int) []node.Option {
		if i != 0 {
			return nil
		}
		return []node.Option{node.WithLogStore(func(inner consensus.LogStore) consensus.LogStore { return forgingLog{inner, forged} })}
	})
	c := nodetest.Start(t, 3, append([]nodetest.Option{nodetest.WithConfig(nodetest.Generous), forging}, opts...)...)
	ada := nodetest.SignUp(t, c.Members[1], "ada")
	var key struct{ ID string }
	nodetest.Exchange(t, "POST", nodetest.PublicURL(c.Members[1])+"/api/v1/api-keys", ada.Token,
		map[string]string{"name": "shop", "organization_id": ada.Org}, &key, http.StatusCreated)
	forged.Store(new(command(ada.Org, key.ID)))
	makeLeader(t, c, 1)
	if _, err := c.Members[1].Node.Cluster().Propose(nodetest.Context(t), forgedID, state.Barrier{}); err != nil {
		t.Fatal(err)
	}
	nodetest.WaitCaughtUp(t, c.Members[0].Node, c.Members[1].Node)
	return c
}

func makeLeader(t *testing.T, c *nodetest.Cluster, i int) {
	t.Helper()
	nodetest.WaitFor(t, "the hand-over", func() error {
		return nodetest.AdminPost(c.Members[1], "/v1/cluster/transfer-leader", map[string]string{"node": c.Members[i].Node.ID()}, new(any))
	})
}

// checkpoint saves a test the wait for the nodes' own timers.
func checkpoint(t *testing.T, n *node.Node) {
	t.Helper()
	if _, err := n.Cluster().Propose(nodetest.Context(t), raftfsm.CheckpointID(), state.Barrier{}); err != nil {
		t.Fatal(err)
	}
}

func contentsCheck(n *node.Node) replica.HealthCheck {
	checks := n.Health()
	return checks[slices.IndexFunc(checks, func(c replica.HealthCheck) bool { return c.Name == "contents" })]
}

func waitDiverged(t *testing.T, n *node.Node) {
	t.Helper()
	nodetest.WaitFor(t, "the node to find that it differs", func() error {
		if check := contentsCheck(n); check.Err == nil {
			return fmt.Errorf("its check is %+v", check)
		}
		return nil
	})
}

// waitAgreed waits until each of these members has found that it agrees with a majority, at an entry after the call.
func waitAgreed(t *testing.T, c *nodetest.Cluster, members ...int) {
	t.Helper()
	after := c.Members[members[0]].Node.AppliedIndex()
	checkpoint(t, c.Members[members[0]].Node)
	nodetest.WaitFor(t, "equal contents", func() error {
		for _, i := range members {
			var index uint64
			check := contentsCheck(c.Members[i].Node)
			_, err := fmt.Sscanf(check.Detail, "compared at entry %d", &index)
			if err != nil || index <= after || check.Err != nil || check.Degraded != "" {
				return fmt.Errorf("node %d has %+v, want agreement after entry %d", i, check, after)
			}
		}
		return nil
	})
}

func forgedBlock(string, string) state.Command {
	return state.SetBlock{Block: state.Block{Network: "192.0.2.0/24", CreatedAt: 1}}
}

func TestContents_LeaderThatDiffersIsNamedAndStops(t *testing.T) {
	t.Parallel()
	for name, command := range map[string]func(org, keyID string) state.Command{
		"block": forgedBlock,
		"key": func(_, keyID string) state.Command {
			return state.RevokeKey{KeyID: keyID, Actor: state.Actor{Operator: true}, At: time.Now().UnixMilli()}
		},
		"grant": func(org, _ string) state.Command {
			change := quota.BalanceChange{
				Name: quota.BalanceName{Organization: org, Policy: "credits", By: quota.ByOrganization}, Create: true,
				Grant: &quota.NewGrant{Reference: "a", Amount: 5},
			}
			return state.ChangeBalance{Actor: state.Actor{Operator: true}, Change: quota.Encode(change)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startForged(t, command)
			odd := c.Members[0]
			makeLeader(t, c, 0)
			checkpoint(t, odd.Node)
			waitDiverged(t, odd.Node)
			nodetest.WaitOtherLeader(t, c, 0)
			waitAgreed(t, c, 1, 2)

			for i, m := range c.Members {
				wantStatus, wantMetric := http.StatusOK, 0.0
				if m == odd {
					wantStatus, wantMetric = http.StatusServiceUnavailable, 1
				}
				for _, path := range []string{"/api/v1/health", "/readyz?noleader"} {
					if status, _, _ := nodetest.Send(t, "GET", nodetest.PublicURL(m)+path, "", nil); status != wantStatus {
						t.Errorf("node %d answers %s with %d, want %d", i, path, status, wantStatus)
					}
				}
				if got := nodetest.Metric(t, m.Node, "sluice_contents_differ{}"); got != wantMetric {
					t.Errorf("node %d: sluice_contents_differ is %v, want %v", i, got, wantMetric)
				}
			}
			status, err := nodetest.ClusterStatus(c.Members[2])
			if err != nil {
				t.Fatal(err)
			}
			for _, n := range status.Nodes {
				named := slices.ContainsFunc(n.Problems, func(p string) bool { return strings.HasPrefix(p, "contents: ") })
				if named != (n.ID == odd.Node.ID()) {
					t.Errorf("%s has the problems %q, want contents only for node1", n.Name, n.Problems)
				}
			}
		})
	}
}

// A node that differs votes, but passes its state on to no node and no backup, also after a restart. The runbook's cure ends that.
func TestContents_NodeThatDiffersOnlyVotes(t *testing.T) {
	t.Parallel()
	c := startForged(t, forgedBlock)
	odd := c.Members[0]
	backup := nodetest.TakeBackup(t, c.Members[1], "")
	checkpoint(t, odd.Node)
	waitDiverged(t, odd.Node)

	if status, _, body := nodetest.Send(t, "GET", nodetest.AdminURL(odd)+"/backup", "", nil); status != http.StatusConflict {
		t.Errorf("a backup is answered with %d and %d bytes, want 409", status, len(body))
	}
	if _, problem := nodetest.SendBackup(t, odd, "", backup, http.StatusConflict); !strings.Contains(problem.Detail, "contents differ") {
		t.Errorf("a restore is refused with %q, want it to say that the contents differ", problem.Detail)
	}
	err := nodetest.AdminPost(c.Members[1], "/v1/cluster/transfer-leader", map[string]string{"node": odd.Node.ID()}, new(any))
	if err == nil || !strings.Contains(err.Error(), "other contents") {
		t.Errorf("a hand-over to the node ends with %v, want a refusal for its contents", err)
	}

	// The node restarts, and then has the longest log of those that run. Only it can be elected.
	c.Stop(0)
	c.Start(0)
	if contentsCheck(odd.Node).Err == nil {
		t.Error("the node has forgotten at its restart that it differs")
	}
	makeLeader(t, c, 1)
	c.Stop(2)
	nodetest.MustRegister(t, c.Members[1].Node, "bob")
	c.Stop(1)
	c.Start(2)
	nodetest.WaitFor(t, "the healthy node to lead", func() error {
		if !c.Members[2].Node.Cluster().Leader() {
			return errors.New("it does not")
		}
		return nil
	})
	nodetest.MustRegister(t, c.Members[2].Node, "cy")
	nodetest.Knows(t, c.Members[2].Node, "bob")
	c.Start(1)
	nodetest.WaitServes(t, "after the restart", c.Members[1].Node)

	if err := nodetest.AdminPost(c.Members[1], "/v1/cluster/remove", map[string]string{"node": odd.Node.ID()}, new(any)); err != nil {
		t.Fatal(err)
	}
	nodetest.WaitEnded(t, odd.Node)
	c.Stop(0)
	if err := os.Rename(odd.Dir, odd.Dir+".aside"); err != nil {
		t.Fatal(err)
	}
	odd.Config.InitialMembers, odd.Config.Join = nil, odd.Config.InitialMembers
	c.Start(0)
	c.WaitReady()
	waitAgreed(t, c, 0, 1, 2)
}

// At its next start, a node that has left deletes its data, which may be the only copy of a write.
func TestContents_NodeThatDiffersDoesNotLeaveAtItsStop_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startForged(t, forgedBlock, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.LeaveOnStop, cfg.Membership.MinVoters = true, 1
	}))
	odd := c.Members[0]
	checkpoint(t, odd.Node)
	waitDiverged(t, odd.Node)
	id := odd.Node.ID()
	if err := odd.Node.Drain(nodetest.Context(t)); err != nil {
		t.Fatal(err)
	}
	c.Stop(0)
	if got := c.Start(0).ID(); got != id {
		t.Errorf("the node starts as %s, want it to be %s still", got, id)
	}

	c.Stop(1)
	c.Stop(2)
	c.Stop(0)
	if preview, err := recovery.Recover(t.Context(), odd.Config, recovery.Options{}); err != nil || !preview.Diverged {
		t.Errorf("the preview of a recovery has Diverged %t and the error %v, want true and none", preview.Diverged, err)
	}
}

// A restore, a node that gets a snapshot, and writes during the comparison raise no alarm.
func TestContents_NoFalseAlarm_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		nodetest.FrequentSnapshots(i, cfg)
	}))
	first := c.Members[0]
	nodetest.MustRegister(t, first.Node, "ada")
	backup := nodetest.TakeBackup(t, first, "")
	waitAgreed(t, c, 0, 1, 2)

	c.Stop(2)
	for i := range 60 {
		nodetest.MustRegister(t, first.Node, fmt.Sprint("user", i))
		if i%10 == 0 {
			checkpoint(t, first.Node)
		}
	}
	waitAgreed(t, c, 0, 1)
	status, err := nodetest.ClusterStatus(first)
	if err != nil {
		t.Fatal(err)
	}
	nodetest.SendBackup(t, first, "?replace="+status.ClusterID, backup, http.StatusOK)
	checkpoint(t, first.Node)
	c.Start(2)
	for i := range 20 {
		nodetest.MustRegister(t, first.Node, fmt.Sprint("later", i))
		checkpoint(t, first.Node)
	}
	nodetest.WaitCaughtUp(t, c.Members[2].Node, first.Node)
	waitAgreed(t, c, 0, 1, 2)
	if strings.Contains(c.Log(), "seem to differ") {
		t.Error("a node has found a difference")
	}
}
