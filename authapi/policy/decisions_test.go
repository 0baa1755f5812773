package policy_test

import (
	"sync"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

// Every decision counts once under its policy, whatever limit stands in the policy's place, and however many are made at once.
func TestDecisions_ByPolicy(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		c.Limit.Anonymous, c.Limit.APIKey = apitest.Rule(5), apitest.Rule(1000)
	})
	key := e.PutKey(nil, "events:read")
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 10 {
				e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", key)
			}
		})
	}
	for range 7 {
		e.Visit()
	}
	all.Wait()
	if got := apitest.Decisions(t, e.Server, "api_key"); got.Admitted != 40 || got.Refused != 0 {
		t.Errorf("api_key: got %+v, want 40 admitted", got)
	}
	if got := apitest.Decisions(t, e.Server, "anonymous"); got.Admitted != 5 || got.Refused != 2 {
		t.Errorf("anonymous: got %+v, want 5 admitted and 2 refused", got)
	}
	e.Limits.Undecided.Store(true)
	e.Visit()
	if got := apitest.Decisions(t, e.Server, "anonymous"); got.Undecided != 1 {
		t.Errorf("anonymous: got %+v, want 1 undecided", got)
	}
}
