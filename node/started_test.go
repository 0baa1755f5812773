package node_test

import (
	"sync"
	"testing"
	"time"

	"sluice/node/nodetest"
)

// Requests that come straight to a node that was just started wait until it can answer them. Probes do not.
func TestStart_HoldsRequests(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous))
	p := nodetest.SignUp(t, c.Members[0], "anna")
	var key struct{ ID, Key string }
	nodetest.Exchange(t, "POST", nodetest.PublicURL(c.Members[0])+"/api/v1/api-keys", p.Token, map[string]any{"name": "first", "organization_id": p.Org, "scopes": []string{"limits:check"}}, &key, 201)
	i := c.Followers()[0]
	c.Stop(i)
	c.Start(i)
	url := nodetest.PublicURL(c.Members[i])
	var wg sync.WaitGroup
	for _, r := range []struct {
		method, path, credential string
		body                     any
	}{
		{"GET", "/api/v1/auth/me", p.Token, nil},
		{"GET", "/api/v1/auth/verify", "", nil},
		{"GET", "/api/v1/auth/verify", key.Key, nil},
		{"PATCH", "/api/v1/api-keys/" + key.ID, p.Token, map[string]any{"name": "second"}},
		{"POST", "/api/v1/limits/check", key.Key, map[string]any{"key": "k", "limit": 10, "window_seconds": 60}},
	} {
		wg.Go(func() {
			if status, _, text := nodetest.Send(t, r.method, url+r.path, r.credential, r.body); status != 200 {
				t.Errorf("%s %s: %d %s", r.method, r.path, status, text)
			}
		})
	}
	began := time.Now()
	nodetest.Send(t, "GET", url+"/readyz", "", nil)
	nodetest.Send(t, "OPTIONS", url+"/", "", nil)
	if took := time.Since(began); took > 500*time.Millisecond {
		t.Errorf("probes took %s", took)
	}
	wg.Wait()
	c.WaitReady()
}
