package netfault

import (
	"flag"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
)

var roundTrip = flag.Duration("round-trip", 160*time.Millisecond, "the round trip between the nodes in TestQuotas_OverRegions_Long")

// quotaKey returns the secret of a new key with its own limit.
func (a account) quotaKey(t *testing.T, rateLimit map[string]any) string {
	t.Helper()
	return must(t, 1, request{method: http.MethodPost, path: "/api/v1/api-keys", token: a.token, address: newAddress(), body: map[string]any{
		"name": unique("key"), "organization_id": a.organization, "scopes": []string{"triggers:read"}, "rate_limit": rateLimit,
	}}, http.StatusCreated).field(t, "key")
}

// TestQuotas_WithoutGossip_Long spends a whole quota at a node that gets no gossip, after the other nodes have drawn from it.
func TestQuotas_WithoutGossip_Long(t *testing.T) {
	longtest.Skip(t)
	needCluster(t)
	startCluster(t, sluice, "strict", false)
	check := request{path: "/api/v1/auth/verify?scope=triggers:read", key: register(t, 1).quotaKey(t, map[string]any{"limit": 300, "window_seconds": 86_400})}
	t.Cleanup(func() { mend(t) })
	for _, other := range others(3) {
		cutPort(t, other, 3, "7101")
	}
	for i := range 300 {
		must(t, min(i+1, 3), check, http.StatusOK)
	}
	must(t, 3, check, http.StatusTooManyRequests)
}

// TestQuotas_OverRegions_Long sends bursts of 20 to distant nodes, for quotas that no node has drawn from yet. All requests pass.
func TestQuotas_OverRegions_Long(t *testing.T) {
	longtest.Skip(t)
	r := needRelay(t)
	c := startCluster(t, sluice, "strict", false)
	a := register(t, 1)
	type client struct {
		name, key string
		nodes     []int // one for each burst
	}
	var clients []client
	for _, q := range []struct {
		limit  int
		window string
	}{{300, "month"}, {100_000, "month"}, {20, "month"}, {300, "day"}, {300, "24h"}} {
		limit := map[string]any{"limit": q.limit, "window": q.window}
		if q.window == "24h" {
			limit = map[string]any{"limit": q.limit, "window_seconds": 86_400}
		}
		// The last client moves from node to node. It stops at 280, because the very last units must come back from other nodes.
		// That takes three commits, and at this distance a request may not wait so long.
		for _, to := range [][]int{{1, 1, 1}, {2, 2, 2}, {3, 3, 3}, slices.Repeat([]int{1, 2, 3}, 5)[:14]} {
			clients = append(clients, client{fmt.Sprintf("%d/%s", q.limit, q.window), a.quotaKey(t, limit), to[:min(len(to), q.limit/20)]})
		}
	}
	r.change(weather{least: *roundTrip / 2, most: *roundTrip / 2})
	c.waitReady(t, 20*time.Second)

	var mu sync.Mutex
	var took []time.Duration
	failed := map[string]int{}
	var all sync.WaitGroup
	for _, cl := range clients {
		all.Go(func() {
			for i, node := range cl.nodes {
				var burst sync.WaitGroup
				for range 20 {
					burst.Go(func() {
						begun := time.Now()
						res, err := send(node, request{path: "/api/v1/auth/verify?scope=triggers:read", key: cl.key, address: newAddress()})
						mu.Lock()
						defer mu.Unlock()
						if took = append(took, time.Since(begun)); err != nil || res.status != http.StatusOK {
							failed[fmt.Sprintf("%s, burst %d at node%d: %d, %v", cl.name, i+1, node, res.status, err)]++
						}
					})
				}
				burst.Wait()
			}
		})
	}
	all.Wait()
	slices.Sort(took)
	t.Logf("%d requests at a round trip of %v: median %v, longest %v", len(took), *roundTrip, took[len(took)/2], took[len(took)-1])
	for what, n := range failed {
		t.Errorf("%d requests failed: %s", n, what)
	}
	if delayed := r.change(weather{})["delayed"]; delayed < 100 {
		t.Errorf("%d packets were delayed: this proves nothing", delayed)
	}
}
