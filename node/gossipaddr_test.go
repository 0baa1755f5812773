package node_test

import (
	"fmt"
	"net"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
	"sluice/node/nodetest/dnstest"
)

// A machine leads its own name to an address that no other machine can use, as /etc/hosts does on Debian and in containers. The others know
// better, and gossip goes where their connections go.
func TestGossip_OwnNameLeadsElsewhere_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	var own []*dnstest.DNS // what each machine looks up
	for range 3 {
		own = append(own, dnstest.New(t))
	}
	c := nodetest.New(t, 3, nodetest.WithConfig(nodetest.Generous), nodetest.WithOptions(func(i int) []node.Option {
		return []node.Option{node.WithResolver(own[i].Resolver())}
	}))
	var members []string
	for i, m := range c.Members {
		host, port, err := net.SplitHostPort(m.Config.Peer.Listen)
		if err != nil {
			t.Fatal(err)
		}
		name := m.Config.Name + ".example.test"
		for j, dns := range own {
			dns.SetIPs(name, host)
			if i == j {
				dns.SetIPs(name, []string{"127.0.1.1", "0.0.0.0", "127.3.2.1"}[i])
			}
		}
		free, err := net.Listen("tcp", net.JoinHostPort(host, "0")) // nobody else listens on this cluster's host
		if err != nil {
			t.Fatal(err)
		}
		m.Config.Gossip.Listen = free.Addr().String()
		free.Close()
		_, gossip, _ := net.SplitHostPort(m.Config.Gossip.Listen)
		m.Config.Peer.Advertise, m.Config.Gossip.Advertise = net.JoinHostPort(name, port), net.JoinHostPort(name, gossip)
		members = append(members, m.Config.Peer.Advertise)
	}
	for i, m := range c.Members {
		m.Config.InitialMembers = members
		c.Start(i)
	}
	c.WaitReady()
	hear := func() {
		t.Helper()
		nodetest.WaitFor(t, "all nodes to hear each other", func() error {
			for i, m := range c.Members {
				var s adminapi.ClusterStatus
				nodetest.Exchange(t, "GET", nodetest.AdminURL(m)+"/cluster", "", nil, &s, 200)
				for _, n := range s.Nodes {
					if len(n.Problems) > 0 {
						return fmt.Errorf("node %d says of %s: %q", i, n.Name, n.Problems)
					}
				}
				if nodetest.Metric(t, m.Node, "sluice_gossip_packets_received_total{}") == 0 {
					return fmt.Errorf("node %d hears nobody", i)
				}
			}
			return nil
		})
	}
	hear()

	// A node moves, and says the same of itself as before.
	c.Stop(1)
	m := c.Members[1]
	host, port, err := net.SplitHostPort(m.Config.Peer.Listen)
	if err != nil {
		t.Fatal(err)
	}
	_, gossip, err := net.SplitHostPort(m.Config.Gossip.Advertise)
	if err != nil {
		t.Fatal(err)
	}
	ip := net.ParseIP(host).To4()
	ip[3] = 1 + (ip[3]+1)%250
	m.Config.Peer.Listen, m.Config.Gossip.Listen = net.JoinHostPort(ip.String(), port), net.JoinHostPort(ip.String(), gossip)
	for i, dns := range own {
		if i != 1 {
			dns.SetIPs(m.Config.Name+".example.test", ip.String())
		}
	}
	c.Start(1)
	c.WaitReady()
	hear()
}
