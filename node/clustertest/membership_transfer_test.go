package clustertest_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
)

// A transfer of leadership to a node that is down, or stops working in the middle, is refused and takes nothing from the cluster. Before the node works
// again a second try does nothing at all; afterwards one succeeds.
func TestTransferLeadership_SilentSuccessor_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	d := make(nodetest.Disks, 3)
	c := nodetest.Start(t, 3, nodetest.WithOptions(d.Options), nodetest.WithConfig(nodetest.Admin))
	first := c.Leader()
	followers := c.Followers()
	target, asked := followers[0], c.Members[followers[1]]
	name := c.Members[target].Config.Name
	transfer := func() (took time.Duration, err error) {
		began := time.Now()
		err = nodetest.AdminPost(asked, "/v1/cluster/transfer-leader", adminapi.TransferLeader{Node: name}, new(adminapi.TransferredLeader))
		return time.Since(began), err
	}
	users := 0
	writes := func() {
		t.Helper()
		users++
		began := time.Now()
		nodetest.MustRegister(t, asked.Node, fmt.Sprintf("user%d", users))
		if took := time.Since(began); took > time.Second+nodetest.Stall {
			t.Errorf("a write after the refusal took %s", took)
		}
	}

	unblock := d.Freeze(target)
	t.Cleanup(unblock)
	writes()
	if took, err := transfer(); !nodetest.Refused(err, "conflict", name+" did not take the leadership over") || took > nodetest.Failover {
		t.Errorf("to a node whose disk stands still: %v after %s", err, took)
	}
	writes()
	for range 3 {
		if took, err := transfer(); !nodetest.Refused(err, "conflict", name+" did not take the leadership over a moment ago") || took > nodetest.Stall {
			t.Errorf("the same again: %v after %s", err, took)
		}
	}
	writes()
	unblock()
	nodetest.WaitFor(t, "the leadership to be taken over", func() error {
		_, err := transfer()
		return err
	})
	if got := c.Leader(); got != target {
		t.Errorf("node %d leads, want %d", got, target)
	}
	writes()

	name = c.Members[first].Config.Name
	c.Stop(first)
	if took, err := transfer(); !nodetest.Refused(err, "conflict", name+" does not answer") || took > time.Second+nodetest.Stall {
		t.Errorf("to a node that is down: %v after %s", err, took)
	}
	writes()
}

// A draining leader does not wait for a voter that stands still.
func TestTransferLeadership_DrainPassesOverWhoStandsStill_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	d := make(nodetest.Disks, 3)
	c := nodetest.Start(t, 3, nodetest.WithOptions(d.Options), nodetest.WithConfig(nodetest.ShortAppends))
	first, followers := c.Leader(), c.Followers()
	t.Cleanup(d.Block(followers[0]))
	nodetest.WaitFor(t, "a disk that stands still to be noticed", func() error {
		if nodetest.StorageCheck(c.Members[followers[0]].Node).Err == nil {
			return errors.New("nothing is wrong")
		}
		return nil
	})
	if err := c.Members[first].Node.Drain(nodetest.Context(t)); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(c.Log(), "leadership not handed over") {
		t.Error("the leadership was not handed over")
	}
	if got := nodetest.WaitOtherLeader(t, c, first); got != followers[1] {
		t.Errorf("node %d leads, want %d", got, followers[1])
	}
}
