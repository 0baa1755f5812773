package clustertest_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/datadir"
	"sluice/node/nodetest"
)

func waitEnded(t *testing.T, m *nodetest.Member) {
	t.Helper()
	select {
	case <-m.Node.Done():
	case <-time.After(nodetest.Timeout):
		t.Fatal("the node goes on")
	}
	if err := m.Node.Err(); err != nil {
		t.Errorf("the node ended with %v", err)
	}
}

// Four of ten are spent; then all three nodes are replaced, one after another. Six more pass, and the seventh does not.
func TestLeave_ReplaceAll_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Monthly))
	if got := nodetest.Spend(t, c, "203.0.113.1", 4, 0, 1, 2); got != 4 {
		t.Fatalf("%d admitted at first, want 4", got)
	}
	for old := range 3 {
		joined := c.Add()
		c.Start(joined)
		c.WaitReady()
		ids := []string{c.Members[old].Node.ID(), c.Members[joined].Node.ID()}
		var removed adminapi.RemovedNode
		// Asked elsewhere, at the node itself, and by name.
		ask, name := c.Members[joined], ids[0]
		switch old {
		case 1:
			ask = c.Members[old]
		case 2:
			name = c.Members[old].Config.Name
		}
		if err := nodetest.AdminPost(ask, "/v1/cluster/remove", adminapi.RemoveNode{Node: name}, &removed); err != nil {
			t.Fatal(err)
		}
		if removed.Node != ids[0] || removed.Heir == "" || removed.Heir == ids[0] {
			t.Errorf("removed: %+v", removed)
		}
		waitEnded(t, c.Members[old])
		c.Stop(old)
		if _, err := c.Open(old); !errors.Is(err, datadir.ErrLeft) {
			t.Errorf("a node that left starts again: %v", err)
		}
		nodetest.WaitFor(t, "a cluster without it", func() error {
			s, err := nodetest.ClusterStatus(c.Members[joined])
			if err != nil {
				return err
			}
			if len(s.Nodes) != 3 || len(s.Roster.Nodes) != 3 || slices.Contains(s.Roster.Nodes, ids[0]) || len(s.Leaves) != old+1 {
				return fmt.Errorf("%+v", s)
			}
			return nil
		})
		c.WaitReady()
	}
	if got := nodetest.Spend(t, c, "203.0.113.1", 12, 3, 4, 5); got != 6 {
		t.Errorf("%d more admitted, want 6", got)
	}
	if got := nodetest.Spend(t, c, "203.0.113.2", 15, 3, 4, 5); got != 10 {
		t.Errorf("%d admitted of what nobody touched, want 10", got)
	}
}

func TestRemove_Guards_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Monthly))
	leader, followers := c.Leader(), c.Followers()
	asked := c.Members[followers[0]]
	var removed adminapi.RemovedNode
	if err := nodetest.AdminPost(asked, "/v1/cluster/remove", adminapi.RemoveNode{Node: "nod_nobody"}, &removed); !nodetest.Refused(err, "not_found", "not the id or name of a member") {
		t.Errorf("nobody: %v", err)
	}
	if err := nodetest.AdminPost(asked, "/v1/cluster/remove", adminapi.RemoveNode{}, &removed); !nodetest.Refused(err, "invalid_input", "missing") {
		t.Errorf("no node: %v", err)
	}
	var moved adminapi.TransferredLeader
	to := c.Members[followers[1]].Node.ID()
	if err := nodetest.AdminPost(asked, "/v1/cluster/transfer-leader", adminapi.TransferLeader{Node: to}, &moved); err != nil || moved.Leader != to {
		t.Errorf("leadership to %s: %+v, %v", to, moved, err)
	}
	if err := nodetest.AdminPost(asked, "/v1/cluster/transfer-leader", adminapi.TransferLeader{}, &moved); err != nil || moved.Leader == to {
		t.Errorf("leadership to anybody: %+v, %v", moved, err)
	}
	// One is dead: of the other two each is needed.
	deadID := c.Members[leader].Node.ID()
	c.Stop(leader)
	c.Leader()
	if err := nodetest.AdminPost(asked, "/v1/cluster/remove", adminapi.RemoveNode{Node: to}, &removed); !nodetest.Refused(err, "conflict", "lose its majority") {
		t.Errorf("the second of two: %v", err)
	}
	if err := nodetest.AdminPost(asked, "/v1/cluster/remove", adminapi.RemoveNode{Node: asked.Node.ID()}, &removed); !nodetest.Refused(err, "conflict", "lose its majority") {
		t.Errorf("itself: %v", err)
	}
	if err := nodetest.AdminPost(asked, "/v1/cluster/remove", adminapi.RemoveNode{Node: deadID}, &removed); err != nil || removed.Heir != "" {
		t.Errorf("the dead one: %+v, %v", removed, err)
	}
	nodetest.WaitFor(t, "a cluster of two", func() error {
		s, err := nodetest.ClusterStatus(asked)
		if err == nil && (len(s.Nodes) != 2 || len(s.Roster.Nodes) != 2 || len(s.Problems) != len(s.Shortfalls)) {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	if err := nodetest.AdminPost(asked, "/v1/cluster/remove", adminapi.RemoveNode{Node: to}, &removed); err != nil || removed.Heir != asked.Node.ID() {
		t.Errorf("the second of two, both alive: %+v, %v", removed, err)
	}
	waitEnded(t, c.Members[followers[1]])
	if err := nodetest.AdminPost(asked, "/v1/cluster/remove", adminapi.RemoveNode{Node: asked.Node.ID(), Force: true}, &removed); !nodetest.Refused(err, "conflict", "last voter") {
		t.Errorf("the last: %v", err)
	}
	// The dead node's share, 3 or 4, stands idle until the window ends; that of the one that left does not.
	if got := nodetest.Spend(t, c, "203.0.113.1", 15, followers[0]); got != 6 && got != 7 {
		t.Errorf("the last admits %d, want 6 or 7", got)
	}
}

// A leaver that is stopped on its way goes on at its next start; the leader among them.
func TestLeave_GoesOnAfterARestart_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 4, nodetest.WithConfig(nodetest.Monthly))
	if got := nodetest.Spend(t, c, "203.0.113.1", 4, 0, 1, 2, 3); got != 4 {
		t.Fatalf("%d admitted at first, want 4", got)
	}
	for _, old := range []int{c.Leader(), -1} {
		if old < 0 {
			old = c.Followers()[0]
		}
		m := c.Members[old]
		before := markOf(t, m)
		asked := make(chan error, 1)
		admin := *m
		go func() {
			var removed adminapi.RemovedNode
			asked <- nodetest.AdminPost(&admin, "/v1/cluster/remove", adminapi.RemoveNode{Node: admin.Node.ID()}, &removed)
		}()
		nodetest.WaitFor(t, "the note that it leaves", func() error {
			if text := markOf(t, m); text == before {
				return fmt.Errorf("marks %q", text)
			}
			return nil
		})
		c.Stop(old)
		<-asked // done, or cut off
		if n, err := c.Open(old); err == nil {
			waitEnded(t, m)
			if n.Err() != nil {
				t.Error(n.Err())
			}
			c.Stop(old)
			if _, err = c.Open(old); !errors.Is(err, datadir.ErrLeft) {
				t.Errorf("it starts again: %v", err)
			}
		} else if !errors.Is(err, datadir.ErrLeft) {
			t.Fatal(err)
		}
		c.Leader()
		c.WaitReady()
	}
	left := []int{c.Leader(), c.Followers()[0]}
	if got := nodetest.Spend(t, c, "203.0.113.1", 12, left...); got != 6 {
		t.Errorf("%d more admitted by the two that are left, want 6", got)
	}
}

// markOf tells which kind of mark a node's limiter has written: the first eight bytes of each copy.
func markOf(t *testing.T, m *nodetest.Member) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(m.Dir, "limiter", "limits.mark"))
	if err != nil {
		t.Fatal(err)
	}
	text := string(data[:8])
	if len(data) > 4096+8 {
		text += string(data[4096 : 4096+8])
	}
	return text
}

// A node that stalls for a moment is not taken for dead. It counts for the majority, and it hands its shares over when it is removed.
func TestRemove_NodeThatStalls_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const stall = 1500 * time.Millisecond
	clocks, option := nodetest.Clocks(3)
	c := nodetest.Start(t, 3, option, nodetest.WithConfig(nodetest.Admin))
	leader, followers := c.Members[c.Leader()], c.Followers()
	for _, i := range followers {
		clocks[i].Stall(stall)
	}
	if err := nodetest.AdminPost(leader, "/v1/cluster/rotate-signing-key", struct{}{}, new(struct{})); err != nil {
		t.Errorf("a change while both followers stall: %v", err)
	}

	id := c.Members[followers[0]].Node.ID()
	clocks[followers[0]].Stall(stall)
	var removed adminapi.RemovedNode
	if err := nodetest.AdminPost(leader, "/v1/cluster/remove", adminapi.RemoveNode{Node: id}, &removed); err != nil || removed.Heir == "" {
		t.Errorf("removing a node that stalls: got %+v, %v; want an heir", removed, err)
	}
}
