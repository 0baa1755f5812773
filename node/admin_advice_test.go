package node_test

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/node/nodetest/dnstest"
)

// advised waits until a member's status has this may_fail and a line of advice with all the parts. It returns that line.
func advised(t *testing.T, m *nodetest.Member, mayFail int, parts ...string) (line string) {
	t.Helper()
	nodetest.WaitFor(t, fmt.Sprintf("%d may fail, and advice with %q", mayFail, parts), func() error {
		s, err := nodetest.ClusterStatus(m)
		for _, line = range s.Advice {
			if s.MayFail == mayFail && !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) }) {
				return nil
			}
		}
		return fmt.Errorf("%+v, %v", s, err)
	})
	return line
}

// cured waits until each of three members has a status without problems or advice.
func cured(t *testing.T, c *nodetest.Cluster) {
	t.Helper()
	for _, m := range c.Members {
		nodetest.WaitFor(t, "a clean status at "+m.Config.Name, func() error {
			s, err := nodetest.ClusterStatus(m)
			wrong := slices.ContainsFunc(s.Nodes, func(n adminapi.NodeStatus) bool { return len(n.Problems) > 0 })
			if err != nil || wrong || len(s.Problems)+len(s.Causes)+len(s.Advice) > 0 || s.VotersWorking != 3 || s.MayFail != 1 {
				return fmt.Errorf("%+v, %v", s, err)
			}
			return nil
		})
	}
}

// awaitStandIns waits until the level allows stand-ins.
func awaitStandIns(t *testing.T, c *nodetest.Cluster) {
	t.Helper()
	nodetest.WaitFor(t, "the level allows stand-ins", func() error {
		for _, m := range c.Members {
			if s, err := nodetest.ClusterStatus(m); err != nil || s.Level < 5 {
				return fmt.Errorf("level %d, %v", s.Level, err)
			}
		}
		return nil
	})
}

// A stand-in goes on sending packets in the name of the stopped node.
func TestAdvice_AfterAnOrderlyStop_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Admin))
	cured(t, c)
	awaitStandIns(t, c)
	if err := c.Members[0].Node.Drain(nodetest.Context(t)); err != nil {
		t.Fatal(err)
	}
	c.Stop(0)
	if !strings.Contains(c.Log(), "shares given to a stand-in") {
		t.Fatal("the node has stopped without a stand-in")
	}
	for _, m := range c.Members[1:] {
		advised(t, m, 0, c.Members[0].Config.Name, "start it again; if it or its data is permanently lost")
	}
	c.Start(0)
	cured(t, c)
}

func TestAdvice_FullDisk_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	free := nodetest.NewSpaces(3)
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Admin), nodetest.WithOptions(free.Options))
	leader, followers := c.Members[c.Leader()], c.Followers()
	free[followers[0]].Store(1 << 20)
	advised(t, leader, 0, c.Members[followers[0]].Config.Name, "free space")
	err := nodetest.AdminPost(leader, "/v1/cluster/remove", adminapi.RemoveNode{Node: c.Members[followers[1]].Node.ID()}, new(adminapi.RemovedNode))
	if !nodetest.Refused(err, "conflict", "would lose its majority") {
		t.Fatalf("removing the other follower: got %v, want a refusal", err)
	}
	free[followers[1]].Store(1 << 20)
	advised(t, leader, 0, c.Members[followers[1]].Config.Name, "free space")
	if err := nodetest.AdminPost(leader, "/v1/cluster/rotate-signing-key", struct{}{}, new(struct{})); !nodetest.Refused(err, "cluster_unavailable", "the disks of 2 of 3 voters") {
		t.Errorf("a change while two disks are full: got %v, want a refusal that names the disks", err)
	}
	for _, i := range followers {
		free[i].Store(50 * nodetest.GiB)
	}
	cured(t, c)
}

// A node loses its disk and starts at the same address. Until it is removed, its allowance of the month is in doubt.
func TestAdvice_LostDisk_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		cfg.TrustedProxies = []string{"127.0.0.0/8"}
		cfg.Limits.DeadAfter = tomlfile.Duration(4 * time.Second)
		cfg.Limits.Anonymous = config.RuleConfig{Limit: 3000, Window: tomlfile.Month, Algorithm: "fixed_window"}
	}))
	followers := c.Followers()
	asked, lost := c.Members[followers[0]], c.Members[followers[1]]
	id := lost.Node.ID()
	nodetest.Spend(t, c, "203.0.113.4", 3, 0, 1, 2)
	c.Stop(followers[1])
	if s, err := nodetest.ClusterStatus(asked); err != nil || !strings.Contains(strings.Join(s.Advice, "\n"), "start it again") {
		t.Errorf("right after the stop: got %q, %v; want the advice to start it again", s.Advice, err)
	}
	advised(t, asked, 0, "start it again", "allowances of 1 quota are in doubt")

	if err := os.RemoveAll(lost.Dir); err != nil {
		t.Fatal(err)
	}
	c.Start(followers[1])
	advised(t, asked, 1, "another node has its address", "`sluice cluster remove "+id)
	c.WaitReady()
	nodetest.WaitRoles(t, asked, 3, 0) // the leader removes the old member by itself
	advised(t, asked, 1, "`sluice limits restore --yes`")
	if err := nodetest.AdminPost(asked, "/v1/limits/restore", adminapi.LimitsRestore{Confirm: true}, new(adminapi.LimitsRestored)); err != nil {
		t.Fatal(err)
	}
	cured(t, c)
	s, err := nodetest.ClusterStatus(asked)
	idle := slices.ContainsFunc(s.IdleShares, func(i adminapi.IdleShare) bool { return slices.Contains(i.Limits, "limits.anonymous") })
	if err != nil || idle || len(s.LostAllowances) != 1 || s.LostAllowances[0].Node != id || s.LostAllowances[0].Cause != "removed" {
		t.Errorf("got %+v, %v; want the lost allowance, and no idle share of the month", s, err)
	}
}

// namedCluster prepares three members that find each other by names. Each has its own name server, so a test can cut single links.
func namedCluster(t *testing.T) (c *nodetest.Cluster, dns []*dnstest.DNS, host string) {
	t.Helper()
	dns = []*dnstest.DNS{dnstest.New(t), dnstest.New(t), dnstest.New(t)}
	c = nodetest.New(t, 3, nodetest.WithConfig(nodetest.Admin), nodetest.WithOptions(func(i int) []node.Option {
		return []node.Option{node.WithResolver(dns[i].Resolver())}
	}))
	var members []string
	for _, m := range c.Members {
		var port string
		host, port, _ = net.SplitHostPort(m.Config.Peer.Listen)
		m.Config.Peer.Advertise = net.JoinHostPort(peerName(m), port)
		members = append(members, m.Config.Peer.Advertise)
		for _, d := range dns {
			d.SetIPs(peerName(m), host)
		}
	}
	for _, m := range c.Members {
		m.Config.InitialMembers = members
	}
	return c, dns, host
}

func peerName(m *nodetest.Member) string { return m.Config.Name + ".example.test" }

func TestAdvice_CutPeerLinks_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c, dns, host := namedCluster(t)
	for i := range c.Members {
		c.Start(i)
	}
	c.WaitReady()
	link := func(a, b int, hosts ...string) {
		dns[a].SetIPs(peerName(c.Members[b]), hosts...)
		dns[b].SetIPs(peerName(c.Members[a]), hosts...)
	}
	// cut separates a follower from others. Its restart ends the connections that it has.
	cut := func(follower int, from ...int) {
		for _, other := range from {
			link(follower, other)
		}
		c.Stop(follower)
		c.Start(follower)
	}
	for _, fromLeader := range []bool{true, false} {
		leader, followers := c.Leader(), c.Followers()
		a, b := followers[0], followers[1]
		if fromLeader {
			b = leader
		}
		cut(a, b)
		for _, asked := range c.Members {
			advised(t, asked, 0, "each other's peer addresses", c.Members[a].Node.PeerAddress(), c.Members[b].Node.PeerAddress())
		}
		link(a, b, host)
		cured(t, c)
	}

	leader, followers := c.Leader(), c.Followers()
	cut(followers[0], followers[1], leader)
	advised(t, c.Members[leader], 0, "gossip still reaches it", c.Members[followers[0]].Node.PeerAddress())
	link(followers[0], followers[1], host)
	link(followers[0], leader, host)
	cured(t, c)
}

func TestAdvice_CutGossip_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c, dns, host := namedCluster(t)
	if host == "127.0.0.1" {
		t.Skip("the relay needs a second loopback address")
	}
	ip := net.ParseIP(host).To4()
	ip[3] = 251 // nodetest does not use it
	// Members 0 and 1 find each other's gossip at a relay.
	var dropping atomic.Bool
	var relays sync.WaitGroup
	t.Cleanup(relays.Wait)
	for i, m := range c.Members[:2] {
		relay, err := net.ListenUDP("udp", &net.UDPAddr{IP: ip})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { relay.Close() })
		to := &net.UDPAddr{IP: net.ParseIP(host), Port: relay.LocalAddr().(*net.UDPAddr).Port}
		name := "gossip-" + peerName(m)
		m.Config.Gossip.Listen, m.Config.Gossip.Advertise = to.String(), fmt.Sprintf("%s:%d", name, to.Port)
		for _, d := range dns {
			d.SetIPs(name, host)
		}
		dns[1-i].SetIPs(name, ip.String())
		relays.Go(func() {
			for packet := make([]byte, 64<<10); ; {
				n, err := relay.Read(packet)
				if err != nil {
					return
				}
				if !dropping.Load() {
					relay.WriteToUDP(packet[:n], to)
				}
			}
		})
	}
	dropping.Store(true)
	for i := range c.Members {
		c.Start(i)
	}
	c.WaitReady()
	for range 2 { // the link is cut from the start, and then after it has worked
		dropping.Store(true)
		advised(t, c.Members[2], 1, "each other's gossip addresses", c.Members[0].Node.GossipAddress(), c.Members[1].Node.GossipAddress())
		dropping.Store(false)
		cured(t, c)
	}
}
