package node_test

import (
	"sync"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// held is how long a request waits for the start at most.
const held = 1500 * time.Millisecond

// Requests that come straight to a node that was just started wait until it can answer them. Probes do not.
func TestStart_HoldsRequests(t *testing.T) {
	t.Parallel()
	holdRequests(t, held+nodetest.Stall)
}

func TestStart_HoldsNoProbe_Long(t *testing.T) {
	longtest.Skip(t)
	holdRequests(t, held)
}

func holdRequests(t *testing.T, probesWithin time.Duration) {
	disks := make(nodetest.Disks, 3)
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous), nodetest.WithOptions(disks.Options))
	p := nodetest.SignUpSeller(t, c.Members[0], "anna")
	var key struct{ ID, Key string }
	nodetest.Exchange(t, "POST", nodetest.PublicURL(c.Members[0])+"/api/v1/api-keys", p.Token, map[string]any{"name": "first", "organization_id": p.Org, "scopes": []string{"limits:check"}}, &key, 201)
	i := c.Followers()[0]
	c.Stop(i)
	unblock := disks.Block(i) // keeps the node from becoming ready
	t.Cleanup(unblock)
	n := c.Start(i)
	began := time.Now()
	untilReady := sync.OnceValue(func() time.Duration {
		select {
		case <-n.Ready():
		case <-time.After(nodetest.Timeout):
		}
		return time.Since(began)
	})
	url := nodetest.PublicURL(c.Members[i])
	var wg sync.WaitGroup
	for _, r := range []struct {
		method, path, credential string
		body                     any
	}{
		{"GET", "/api/v1/auth/me", p.Token, nil},
		{"GET", "/api/v1/health", "", nil},
		{"GET", "/api/v1/auth/verify", key.Key, nil},
		{"PATCH", "/api/v1/api-keys/" + key.ID, p.Token, map[string]any{"name": "second"}},
		{"POST", "/api/v1/limits/check", key.Key, map[string]any{"key": "k", "limit": 10, "window_seconds": 60}},
	} {
		wg.Go(func() {
			status, _, text := nodetest.Send(t, r.method, url+r.path, r.credential, r.body)
			if gaveUp := status == 503 && time.Since(began) >= held && untilReady() >= held; status != 200 && !gaveUp {
				t.Errorf("%s %s: %d %s", r.method, r.path, status, text)
			}
		})
	}
	if status, _, text := nodetest.Send(t, "GET", url+"/readyz", "", nil); status != 503 {
		t.Errorf("/readyz of a node that is not ready: %d %s", status, text)
	}
	nodetest.Send(t, "OPTIONS", url+"/", "", nil)
	if took := time.Since(began); took >= probesWithin {
		t.Errorf("probes took %s, want less than %s", took, probesWithin)
	}
	unblock()
	untilReady()
	wg.Wait()
	c.WaitReady()
}

func TestStart_SoleVoterLeadsAtOnce(t *testing.T) {
	t.Parallel()
	const timeout = 30 * time.Second
	began := time.Now()
	c := nodetest.Start(t, 1, nodetest.WithConfig(func(_ int, cfg *config.Config) {
		cfg.Raft.HeartbeatTimeout, cfg.Raft.ElectionTimeout = tomlfile.Duration(timeout), tomlfile.Duration(timeout)
		cfg.Limits.Lease = tomlfile.Duration(2 * timeout)
	}))
	c.Stop(0)
	nodetest.MustRegister(t, c.Start(0), "anna")
	if took := time.Since(began); took >= 2*timeout {
		t.Errorf("two starts took %v, want no wait for a heartbeat", took)
	}
}
