package systemtest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/limiter/longtest"
)

// TestKeyCeiling_Long raises a key above its ceiling from the command line, and takes that back.
func TestKeyCeiling_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startCluster(t, options{variables: []string{"SLUICE_LIMITS__API_KEY__LIMIT=1000"}})
	a := register(t, c.urls[0])
	made := must(t, c.urls[0], request{method: "POST", path: "/api/v1/api-keys", token: a.token, address: a.address, body: map[string]any{
		"name": "k", "organization_id": a.organization, "scopes": []string{"*"}, "rate_limit": map[string]any{"limit": 1_000_000, "window_seconds": 60},
	}}, http.StatusCreated)
	id := made.field(t, "id")
	want := func(limit string, listed bool) {
		t.Helper()
		for _, url := range c.urls {
			eventually(t, 5*time.Second, "the limit is "+limit, func() error {
				res, err := send(url, request{path: "/api/v1/auth/verify", key: made.field(t, "key")})
				if err == nil && res.header.Get("X-RateLimit-Limit") != limit {
					err = fmt.Errorf("got %v", res.header)
				}
				return err
			})
		}
		if out := c.operate(t, 3, "key", "list", "--above-plan"); strings.Contains(out, id) != listed {
			t.Errorf("with the limit %s, the keys above their plan are %q", limit, out)
		}
	}
	want("1000", false)
	if out := c.operate(t, 1, "key", "list"); !strings.Contains(out, "limit 1000000 in 60s, capped at 1000 in 60s by default") {
		t.Errorf("the list does not show the limit in force: %q", out)
	}
	c.operate(t, 2, "key", "set-limit", id, "--limit", "5000")
	want("5000", true)
	c.operate(t, 1, "key", "set-limit", id, "--none")
	want("1000", false)
}
