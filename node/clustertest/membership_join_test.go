//go:build full

package clustertest_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"sluice/node"
	"sluice/node/nodetest"
)

func TestCluster_FormsInAnyOrder(t *testing.T) {
	t.Parallel()
	for _, late := range []int{0, 1, 2} {
		t.Run(fmt.Sprintf("node %d late", late), func(t *testing.T) {
			t.Parallel()
			c := nodetest.New(t, 3)
			c.Absent(late)
			for i := range c.Members {
				if i != late {
					c.Start(i)
				}
			}
			first := c.Members[(late+1)%3].Node
			nodetest.WaitFor(t, "the health check to say who is missing", func() error {
				check := first.Health()[0]
				if check.Err == nil || !strings.Contains(check.Err.Error(), c.Members[late].Config.Peer.Listen) {
					return fmt.Errorf("it says: %v", check.Err)
				}
				return nil
			})
			// Two of three are a majority, and must not go ahead all the same; nor after a restart in between.
			other := (late + 2) % 3
			id := c.Members[other].Node.ID()
			c.Stop(other)
			c.Start(other)
			if got := c.Members[other].Node.ID(); got != id {
				t.Errorf("id is %s after a restart, %s before", got, id)
			}
			if first.LeaderID() != "" {
				t.Fatal("a leader without all initial members")
			}
			c.Start(late)
			c.WaitReady()
			nodetest.MustRegister(t, c.Members[late].Node, "anna")
		})
	}
}

func TestJoin_NewNodeAndWipedMember(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	nodetest.MustRegister(t, c.Members[0].Node, "anna")
	fourth := c.Add()
	c.Start(fourth)
	c.WaitReady()
	n := c.Members[fourth].Node
	nodetest.Knows(t, n, "anna")
	nodetest.MustRegister(t, n, "bert")
	nodetest.WaitFor(t, "the new node in everybody's roster", func() error {
		for i, m := range c.Members {
			rosters := m.Node.Rosters().Rosters
			if last := rosters[len(rosters)-1]; len(last.Nodes) != 4 || !slices.Contains(last.Nodes, n.ID()) {
				return fmt.Errorf("node %d has %v", i, last.Nodes)
			}
		}
		return nil
	})
	// It comes back as what it was.
	id := n.ID()
	c.Stop(fourth)
	c.Start(fourth)
	c.WaitReady()
	n = c.Members[fourth].Node
	if got := n.ID(); got != id {
		t.Errorf("id is %s after a restart, %s before", got, id)
	}

	// A member that lost its disk is another node, and the cluster was formed without that one.
	wiped := c.Followers()[0]
	if wiped == fourth {
		wiped = c.Followers()[1]
	}
	c.Stop(wiped)
	if err := os.RemoveAll(c.Members[wiped].Dir); err != nil {
		t.Fatal(err)
	}
	again := c.Start(wiped)
	if err := nodetest.WaitEnded(t, again); !errors.Is(err, node.ErrNotMember) {
		t.Errorf("wiped member: %v, want ErrNotMember", err)
	}
	c.Stop(wiped)
	// As a new node it may take the old one's address.
	m := c.Members[wiped]
	m.Config.InitialMembers = nil
	m.Config.Join = []string{c.Members[fourth].Config.Peer.Listen}
	c.Start(wiped)
	c.WaitReady()
	nodetest.Knows(t, m.Node, "bert")
	nodetest.MustRegister(t, n, "cora")
}

// TestJoin_OtherKey shows that a node with another key for secrets at rest is refused before it is a member.
func TestJoin_OtherKey(t *testing.T) {
	t.Parallel()
	c := nodetest.New(t, 1, nodetest.WithConfig(func(i int, cfg *node.Config) {
		if i == 1 {
			cfg.Secrets.Key = node.Secret(node.NewSecret())
		}
	}))
	c.Start(0)
	c.WaitReady()
	i := c.Add()
	joining := c.Start(i)
	nodetest.WaitFor(t, "the joining node to end", func() error {
		err := joining.Err()
		if err == nil {
			return errors.New("it runs")
		}
		if !strings.Contains(err.Error(), node.ErrOtherKey.Error()) {
			t.Fatalf("ended with %v", err)
		}
		return nil
	})
	if strings.Contains(c.Log(), "node taken in") {
		t.Error("it came into the configuration first")
	}
}
