package edge_test

import (
	"context"
	"fmt"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

var acmeCredits = quota.BalanceName{Organization: "org_1", Policy: "credits", By: quota.ByOwner, Subject: "acme"}

func ownedByAcme(k *state.APIKey) { k.Owner = "acme" }

func TestBalance_ForwardAuth(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.UseLog(t, c)
		c.Limit.APIKey = apitest.Rule(100)
		c.Routes = []route.Route{{PathPrefix: "/a", Rules: []route.RouteRule{
			{Methods: []string{"GET"}, Cost: 5, Anonymous: true}, {Methods: []string{"PUT"}, Free: true}, {Methods: []string{"POST"}, Scopes: []string{"events:write"}},
		}}}
		c.Limit.Policies = []policy.Policy{apitest.Balance("credits", policy.ByOwner), apitest.Slots("closed", 0, policy.ByKey)}
	})
	key := e.PutKey(ownedByAcme, "events:read")
	check := func(method string) apitest.Answer { return e.Described(method, "/a", "X-API-Key", key) }
	e.Want(check("GET"), 403, "insufficient_balance")
	e.Grant(acmeCredits, 7)
	e.Want(e.Described("GET", "/a"), 403, "insufficient_balance")
	e.Want(e.Described("GET", "/a", "X-API-Key", e.PutKey(nil, "*")), 403, "insufficient_balance")
	e.Want(e.Described("POST", "/a"), 401, "authentication_required")
	for _, status := range []int{200, 403} {
		a := check("GET")
		if e.WantLeft(a, status, "api_key=95"); a.Header.Get("X-Balance-Remaining") != "2" {
			t.Errorf("got %v, want a balance of 2", a.Header)
		}
	}
	if a := e.Server.Edge.CheckDescribed(&edge.Description{Method: "GET", Host: "example.com", Path: "/a"}); a.Status != 403 {
		t.Errorf("Envoy's check: got %d, want 403", a.Status)
	}
	e.Want(check("POST"), 403, "insufficient_scope")
	e.Want(check("PUT"), 200, "")
	e.Want(e.Send("GET", "/api/v1/health", key, nil), 200, "")
	e.Want(e.Send("GET", "/api/v1/auth/usage", key, nil), 200, "")
	if s := e.Statement(acmeCredits); s.Spent != 5 || s.Held != 0 {
		t.Errorf("got %+v, want 5 spent", s)
	}
}

func TestBalance_UnavailableUntilTheLogKeepsIt(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		c.Limits, c.Limit.Policies = apitest.LimitsWithoutLog(t, c.Clock), []policy.Policy{apitest.Balance("credits", policy.ByOwner)}
	})
	e.Want(e.Verify("X-API-Key", e.PutKey(ownedByAcme, "*")), 503, "cluster_unavailable")
}

// busyRequests returns a forward-auth check and a call of keys/verify for an owner with a large balance.
func busyRequests(tb testing.TB, p policy.Policy) map[string]*apitest.Hot {
	cfg, cluster, _, _ := apitest.NewConfig(func(c *authapi.Config) {
		apitest.UseLog(tb, c)
		c.Limit.APIKey, c.Limit.Policies = apitest.Rule(1e12), []policy.Policy{p}
	})
	srv, err := authapi.New(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := srv.Shutdown(context.Background()); err != nil {
			tb.Error(err)
		}
	})
	e := &apitest.API{Server: srv, Cluster: cluster}
	key := e.PutKey(ownedByAcme, "*")
	apitest.Grant(tb, cluster, acmeCredits, 1e12)
	body := fmt.Sprintf(`{"credential":%q}`, key)
	return map[string]*apitest.Hot{
		"check": apitest.NewHot(tb, srv.Handler(), "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-API-Key: "+key+"\r\n\r\n"),
		"keys": apitest.NewHot(tb, srv.Handler(), fmt.Sprintf("POST /api/v1/keys/verify HTTP/1.1\r\nHost: a\r\nX-API-Key: %s\r\n"+
			"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", e.PutKey(nil, "*"), len(body), body)),
	}
}

// BenchmarkBalance compares a balance with a further rate, and with the key's rate alone.
func BenchmarkBalance(b *testing.B) {
	for _, p := range []policy.Policy{
		apitest.PolicyBy("alone", apitest.Rule(1), policy.ByUser), apitest.PolicyBy("rate", apitest.Rule(1e12), policy.ByOwner),
		apitest.Balance("credits", policy.ByOwner),
	} {
		b.Run(p.Name, func(b *testing.B) {
			h := busyRequests(b, p)["check"]
			for b.Loop() {
				if status := h.Run(); status != 200 {
					b.Fatal(status)
				}
			}
		})
	}
}
