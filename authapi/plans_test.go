package authapi_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

func TestMembership_NeverLowersAndNeverPays(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ own, joined, want string }{
		{"", "free", "user=99 quota=49"},
		{"", "drip", "user=99 quota=49"},
		{"", "pro", "user=999 quota=49"},
		{"pro", "free", "user=999 quota=49"},
		{"free", "", "user=2 quota=49 trial=4"},
		{"free", "pro", "user=999 quota=49 trial=4"},
	} {
		t.Run(tt.own+" joins "+tt.joined, func(t *testing.T) {
			byOrganization := []authapi.Dimension{authapi.ByOrganization}
			e := newEdge(t, func(c *authapi.Config) {
				c.Limit.Plans = map[string]limiter.Rule{"free": rule(3), "drip": window(2, 1), "pro": rule(1000)}
				c.Limit.Policies = []authapi.Policy{
					{Name: "quota", By: byOrganization, Rule: rule(50)},
					{Name: "trial", By: byOrganization, Plans: []string{"free"}, Rule: rule(5)},
				}
			})
			token := signedIn(t, e.srv, e.cluster)
			e.organization("org_ann", tt.own)
			e.organization("org_1", tt.joined)
			e.join(person{id: "usr_1"}, "org_1", state.RoleViewer)
			e.want(e.verify("X-API-Key", e.key(nil)), 200, "") // so that org_1's quota differs from the user's
			e.wantLeft(e.verify("Authorization", "Bearer "+token), 200, tt.want)
		})
	}
}

// everyWay returns the answers to one request from the gateway, from each dialect of the check, and from the check that gRPC calls.
func (e *edge) everyWay(method, path string, headers ...string) map[string]answer {
	e.t.Helper()
	headers = slices.Clip(headers)
	d := &authapi.Description{Method: method, Host: "a.example", Path: path}
	for pair := range slices.Chunk(headers, 2) {
		if name := strings.ToLower(pair[0]); authapi.DescribedHeader(name) {
			d.Headers = append(d.Headers, authapi.HeaderPair{Name: name, Value: pair[1]})
		}
	}
	grpc := e.srv.CheckDescribed(d)
	return map[string]answer{
		"gateway":   e.do(method, path, "", append(headers, "Host", d.Host)...),
		"forwarded": e.described(method, path, headers...),
		"nginx":     e.do("GET", "/api/v1/auth/verify/nginx", "", append(headers, "X-Original-Method", method, "X-Original-URL", "https://a.example"+path)...),
		"envoy":     e.do(method, "/api/v1/auth/verify/envoy"+path, "", append(headers, "Host", d.Host)...),
		"gRPC":      {status: grpc.Status, body: string(grpc.Body)},
	}
}

// wantEveryWay checks the status and the problem code of the answers from everyWay.
func (e *edge) wantEveryWay(what string, answers map[string]answer, status int, code string) {
	e.t.Helper()
	for way, a := range answers {
		if a.status != status || code != "" && !strings.Contains(a.body, `"code":"`+code+`"`) {
			e.t.Errorf("%s, %s: got %d %s, want %d %s", what, way, a.status, a.body, status, code)
		}
	}
}

// cookieEcho starts an upstream that answers with the cookies that it got, and returns its URL.
func cookieEcho(t *testing.T) string {
	t.Helper()
	up := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Write([]byte(r.Header.Get("Cookie")))
	}))
	t.Cleanup(up.Close)
	return up.URL
}

func TestRulePlans(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) {
		c.Limit.Plans = map[string]limiter.Rule{"free": rule(1000), "pro": rule(1000)}
		c.Routes = []authapi.Route{{PathPrefix: "/"}, {PathPrefix: "/orders", Upstream: cookieEcho(t), Rules: []authapi.RouteRule{
			{Methods: []string{"GET"}},
			{Methods: []string{"PUT"}, Plans: []string{authapi.PlanNone}},
			{Methods: []string{"DELETE"}, Plans: []string{"pro"}},
			{Methods: []string{"*"}, Plans: []string{"pro", "free"}},
		}}}
	})
	p := e.register()
	for _, secret := range []string{p.token, e.createKey(p.token, p.org, "*")["key"].(string)} {
		for _, tt := range []struct {
			plan, method, override string
			status                 int
		}{
			{"", "GET", "", 200}, {"", "PUT", "", 200}, {"", "POST", "", 403}, {"", "GET", "POST", 403}, {"", "PUT", "POST", 403},
			{"free", "POST", "", 200}, {"free", "PUT", "", 403}, {"free", "POST", "DELETE", 403}, {"free", "POST", "PUT", 403},
			{"pro", "POST", "DELETE", 200}, {"removed", "POST", "", 403}, {"removed", "PUT", "", 200},
		} {
			e.organization(p.org, tt.plan)
			got := e.everyWay(tt.method, "/orders", "Authorization", "Bearer "+secret, "X-HTTP-Method-Override", tt.override)
			e.wantEveryWay(tt.plan+" "+tt.method+" "+tt.override, got, tt.status, map[int]string{403: "forbidden"}[tt.status])
		}
		e.want(e.described("POST", "/ORDERS", "Authorization", "Bearer "+secret), 403, "invalid_path")
		e.want(e.verify("X-Forwarded-Uri", "/orders", "Authorization", "Bearer "+secret), 403, "no_route")
	}
}

func TestRulePlans_WebSocketEndsWithThePlan(t *testing.T) {
	t.Parallel()
	e, _ := newSocketRoute(t, func(c *authapi.Config, r *authapi.Route) {
		c.Limit.Plans = map[string]limiter.Rule{"pro": rule(1000)}
		r.Rules[0].Plans = []string{"pro"}
	})
	e.organization("org_1", "pro")
	conn := e.mustSocket(e.key(nil, "*"))
	if _, err := e.srv.SetPlan(t.Context(), authapi.Operator{}, "org_1", ""); err != nil {
		t.Fatal(err)
	}
	wantEnd(t, conn, "without the plan")
}
