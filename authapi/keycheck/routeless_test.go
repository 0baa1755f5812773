package keycheck_test

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// routelessWarnings counts the lines of a log that warn of a hold without a route.
type routelessWarnings struct{ atomic.Int64 }

func (w *routelessWarnings) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "name route and method") && strings.Contains(string(line), "policy=credits") {
		w.Add(1)
	}
	return len(line), nil
}

func TestKeyVerify_AHoldThatMissesItsBalanceIsLogged(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		routes []string
		route  string
		want   int64
	}{"missed": {routes: []string{"chat"}, want: 1}, "named": {routes: []string{"chat"}, route: "chat"}, "at all routes": {}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var warnings routelessWarnings
			e := apitest.StartAccounts(t, func(c *authapi.Config) {
				apitest.UseLog(t, c)
				c.Logger = slog.New(slog.NewTextHandler(&warnings, nil))
				c.Routes = []authapi.Route{{Name: "chat", PathPrefix: "/chat", Rules: []authapi.RouteRule{{Methods: []string{"*"}}}}}
				credits := apitest.Balance("credits", authapi.ByOwner)
				credits.Routes = tt.routes
				c.Limit.Policies = []authapi.Policy{credits}
			})
			service, key := e.PutKey(nil, "*"), e.PutKey(func(k *state.APIKey) { k.Owner = "acme" }, "events:read")
			e.Grant(quota.BalanceName{Organization: "org_1", Policy: "credits", By: quota.ByOwner, Subject: "acme"}, 1000)
			check := object{"credential": key, "hold": 10}
			if tt.route != "" {
				check["route"] = tt.route
			}
			for range 2 {
				apitest.WantFields(t, verifyKeys(e, service, check)[0], object{"valid": true})
			}
			if got := warnings.Load(); got != tt.want {
				t.Errorf("got %d warnings, want %d", got, tt.want)
			}
		})
	}
}
