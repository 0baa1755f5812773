package clustertest_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/cluster/consensus"
	"sluice/node/nodetest"
	"sluice/raftfsm/logstore"
)

// registerAll proposes users on a node at the same time: user0, user1 and so on.
func registerAll(t *testing.T, n *node.Node, count int) {
	t.Helper()
	var wg sync.WaitGroup
	for i := range count {
		wg.Go(func() {
			result, err := n.Cluster().Propose(t.Context(), nodetest.RequestID(), nodetest.Register(fmt.Sprintf("user%d", i)))
			if err != nil || result.Refused != "" {
				t.Errorf("register user%d: %+v, %v", i, result, err)
			}
		})
	}
	wg.Wait()
}

// A follower whose own log goes on where the cluster's was another gets a snapshot in its place. It ends then, and follows after its next
// start: Raft would refuse all that comes after the snapshot.
func TestFollow_AfterLogOfItsOwn_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	var logs [3]consensus.LogStore
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.FrequentSnapshots), nodetest.WithOptions(func(i int) []node.Option {
		return []node.Option{node.WithLogStore(func(log consensus.LogStore) consensus.LogStore { logs[i] = log; return log })}
	}))
	late := c.Followers()[0]
	c.Stop(late)
	appendUncommitted(t, c.Members[late], 20_000)
	// The others lead in a later term, and drop the entries from before.
	c.Stop(c.Leader())
	for i, m := range c.Members {
		if m.Node == nil && i != late {
			c.Start(i)
		}
	}
	leader := c.Members[c.Leader()].Node
	registerAll(t, leader, 100)
	// A snapshot's file is not enough: Raft drops the entries afterwards, and would send them until then.
	recent := leader.AppliedIndex() - 50
	nodetest.WaitFor(t, "the others to drop their old entries", func() error {
		for i, log := range logs {
			if i == late {
				continue
			}
			if first, err := log.FirstIndex(); err != nil || first < recent {
				return errors.Join(fmt.Errorf("the log of node %d begins at %d, before %d", i, first, recent), err)
			}
		}
		return nil
	})

	if err := nodetest.WaitEnded(t, c.Start(late)); err == nil || !strings.Contains(err.Error(), "has to start again to follow") {
		t.Fatalf("the late node: %v", err)
	}
	c.Stop(late)
	c.Start(late)
	c.WaitReady()
	nodetest.WaitCaughtUp(t, c.Members[late].Node, leader)
	nodetest.Knows(t, c.Members[late].Node, "user99")
}

// A node without room for a snapshot is sent none of it, and gets it once there is room.
func TestFollow_NoSnapshotWithoutRoom_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	free := nodetest.NewSpaces(2)
	c := nodetest.New(t, 1, nodetest.WithConfig(nodetest.FrequentSnapshots), nodetest.WithOptions(free.Options))
	c.Start(0)
	c.WaitReady()
	registerAll(t, c.Members[0].Node, 100)
	nodetest.WaitSnapshot(t, c, 0)
	joining := c.Add()
	free[joining].Store(nodetest.GiB/4 + 1000) // just above the critical threshold
	c.Start(joining)
	nodetest.WaitFor(t, "the leader to hear of it", func() error {
		if !strings.Contains(c.Log(), "no room for a snapshot") {
			return errors.New("nothing in the log")
		}
		return nil
	})
	if strings.Contains(c.Log(), "failed to copy snapshot") || strings.Contains(c.Log(), "failed to create snapshot") {
		t.Error("it was sent all the same")
	}
	free[joining].Store(50 * nodetest.GiB)
	c.WaitReady()
	nodetest.Knows(t, c.Members[joining].Node, "user99")
}

func TestOpen_LogLost(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	nodetest.MustRegister(t, c.Members[0].Node, "anna")
	c.Stop(0)
	if err := os.RemoveAll(filepath.Join(c.Members[0].Dir, "raft")); err != nil {
		t.Fatal(err)
	}
	if err := nodetest.WaitEnded(t, c.Start(0)); !errors.Is(err, consensus.ErrLogLost) {
		t.Errorf("node without its log: %v, want ErrLogLost", err)
	}
}

func TestRecovery_FromSnapshot_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.FrequentSnapshots))
	const users = 100
	for i := range users {
		nodetest.MustRegister(t, c.Members[0].Node, fmt.Sprintf("user%d", i))
	}
	nodetest.WaitSnapshot(t, c, 0)

	// A node that joins cannot get the first entries any more: it is sent the snapshot.
	second := c.Add()
	c.Start(second)
	c.WaitReady()
	for i := range users {
		nodetest.Knows(t, c.Members[second].Node, fmt.Sprintf("user%d", i))
	}

	// A state that was thrown away, as after a crash of the machine, comes back from the snapshot and the log after it.
	nodetest.MustRegister(t, c.Members[0].Node, "after")
	c.Stop(0)
	if err := os.RemoveAll(filepath.Join(c.Members[0].Dir, "state")); err != nil {
		t.Fatal(err)
	}
	c.Start(0)
	c.WaitReady()
	for i := range users {
		nodetest.Knows(t, c.Members[0].Node, fmt.Sprintf("user%d", i))
	}
	nodetest.Knows(t, c.Members[0].Node, "after")
}

func TestOpen_StateAheadOfTheLog(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	older := filepath.Join(t.TempDir(), "log.db")
	log := filepath.Join(c.Members[0].Dir, "raft", "log.db")
	copyFile := func(from, to string) {
		t.Helper()
		text, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(to, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.Stop(0)
	copyFile(log, older)
	c.Start(0)
	c.WaitReady()
	nodetest.MustRegister(t, c.Members[0].Node, "anna")
	c.Stop(0)
	copyFile(older, log)
	if err := nodetest.WaitEnded(t, c.Start(0)); !errors.Is(err, consensus.ErrLogLost) {
		t.Errorf("node with an older log than its state: %v, want ErrLogLost", err)
	}
}

// Raft's own retries would reach this follower only 20 seconds after it stopped.
func TestFollow_SoonAfterAnOutage_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3)
	leader, late := c.Members[c.Leader()].Node, c.Followers()[0]
	c.Stop(late)
	nodetest.MustRegister(t, leader, "missed")
	<-time.After(11 * time.Second) // the outage
	n := c.Start(late)
	started := time.Now()
	nodetest.WaitCaughtUp(t, n, leader)
	if took := time.Since(started); took > 6*time.Second {
		t.Errorf("the follower caught up %v after its start, want at most 6s", took)
	}
}

// appendUncommitted extends the log of a stopped member, as if it had written these entries as a leader that was cut off.
func appendUncommitted(t *testing.T, m *nodetest.Member, count int) {
	t.Helper()
	log, err := logstore.Open(logstore.Config{Path: filepath.Join(m.Dir, "raft", "log.db"), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	last, err := log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	var end raft.Log
	if err := log.GetLog(last, &end); err != nil {
		t.Fatal(err)
	}
	own := make([]*raft.Log, count)
	for i := range own {
		own[i] = &raft.Log{Index: last + 1 + uint64(i), Term: end.Term, Type: raft.LogNoop}
	}
	if err := errors.Join(log.StoreLogs(own), log.Close()); err != nil {
		t.Fatal(err)
	}
}
