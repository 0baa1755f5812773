package nodetest

import (
	"fmt"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"sluice/node"
)

// WaitServes waits until a node is ready, and then checks that it decides requests at once.
func WaitServes(t *testing.T, what string, n *node.Node) {
	t.Helper()
	WaitFor(t, what+": the node to be ready", func() error {
		for _, check := range n.Health() {
			if check.Err != nil {
				return fmt.Errorf("%s: %w", check.Name, check.Err)
			}
		}
		return nil
	})
	for range 5 {
		if status, _, body := Send(t, http.MethodGet, "http://"+n.HTTPAddr().String()+"/api/v1/health", "", nil); status != http.StatusOK {
			t.Fatalf("%s: the node is ready and answers %d %s", what, status, body)
		}
	}
}

// MustRegister proposes Register(name) on a node, and ends the test unless it is done.
func MustRegister(t *testing.T, n *node.Node, name string) {
	t.Helper()
	result, err := n.Cluster().Propose(Context(t), RequestID(), Register(name))
	if err != nil || result.Refused != "" {
		t.Fatalf("register %s on %s: %+v, %v", name, n.ID(), result, err)
	}
}

// Knows checks that a node's state has the user now.
func Knows(t *testing.T, n *node.Node, name string) {
	t.Helper()
	if u, err := n.State().UserByName(name); err != nil || u == nil {
		t.Errorf("%s does not know %s: %v", n.ID(), name, err)
	}
}

// WaitEnded waits until a node ends by itself, and returns the reason.
func WaitEnded(t *testing.T, n *node.Node) error {
	t.Helper()
	select {
	case <-n.Done():
		return n.Err()
	case <-time.After(Timeout):
		t.Fatalf("node did not end")
		return nil
	}
}

// WaitSnapshot waits until a member has a snapshot with all entries that it has applied so far.
func WaitSnapshot(t *testing.T, c *Cluster, i int) {
	t.Helper()
	at := c.Members[i].Node.AppliedIndex()
	WaitFor(t, "a snapshot", func() error {
		names, err := filepath.Glob(filepath.Join(c.Members[i].Dir, "raft", "snapshots", "*-*-*"))
		if err != nil {
			return err
		}
		for _, name := range names {
			var term, index, stamp uint64
			if _, err := fmt.Sscanf(filepath.Base(name), "%d-%d-%d", &term, &index, &stamp); err == nil && filepath.Ext(name) == "" && index >= at {
				return nil
			}
		}
		return fmt.Errorf("entry %d is in none of %v", at, names)
	})
}

// WaitOtherLeader waits until all members except than agree on a leader among them, and returns its number.
func WaitOtherLeader(t *testing.T, c *Cluster, than int) (leader int) {
	t.Helper()
	WaitFor(t, "another leader", func() error {
		named := make(map[string]int)
		for i, m := range c.Members {
			if i != than {
				named[m.Node.LeaderID()]++
			}
		}
		for i, m := range c.Members {
			if i != than && named[m.Node.ID()] == len(c.Members)-1 {
				leader = i
				return nil
			}
		}
		return fmt.Errorf("leaders: %v", named)
	})
	return leader
}

// WaitCaughtUp waits until n has applied what the other node has applied so far.
func WaitCaughtUp(t *testing.T, n, with *node.Node) {
	t.Helper()
	want := with.AppliedIndex()
	WaitFor(t, "a node to catch up", func() error {
		if at := n.AppliedIndex(); at < want {
			return fmt.Errorf("applied up to %d of %d", at, want)
		}
		return nil
	})
}
