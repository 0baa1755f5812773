package systemtest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestKeyCeiling_Long raises a key above its ceiling from the command line, and takes that back.
func TestKeyCeiling_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Variables: []string{"SLUICE_LIMITS__API_KEY__LIMIT=1000"}})
	a := c.RegisterSeller(t, 1)
	made := harness.Must(t, c.URLs[0], harness.Request{Method: "POST", Path: "/api/v1/api-keys", Token: a.Token, Address: a.Address, Body: map[string]any{
		"name": "k", "organization_id": a.Organization, "scopes": []string{"*"}, "rate_limit": map[string]any{"limit": 1_000_000, "window_seconds": 60},
	}}, http.StatusCreated)
	id := made.Field(t, "id")
	want := func(limit string, listed bool) {
		t.Helper()
		for _, url := range c.URLs {
			harness.Eventually(t, 5*time.Second, "the limit is "+limit, func() error {
				res, err := harness.Send(url, harness.Request{Path: "/api/v1/auth/verify?anonymous=deny", Key: made.Field(t, "key")})
				if err == nil && res.Header.Get("X-RateLimit-Limit") != limit {
					err = fmt.Errorf("got %v", res.Header)
				}
				return err
			})
		}
		if out := c.Operate(t, 3, "key", "list", "--above-plan"); strings.Contains(out, id) != listed {
			t.Errorf("with the limit %s, the keys above their plan are %q", limit, out)
		}
	}
	want("1000", false)
	if out := c.Operate(t, 1, "key", "list"); !strings.Contains(out, "limit 1000000 in 60s, capped at 1000 in 60s by default") {
		t.Errorf("the list does not show the limit in force: %q", out)
	}
	c.Operate(t, 2, "key", "set-limit", id, "--limit", "5000")
	want("5000", true)
	c.Operate(t, 1, "key", "set-limit", id, "--none")
	want("1000", false)
}
