//go:build full

package clustertest_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/node"
	"sluice/node/nodetest"
)

// A machine that was cloned with its data directory ends, at another address, and the node that it is a copy of goes on. Once that one is
// down the copy is a node that has moved.
func TestTwin_OfRunningNode_Long(t *testing.T) {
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
	if want := "runs at " + c.Members[original].Node.PeerAddress() + " already: empty " + copied; !errors.Is(err, node.ErrTwin) || !strings.Contains(err.Error(), want) {
		t.Fatalf("a copy of a running node: %v", err)
	}
	c.Stop(twin)
	c.WaitReady()
	nodetest.MustRegister(t, c.Members[original].Node, "anna")

	c.Stop(original)
	c.Start(twin)
	c.WaitReady()
	nodetest.Knows(t, c.Members[twin].Node, "anna")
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
	if err := nodetest.WaitEnded(t, c.Start(1)); !errors.Is(err, node.ErrTwin) {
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
