//go:build !race

package policy_test

import (
	"fmt"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

func TestTerms_AllocateNothing(t *testing.T) {
	t.Run("rate", func(t *testing.T) { wantNoAllocations(t, apitest.Rule(1e9)) })
	t.Run("quota", func(t *testing.T) { wantNoAllocations(t, apitest.Monthly(1e9)) })
}

func wantNoAllocations(t *testing.T, basic limiter.Rule) {
	s := newShop(t, func(c *authapi.Config, month *policy.Policy) {
		planned := *month
		planned.Name, planned.PlanLimits, planned.Methods = "planned", map[string]int64{"pro": 1e9}, []string{"GET"}
		planned.Prices = []price.Row{{Tags: []string{"s*"}, Cost: new(int64(2))}, {Routes: []string{"geo"}, Cost: new(int64(3))}}
		c.Limit.APIKey, c.Limit.Policies = basic, []policy.Policy{planned}
	})
	s.setOwner(object{"plan": "pro", "anchor_day": 15, "time_zone": "Europe/Berlin", "overrides": []object{
		{"policy": "month", "limit": 1e9}, {"policy": "api_key", "limit": 1e9},
	}})
	const check = "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-API-Key: %s\r\nX-Forwarded-Uri: /geo\r\nX-Forwarded-Method: %s\r\n\r\n"
	planless := s.PutKey(func(*state.APIKey) {})
	s.Want(s.VerifyBearer(planless), 200, "") // a node reads the state for a quota that it has never spent from
	body := apitest.Encode(object{"credential": s.key, "route": "geo", "method": "GET", "tag": "small"})
	for name, request := range map[string]string{
		"paid":        fmt.Sprintf(check, s.key, "GET"),
		"free":        fmt.Sprintf(check, s.key, "DELETE"),
		"basic, free": fmt.Sprintf(check, planless, "DELETE"),
		"keys/verify": fmt.Sprintf("POST /api/v1/keys/verify HTTP/1.1\r\nHost: a\r\nX-API-Key: %s\r\nContent-Length: %d\r\n\r\n%s", s.backend, len(body), body),
	} {
		hot, status := apitest.NewHot(t, s.Server.Handler(), request), 0
		if n := testing.AllocsPerRun(200, func() { status = hot.Run() }); n != 0 || status != 200 {
			t.Errorf("%s: status %d with %v allocations", name, status, n)
		}
	}
}

func TestChosen_AllocatesNothing(t *testing.T) {
	e := startTenants(t, func(c *authapi.Config) {
		c.Routes[1].NoBasicLimit = true
		c.Routes = c.Routes[:2] // no route has a host, so the check needs no site
		c.Limit.Policies[0].Rule = apitest.Rule(1e9)
		c.Limit.Policies = append(c.Limit.Policies, apitest.PolicyBy("keys", apitest.Rule(1e9), policy.ByKey))
	}, "host", "header:X-Tenant", "header:X-Real-IP", "path:tenant")
	const check = "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-API-Key: %s\r\nX-Tenant: acme\r\n" +
		"X-Forwarded-Host: A.example\r\nX-Forwarded-Uri: %s\r\nX-Forwarded-Method: GET\r\n\r\n"
	for _, path := range []string{"/t/Acme/x", "/t/%41cme/x"} {
		hot, status := apitest.NewHot(t, e.Server.Handler(), fmt.Sprintf(check, e.PutKey(nil), path)), 0
		if n := testing.AllocsPerRun(200, func() { status = hot.Run() }); n != 0 || status != 200 {
			t.Errorf("%s: status %d with %v allocations, want 200 with none", path, status, n)
		}
	}
}
