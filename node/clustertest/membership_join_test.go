package clustertest_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/node/nodetest/dnstest"
	"sluice/node/secret"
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

	// A member that lost its disk is a new node. It joins with its old configuration, at its old address.
	wiped := c.Followers()[0]
	if wiped == fourth {
		wiped = c.Followers()[1]
	}
	c.Stop(wiped)
	if err := os.RemoveAll(c.Members[wiped].Dir); err != nil {
		t.Fatal(err)
	}
	m := c.Members[wiped]
	c.Start(wiped)
	c.WaitReady()
	nodetest.Knows(t, m.Node, "bert")
	nodetest.MustRegister(t, n, "cora")
}

func TestStatus_WarnsOfANodeThatListsOnlyItself_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Admin))
	first := c.Members[0]
	wantWarnings := func(when string, want int) {
		t.Helper()
		s, err := nodetest.ClusterStatus(c.Members[len(c.Members)-1])
		if got := strings.Count(strings.Join(s.Warnings, "\n"), "lists only itself"); err != nil || got != want {
			t.Errorf("%s, the warnings are %q, want %d about the list; error: %v", when, s.Warnings, want, err)
		}
	}
	wantWarnings("with one node", 0)
	second := c.Members[c.Add()]
	second.Config.InitialMembers, second.Config.Join = first.Config.InitialMembers, nil
	second.Config.Peer.Advertise = second.Config.Peer.Listen
	startAll(c, 1)
	wantWarnings("with a copy of the first node's list", 1)

	c.Stop(0)
	first.Config.InitialMembers = []string{first.Config.Peer.Listen, second.Config.Peer.Listen}
	startAll(c, 0)
	wantWarnings("after the cure", 0)
}

// A single node's configuration is copied to another machine. The list leads to that machine too, but the copy must not form a cluster.
func TestJoin_UnlistedNodeNeverForms(t *testing.T) {
	t.Parallel()
	dns := dnstest.New(t)
	c := nodetest.New(t, 1, nodetest.WithResolver(dns.Resolver()))
	m := c.Members[0]
	host, port, _ := net.SplitHostPort(m.Config.Peer.Listen)
	dns.SetIPs("this-machine.test", host)
	m.Config.InitialMembers, m.Config.Peer.Advertise = []string{net.JoinHostPort("this-machine.test", port)}, m.Config.Peer.Listen
	n := c.Start(0)
	nodetest.WaitFor(t, "the node to say why it waits", func() error {
		const want = "initial_members does not list this node"
		if err := n.Health()[0].Err; err == nil || !strings.Contains(err.Error(), want) || dns.Asked("this-machine.test") < 6 {
			return fmt.Errorf("the check says %q, want %q after several attempts", fmt.Sprint(err), want)
		}
		return nil
	})
}

// TestJoin_OtherKey shows that a node with another key for secrets at rest is refused before it is a member.
func TestJoin_OtherKey(t *testing.T) {
	t.Parallel()
	c := nodetest.New(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		if i == 1 {
			cfg.Secrets.Key = tomlfile.Secret(secret.New())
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
