package clustertest_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/cluster/clustertime"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/membership"
	"sluice/node/nodetest"
	"sluice/node/secret"
)

// A machine that was cloned with its data directory ends, at another address, and the node that it is a copy of goes on. Once that one is
// down, its current directory at the other address is a node that has moved.
func TestTwin_OfRunningNode_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3)
	original := c.Followers()[0]
	c.Stop(original)
	copied := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(copied, os.DirFS(c.Members[original].Dir)); err != nil {
		t.Fatal(err)
	}
	c.Start(original)
	c.WaitReady()
	twin := c.Add()
	m := c.Members[twin]
	m.Config.DataDir, m.Config.InitialMembers, m.Config.Join = copied, c.Members[original].Config.InitialMembers, nil
	err := nodetest.WaitEnded(t, c.Start(twin))
	if want := "runs at " + c.Members[original].Node.PeerAddress() + " already: move " + copied; !errors.Is(err, membership.ErrTwin) || !strings.Contains(err.Error(), want) {
		t.Fatalf("a copy of a running node: %v", err)
	}
	c.Stop(twin)
	c.WaitReady()
	nodetest.MustRegister(t, c.Members[original].Node, "anna")

	c.Stop(original)
	m.Config.DataDir = c.Members[original].Dir
	c.Start(twin)
	c.WaitReady()
	nodetest.Knows(t, c.Members[twin].Node, "anna")
}

// A node with an old copy of its directory has forgotten entries that it acknowledged, so it could elect a leader that lacks them.
// Any member can tell it so, even if the leader is down.
func TestOldCopy_DoesNotStart_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3)
	leader, restored, witness := c.Leader(), c.Followers()[0], c.Followers()[1]
	m := c.Members[restored]
	c.Stop(restored)
	copied := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(copied, os.DirFS(m.Dir)); err != nil {
		t.Fatal(err)
	}
	c.Start(restored)
	c.WaitReady()
	nodetest.MustRegister(t, m.Node, "anna")
	waitSeen(t, c.Members[witness], m)
	c.Stop(restored)
	c.Stop(leader)

	m.Config.DataDir = copied
	err := nodetest.WaitEnded(t, c.Start(restored))
	if !errors.Is(err, consensus.ErrLogLost) || !strings.Contains(err.Error(), "old copy") {
		t.Fatalf("a node with an old copy of its directory ends with %v, want ErrLogLost for an old copy", err)
	}
	c.Stop(restored)
	m.Config.DataDir = m.Dir
	nodetest.WaitServes(t, "the node with its current directory", c.Start(restored))
	nodetest.Knows(t, m.Node, "anna")
}

// waitSeen waits until gossip has told witness of all that m has applied so far.
func waitSeen(t *testing.T, witness, m *nodetest.Member) {
	t.Helper()
	material, err := secret.Read("secrets.cluster", m.Config.Secrets.Cluster, "")
	if err != nil {
		t.Fatal(err)
	}
	keys, err := secret.DeriveClusterKeys(material)
	if err != nil {
		t.Fatal(err)
	}
	network, err := peer.New(peer.Config{
		Self: secret.PeerIdentity{NodeID: m.Node.ID(), Cluster: m.Config.Cluster}, Keys: keys, Clocks: clustertime.NewPeers(time.Now),
		ClusterID: func() string { return "" }, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer network.Close()
	applied := m.Node.AppliedIndex()
	nodetest.WaitFor(t, "gossip to tell how far a node is", func() error {
		reply, err := network.Client().Hello(nodetest.Context(t), witness.Node.PeerAddress())
		if err == nil && reply.CallerApplied < applied {
			err = fmt.Errorf("it was seen at entry %d, want %d", reply.CallerApplied, applied)
		}
		return err
	})
}

// A node of which a copy was made before it had joined anything is told so, too.
func TestTwin_BeforeItIsAMember(t *testing.T) {
	t.Parallel()
	c := nodetest.New(t, 2)
	c.Absent(1)
	c.Start(0)
	identity, err := os.ReadFile(filepath.Join(c.Members[0].Dir, "identity.json"))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Mkdir(c.Members[1].Dir, 0o700), os.WriteFile(filepath.Join(c.Members[1].Dir, "identity.json"), identity, 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := nodetest.WaitEnded(t, c.Start(1)); !errors.Is(err, membership.ErrTwin) {
		t.Errorf("the copy: %v", err)
	}
}

// A name that was chosen for a node is no other's while that one runs: operators go by it.
func TestJoin_NameOfRunningMember(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	joining := c.Add()
	other := c.Followers()[0]
	c.Members[joining].Config.Name = c.Members[other].Config.Name
	if err := nodetest.WaitEnded(t, c.Start(joining)); err == nil || !strings.Contains(err.Error(), "give this node another name") {
		t.Fatalf("with the name of a member that runs: %v", err)
	}
	c.Stop(joining)
	c.Stop(other)
	c.Start(joining)
	c.WaitReady()
}
