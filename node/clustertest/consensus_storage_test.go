package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/cluster/consensus"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// A leader whose disk is nearly full transfers leadership to a node with space and goes on serving; where there is none it takes only what must not
// wait; and all is as before once there is space.
func TestStorage_LowDisk(t *testing.T) {
	t.Parallel()
	free := nodetest.NewSpaces(3)
	c := nodetest.Start(t, 3, nodetest.WithOptions(free.Options))
	first := c.Leader()
	low := c.Members[first].Node
	spared := c.Followers()[0]
	free[spared].Store(nodetest.GiB / 2) // the other follower is the only one with space
	nodetest.WaitFor(t, "the follower to notice", func() error {
		if got := nodetest.StorageCheck(c.Members[spared].Node); got.Err != nil || !strings.Contains(got.Degraded, "not ready for writes: 512 MiB free on the volume of raft") {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	free[first].Store(nodetest.GiB / 2)
	second := nodetest.WaitOtherLeader(t, c, first)
	if second == spared {
		t.Fatalf("node %d leads, which is as short of space as node %d", second, first)
	}
	nodetest.MustRegister(t, low, "through-the-low-one")
	nodetest.Knows(t, low, "through-the-low-one")
	if got := nodetest.StorageCheck(low); got.Err != nil || got.Degraded == "" {
		t.Fatalf("a node short of space: %+v, want it ready and degraded", got)
	}

	// Now nobody has more.
	free[second].Store(nodetest.GiB / 2)
	nodetest.WaitFor(t, "a refusal", func() error {
		began := time.Now()
		_, err := low.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), nodetest.Register("nowhere"))
		if !errors.Is(err, state.ErrUnavailable) {
			return fmt.Errorf("a new account where all disks are nearly full: %w", err)
		}
		if took := time.Since(began); took > time.Second+nodetest.Stall || !strings.Contains(err.Error(), "no node that could lead has disk space") {
			return fmt.Errorf("refused after %s: %w", took, err)
		}
		return nil
	})
	if _, err := low.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), state.EndSessions{UserID: "usr_through-the-low-one", At: time.Now().UnixMilli(), Reason: "logout"}); err != nil {
		t.Fatalf("an ended session where all disks are nearly full: %v", err)
	}
	for _, cmd := range []state.Command{
		state.RevokeKeyAlone{}, state.SetKeyLimit{}, state.DenyToken{}, state.SecureAccount{}, state.EndExchanged{}, state.UnlinkIdentity{},
	} {
		if result, err := low.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), cmd); err != nil || result.Index == 0 {
			t.Errorf("%T where all disks are nearly full: %+v, %v; want it in the log", cmd, result, err)
		}
	}
	for i := range c.Members {
		if got := nodetest.StorageCheck(c.Members[i].Node); got.Err != nil {
			t.Fatalf("node %d: %v", i, got.Err)
		}
		free[i].Store(nodetest.GiB + nodetest.GiB/16) // above the threshold, but not clearly so
	}
	nodetest.WaitFor(t, "the space to be seen", func() error {
		if got := nodetest.StorageCheck(low); !strings.Contains(got.Degraded, "1088 MiB") {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	for i := range c.Members {
		free[i].Store(2 * nodetest.GiB)
	}
	nodetest.WaitFor(t, "space", func() error {
		for i, m := range c.Members {
			if got := nodetest.StorageCheck(m.Node); got.Degraded != "" {
				return fmt.Errorf("node %d: %s", i, got.Degraded)
			}
		}
		return nil
	})
	nodetest.MustRegister(t, low, "with-space-again")
}

// A node without space takes no entry, leads nobody and says so; the others go on, and it catches up once there is space.
func TestStorage_CriticalDisk_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	free := nodetest.NewSpaces(3)
	c := nodetest.Start(t, 3, nodetest.WithOptions(free.Options))
	first := c.Leader()
	full := c.Members[first].Node
	nodetest.MustRegister(t, full, "before")
	free[first].Store(nodetest.GiB / 8)
	second := nodetest.WaitOtherLeader(t, c, first)
	nodetest.WaitFor(t, "the full node to say so", func() error {
		if got := nodetest.StorageCheck(full); got.Err == nil || !strings.Contains(got.Err.Error(), "takes no entries") {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	// What was in its log already may still be applied.
	stands := full.AppliedIndex()
	for i := range 5 {
		nodetest.MustRegister(t, c.Members[second].Node, fmt.Sprintf("while-full-%d", i))
	}
	if at, lead := full.AppliedIndex(), c.Members[second].Node.AppliedIndex(); at > stands || at >= lead {
		t.Fatalf("the full node has applied up to %d, %d when it stopped; the leader is at %d", at, stands, lead)
	}
	began := time.Now()
	if _, err := full.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), nodetest.Register("nowhere")); !errors.Is(err, state.ErrUnavailable) || time.Since(began) > nodetest.Stall {
		t.Fatalf("a write through the full node: %v after %s", err, time.Since(began))
	}
	free[first].Store(50 * nodetest.GiB)
	c.WaitReady()
	nodetest.WaitCaughtUp(t, full, c.Members[second].Node)
	for i := range 5 {
		nodetest.Knows(t, full, fmt.Sprintf("while-full-%d", i))
	}
	nodetest.MustRegister(t, full, "after")
	nodetest.WaitCaughtUp(t, c.Members[second].Node, full)
	nodetest.Knows(t, c.Members[second].Node, "after")
}

// A snapshot that would bring the volume below the critical threshold is not written; it is once there is space.
func TestStorage_NoSnapshotWithoutSpace_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	free := nodetest.NewSpaces(1)
	c := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.FrequentSnapshots), nodetest.WithOptions(free.Options))
	n := c.Members[0].Node
	const more = 20 // than a snapshot waits for
	for i := range more {
		nodetest.MustRegister(t, n, fmt.Sprintf("early%d", i))
	}
	nodetest.WaitSnapshot(t, c, 0)
	for i := range more {
		nodetest.MustRegister(t, n, fmt.Sprintf("late%d", i))
	}
	free[0].Store(nodetest.GiB / 4) // the critical threshold: nothing is refused yet but what takes more of it
	nodetest.WaitFor(t, "a snapshot to be refused", func() error {
		if !strings.Contains(c.Log(), "no room for a snapshot") {
			return errors.New("none was")
		}
		return nil
	})
	if got := nodetest.StorageCheck(n); got.Err != nil {
		t.Fatalf("at the critical threshold: %v", got.Err)
	}
	free[0].Store(50 * nodetest.GiB)
	nodetest.WaitSnapshot(t, c, 0)
}

func TestStorage_NoStartWithoutSpace(t *testing.T) {
	t.Parallel()
	free := nodetest.NewSpaces(1)
	free[0].Store(nodetest.GiB / 8)
	c := nodetest.New(t, 1, nodetest.WithOptions(free.Options))
	if n, err := c.Open(0); !errors.Is(err, consensus.ErrNoSpace) {
		t.Fatalf("a start on a full disk: %v, %v; want %v", n, err, consensus.ErrNoSpace)
	}
	free[0].Store(50 * nodetest.GiB)
	c.Start(0)
	c.WaitReady()
}

// A leader whose disk does not answer would stay in office: Raft's heartbeats go on. Another is elected all the same, writes go on, and
// the old one follows once its disk answers.
func TestWatchdog_BlockedAppend_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	d := make(nodetest.Disks, 3)
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.ShortAppends), nodetest.WithOptions(d.Options))
	first := c.Leader()
	stalled := c.Members[first].Node
	nodetest.MustRegister(t, stalled, "before")
	// What was waited for when it stopped.
	inFlight := make(chan error, 1)
	began := time.Now()
	unblock := d.Block(first)
	t.Cleanup(unblock) // before the nodes are closed
	ctx, cancel := context.WithTimeout(context.Background(), nodetest.Timeout)
	t.Cleanup(cancel)
	go func() {
		_, err := stalled.Cluster().Propose(ctx, nodetest.RequestID(), nodetest.Register("in-flight"))
		inFlight <- err
	}()
	second := nodetest.WaitOtherLeader(t, c, first)
	nodetest.MustRegister(t, c.Members[second].Node, "while-stalled")
	if took := time.Since(began); took > 2*nodetest.RaftTimeout+nodetest.Failover {
		t.Errorf("writes went on after %s", took)
	}
	select {
	case err := <-inFlight:
		if err == nil {
			t.Fatal("a write was acknowledged by a node that could not store it")
		}
	default:
	}
	if got := nodetest.StorageCheck(stalled); got.Err == nil || !strings.Contains(got.Err.Error(), "has not answered for") {
		t.Fatalf("a node with a stalled disk: %+v", got)
	}
	if got := stalled.LeaderID(); got == stalled.ID() {
		t.Fatal("the stalled node takes itself for the leader")
	}
	unblock()
	c.WaitReady()
	nodetest.WaitFor(t, "the stalled node to follow", func() error {
		if got, want := stalled.LeaderID(), c.Members[second].Node.LeaderID(); got != want || got == "" {
			return fmt.Errorf("it takes %q for the leader, the others %q", got, want)
		}
		return nil
	})
	nodetest.WaitCaughtUp(t, stalled, c.Members[second].Node)
	nodetest.Knows(t, stalled, "while-stalled")
	nodetest.MustRegister(t, stalled, "after")
	if err := <-inFlight; err == nil {
		nodetest.WaitCaughtUp(t, c.Members[second].Node, stalled)
		nodetest.Knows(t, c.Members[second].Node, "in-flight") // it was tried again, at the new leader
	}
}

// A leader whose log cannot be written steps down, acknowledges nothing and stays fenced; a closed store is one that fails.
func TestStorage_LogStoreFails(t *testing.T) {
	t.Parallel()
	for _, failure := range []error{syscall.EIO, syscall.ENOSPC, errors.New("database not open")} {
		t.Run(failure.Error(), func(t *testing.T) {
			t.Parallel()
			d := make(nodetest.Disks, 3)
			c := nodetest.Start(t, 3, nodetest.WithOptions(d.Options))
			first := c.Leader()
			broken := c.Members[first].Node
			d.Fail(first, failure)
			ctx, cancel := context.WithTimeout(context.Background(), time.Second+nodetest.Stall)
			_, err := broken.Cluster().Propose(ctx, nodetest.RequestID(), nodetest.Register("lost"))
			cancel()
			if err == nil {
				// Only where another leader took it: then the broken node could not have applied it in time.
				t.Fatal("a write was acknowledged through a node whose log cannot be written")
			}
			second := nodetest.WaitOtherLeader(t, c, first)
			nodetest.MustRegister(t, c.Members[second].Node, "elsewhere")
			if got := nodetest.StorageCheck(broken); got.Err == nil || !strings.Contains(got.Err.Error(), "the raft log cannot be written: "+failure.Error()) {
				t.Fatalf("a node whose log cannot be written: %+v", got)
			}
			d.Fail(first, nil) // a disk that works again is not believed
			c.Stop(first)
			c.Start(first)
			c.WaitReady()
			nodetest.WaitCaughtUp(t, c.Members[first].Node, c.Members[second].Node)
			nodetest.Knows(t, c.Members[first].Node, "elsewhere")
		})
	}
}
