package keycheck_test

import (
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

func TestKeyVerify_AHoldThatMissesItsBalanceIsRefused(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		routes []string
		route  string
		missed bool
	}{"missed": {routes: []string{"chat"}, missed: true}, "named": {routes: []string{"chat"}, route: "chat"}, "at all routes": {}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := apitest.StartAccounts(t, func(c *authapi.Config) {
				apitest.UseLog(t, c)
				c.Routes = []route.Route{{Name: "chat", PathPrefix: "/chat", Rules: []route.RouteRule{{Methods: []string{"*"}}}}}
				credits := apitest.Balance("credits", policy.ByOwner)
				credits.Routes = tt.routes
				c.Limit.Policies = []policy.Policy{credits}
			})
			service, key := e.PutKey(nil, "*"), e.PutKey(func(k *state.APIKey) { k.Owner = "acme" }, "events:read")
			e.Grant(quota.BalanceName{Organization: "org_1", Policy: "credits", By: quota.ByOwner, Subject: "acme"}, 1000)
			check := object{"credential": key, "hold": 10}
			if tt.route != "" {
				check["route"] = tt.route
			}
			a := e.Send("POST", "/api/v1/keys/verify", service, check)
			if tt.missed {
				e.Want(a, 400, "invalid_request")
				return
			}
			apitest.WantFields(t, a.Object(t), object{"valid": true})
		})
	}
}
