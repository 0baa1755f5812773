package clustertest_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/backup/recovery"
	"sluice/node/config"
	"sluice/node/membership"
	"sluice/node/nodetest"
	"sluice/node/nodetest/dnstest"
)

// A node was removed while it was down, and all members that it remembers have been replaced since.
func TestRemoved_StaysOutOfAReplacedCluster_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	dns := dnstest.New(t)
	c := nodetest.Start(t, 2, nodetest.WithResolver(dns.Resolver()), nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.OnFailure = "serve"
	}))
	remove := func(name string, at int) {
		t.Helper()
		nodetest.WaitFor(t, "the removal of "+name, func() error {
			return nodetest.AdminPost(c.Members[at], "/v1/cluster/remove", adminapi.RemoveNode{Node: name}, new(adminapi.RemovedNode))
		})
	}
	grow := func() int {
		added := c.Add()
		c.Start(added)
		c.WaitReady()
		return added
	}
	grow()
	nodetest.WaitRoles(t, c.Members[0], 3, 0)
	old := c.Members[0]
	c.Stop(0)
	living := grow()
	for i := range 3 {
		remove(fmt.Sprint("node", i+1), living)
		if i > 0 {
			if err := nodetest.WaitEnded(t, c.Members[i].Node); err != nil {
				t.Fatalf("node %d has left with %v", i, err)
			}
			c.Stop(i)
		}
	}
	c.WaitReady()
	address := c.Members[living].Config.Peer.Listen

	staysOut := func(what string) {
		t.Helper()
		n := c.Start(0)
		nodetest.WaitFor(t, what+": the removed node to end", func() error {
			if status, _, _ := nodetest.Send(t, "GET", nodetest.PublicURL(old)+"/api/v1/health", "", nil); status == http.StatusOK {
				t.Fatalf("%s: the removed node serves", what)
			}
			if n.Err() == nil {
				return errors.New("it runs")
			}
			return nil
		})
		if err := n.Err(); !errors.Is(err, membership.ErrRemoved) || !strings.Contains(err.Error(), "aside") {
			t.Errorf("%s: the node ends with %v, want ErrRemoved and the advice to move its directory aside", what, err)
		}
		c.Stop(0)
		_, err := recovery.Recover(t.Context(), old.Config, recovery.Options{Apply: true, Logger: slog.New(slog.DiscardHandler)})
		if err == nil || !strings.Contains(err.Error(), "has a leader") {
			t.Fatalf("%s: a recovery returns %v, want a refusal that names a leader", what, err)
		}
	}
	old.Config.InitialMembers, old.Config.Join = nil, []string{address}
	staysOut("by join")
	old.Config.InitialMembers, old.Config.Join = []string{old.Config.Peer.Listen, address}, nil
	staysOut("by initial_members")

	// While the name leads nowhere, the node cannot know. It learns of its removal without a restart.
	host, port, _ := net.SplitHostPort(address)
	old.Config.InitialMembers, old.Config.Join = nil, []string{"sluice.test:" + port}
	n := c.Start(0)
	nodetest.WaitFor(t, "the node to serve in doubt", func() error {
		if status, _, _ := nodetest.Send(t, "GET", nodetest.PublicURL(old)+"/readyz?noleader", "", nil); status != http.StatusOK {
			return fmt.Errorf("it answers %d", status)
		}
		return nil
	})
	dns.SetIPs("sluice.test", host)
	if err := nodetest.WaitEnded(t, n); !errors.Is(err, membership.ErrRemoved) {
		t.Errorf("once the name leads to the cluster, the node ends with %v, want ErrRemoved", err)
	}
	c.Stop(0)

	// A new node that does not lead has the address of a member that the removed node remembers.
	heir := c.Add()
	c.Absent(heir)
	c.Members[heir].Config.Peer.Listen, c.Members[heir].Config.Join = c.Members[1].Config.Peer.Listen, []string{address}
	c.Start(heir)
	c.WaitReady()
	old.Config.InitialMembers, old.Config.Join = []string{old.Config.Peer.Listen}, nil
	staysOut("by a member's address")
}
