package clustertest_test

import (
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/node/nodetest/dnstest"
)

// chartProbe is the readiness probe of the Helm chart.
const chartProbe = "/readyz?noleader"

// pods is a cluster with on_failure = "serve", whose nodes call each other by name.
type pods struct {
	*nodetest.Cluster
	t    *testing.T
	dns  *dnstest.DNS
	user nodetest.User
}

func startPods(t *testing.T) *pods {
	t.Helper()
	p := &pods{t: t, dns: dnstest.New(t)}
	var names []string
	p.Cluster = nodetest.New(t, 3, nodetest.WithResolver(p.dns.Resolver()), nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		host, port, _ := net.SplitHostPort(cfg.Peer.Listen)
		p.dns.SetIPs(cfg.Name+".peers.test", host)
		cfg.OnFailure, cfg.Peer.Advertise = "serve", cfg.Name+".peers.test:"+port
		names = append(names, cfg.Peer.Advertise)
	}))
	for i, m := range p.Members {
		m.Config.InitialMembers = names
		p.Start(i)
	}
	p.WaitReady()
	p.user = nodetest.SignUpSeller(t, p.Members[0], "anna")
	return p
}

func (p *pods) status(i int, path, key string) int {
	status, _, _ := nodetest.Send(p.t, "GET", nodetest.PublicURL(p.Members[i])+path, key, nil)
	return status
}

// replace stops a node, revokes a key that it knows, and starts it at another address. Its name leads to the old address until
// the caller calls updateName.
func (p *pods) replace(i int) (revoked string, updateName func()) {
	p.t.Helper()
	m := p.Members[i]
	var key struct{ ID, Key string }
	nodetest.Exchange(p.t, "POST", nodetest.PublicURL(m)+"/api/v1/api-keys", p.user.Token,
		map[string]any{"name": "k", "organization_id": p.user.Org, "scopes": []string{"organizations:read"}}, &key, http.StatusCreated)
	p.Stop(i)
	leader := p.Members[p.Leader()]
	nodetest.Exchange(p.t, "DELETE", nodetest.PublicURL(leader)+"/api/v1/api-keys/"+key.ID, p.user.Token, nil, nil, http.StatusNoContent)

	host, port, _ := net.SplitHostPort(m.Config.Peer.Listen)
	ip := net.ParseIP(host).To4()
	ip[3]++
	m.Config.Peer.Listen = net.JoinHostPort(ip.String(), port)
	p.Start(i)
	return key.Key, func() { p.dns.SetIPs(m.Config.Name+".peers.test", ip.String()) }
}

// await waits until a node answers the chart's probe and a request with the key as wanted.
func (p *pods) await(what string, i int, key string, wantProbe, wantKey int) {
	p.t.Helper()
	nodetest.WaitFor(p.t, what, func() error {
		if probe, used := p.status(i, chartProbe, ""), p.status(i, "/api/v1/auth/verify", key); probe != wantProbe || used != wantKey {
			return fmt.Errorf("the probe gets %d and the key %d, want %d and %d", probe, used, wantProbe, wantKey)
		}
		return nil
	})
}

// Each node is stopped as soon as the previous one passes the chart's probe.
func TestServe_RollingRestartWithCachedNames_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p := startPods(t)
	// Only the first name is cached as long as CoreDNS does it. The others still outlast the wait for an election.
	for i, cached := range []time.Duration{30 * time.Second, 6 * time.Second, 6 * time.Second} {
		revoked, updateName := p.replace(i)
		defer time.AfterFunc(cached, updateName).Stop()
		nodetest.WaitFor(t, "the chart's probe", func() error {
			probe := p.status(i, chartProbe, "")
			if probe == http.StatusOK && p.status(i, chartProbe+"&fresh", "") != http.StatusOK {
				t.Fatalf("node %d is ready before the leader has reached it, so the next stop ends the majority", i)
			}
			if used := p.status(i, "/api/v1/auth/verify", revoked); used != http.StatusUnauthorized && used != http.StatusServiceUnavailable {
				t.Fatalf("node %d answers %d to a revoked key", i, used)
			}
			if probe != http.StatusOK {
				return fmt.Errorf("node %d answers %d", i, probe)
			}
			return nil
		})
	}
}

// A restarted node that the others cannot call serves from its stored state only while they have no leader.
func TestServe_OneWayLinkThroughAnOutage_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p := startPods(t)
	revoked, updateName := p.replace(0)
	p.await("the node to wait for the leader", 0, revoked, http.StatusServiceUnavailable, http.StatusServiceUnavailable)
	p.Stop(1)
	p.Stop(2)
	p.await("the node to serve in the outage", 0, revoked, http.StatusOK, http.StatusOK)
	p.Start(1)
	p.Start(2)
	p.await("the node to wait for the new leader", 0, revoked, http.StatusServiceUnavailable, http.StatusServiceUnavailable)
	updateName()
	p.await("the node to catch up", 0, revoked, http.StatusOK, http.StatusUnauthorized)
}
