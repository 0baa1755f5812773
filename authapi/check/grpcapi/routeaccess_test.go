package grpcapi_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/check/grpcapi"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
)

// This file compares every way in with a model of allowed_networks and forward_token. Only this package has all the ways.

// accessPaths are spellings, each with the routes that it can mean. The first is the route as sent.
var accessPaths = []struct {
	path   string
	routes []int
}{
	{"/x", []int{0}}, {"/administration", []int{0}}, {"/admin", []int{1}}, {"/%61dmin/x", []int{1}}, {"/admin/logs/1", []int{2}},
	{"/ADMIN", []int{0, 1}}, {"/admin.json", []int{0, 1}}, {"/admin;x", []int{0, 1}}, {"/admin%2Fx", []int{0, 1}},
	{"/admin//logs", []int{1, 2}}, {"/admin/Logs", []int{1, 2}}, {"/x%C3/y", []int{0, 1, 2}},
}

// accessCaller is a way to send a credential.
type accessCaller struct {
	name, query string
	headers     []string
	credential  string // for keys/verify
	foreign     bool   // credential is a valid token of another issuer
	kept        string // the application's own Authorization
	invalid     bool
}

// accessResult is a refusal's code, or the Authorization that the application gets.
type accessResult struct{ code, authorization string }

func pick[T any](rng *rand.Rand, list ...T) T { return list[rng.IntN(len(list))] }

func randomAccessRoutes(rng *rand.Rand, upstream string) (routes []route.Route) {
	for _, path := range []string{"/", "/admin", "/admin/logs"} {
		r := route.Route{
			Name: path, PathPrefix: path, Upstream: upstream, ForwardToken: rng.IntN(2) == 0,
			Credentials: []string{"x-api-key", "scheme:Bearer", "header:x-token", "query:token"},
			Rules:       []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}},
		}
		for range pick(rng, 0, 0, 1, 3) {
			network := pick(rng, "192.0.2.0/25", "192.0.2.128/32", "2001:db8::/32", "127.0.0.0/8", "0.0.0.0/0")
			r.AllowedNetworks = append(r.AllowedNetworks, netip.MustParsePrefix(network))
		}
		routes = append(routes, r)
	}
	return routes
}

// accessModel is the model. owned means that only Sluice fills Authorization.
func accessModel(routes []route.Route, meant []int, client string, who accessCaller) (want accessResult, owned bool) {
	addr, _ := netip.ParseAddr(strings.NewReplacer("::ffff:", "", "64:ff9b::", "").Replace(client))
	forwarding := 0
	for _, i := range meant {
		list := routes[i].AllowedNetworks
		if list != nil && !slices.ContainsFunc(list, func(p netip.Prefix) bool { return p.Contains(addr) }) {
			return accessResult{code: "network_not_allowed"}, false
		}
		if routes[i].ForwardToken {
			forwarding++
		}
	}
	switch {
	case who.invalid:
		return accessResult{code: "invalid_credential"}, false
	case forwarding == 0:
		want.authorization = who.kept
	case forwarding == len(meant) && who.foreign:
		want.authorization = "Bearer " + who.credential
	}
	return want, forwarding > 0
}

func accessCallers(e *apitest.API, i *issuertest.Issuer) []accessCaller {
	key, own, jwt, opaque := e.PutKey(nil), apitest.SignedIn(e.T, e.Server, e.Cluster), i.Token(nil), i.Opaque(nil)
	wrong := i.Token(issuertest.M{"aud": "other"})
	bearer := func(token string) []string { return []string{"Authorization", "bearer " + token} }
	return []accessCaller{
		{name: "anonymous"},
		{name: "anonymous with another scheme", headers: []string{"Authorization", "Digest x"}, kept: "Digest x"},
		{name: "key", headers: bearer(key), credential: key},
		{name: "key and unverified token", headers: append(bearer(wrong), "X-API-Key", key), credential: key, kept: "bearer " + wrong},
		{name: "own token", headers: bearer(own), credential: own},
		{name: "JWT", headers: bearer(jwt), credential: jwt, foreign: true},
		{name: "JWT in the query", query: "?token=" + jwt, credential: jwt, foreign: true},
		{name: "JWT and another scheme", headers: []string{"X-Token", jwt, "Authorization", "Digest x"}, credential: jwt, foreign: true, kept: "Digest x"},
		{name: "opaque token", headers: []string{"X-Token", "Bearer " + opaque}, credential: opaque, foreign: true},
		{name: "wrong token", headers: bearer(wrong), credential: wrong, invalid: true},
	}
}

// serveGRPC adds the gRPC listener to a server.
func serveGRPC(t *testing.T, api *authapi.Server) *service {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &service{t: t, server: grpcapi.New(api.GRPC(grpcapi.Config{})), conn: dial(t, ln.Addr().String())}
	go s.server.Serve(ln)
	t.Cleanup(func() {
		s.conn.Close()
		ctx, cancel := context.WithTimeout(context.Background(), apitest.Timeout)
		defer cancel()
		s.server.Shutdown(ctx)
	})
	return s
}

// throughEnvoy returns the result of a request that has reached Envoy from a trusted proxy.
func (s *service) throughEnvoy(t *testing.T, method, target string, headers []string) accessResult {
	sent := map[string]string{}
	for pair := range slices.Chunk(headers, 2) {
		sent[strings.ToLower(pair[0])] = pair[1]
	}
	resp := s.authorize(asked{method: method, host: "a.example", path: target, source: "127.0.0.1", headers: sent})
	if denied := resp.GetDeniedResponse(); denied != nil {
		return accessResult{code: fmt.Sprint(apitest.Answer{Body: denied.GetBody()}.Object(t)["code"])}
	}
	return accessResult{authorization: apply(sent, resp.GetOkResponse())["authorization"]}
}

func TestRouteAccess_EveryWayFollowsTheModel(t *testing.T) {
	t.Parallel()
	up := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header()["X-Got"] = r.Header["Authorization"]
	}))
	t.Cleanup(up.Close)
	i := issuertest.Start(t, issuertest.Okta)
	var live authapi.LiveConfig
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.TrustIssuer(c, i)
		c.Auth.Introspectors = []string{"org_1"}
		c.Limit.Anonymous, c.Limit.APIKey, c.Limit.User = apitest.Rule(1e6), apitest.Rule(1e6), apitest.Rule(1e6)
		live = c.Live()
	})
	envoy, callers, service := serveGRPC(t, e.Server), accessCallers(e, i), e.PutKey(nil, "tokens:introspect")
	for seed := range uint64(400) {
		rng := rand.New(rand.NewPCG(seed, 0))
		live.Routes = randomAccessRoutes(rng, up.URL)
		if err := e.Server.SetLive(live); err != nil {
			t.Fatal(err)
		}
		to, who, method := pick(rng, accessPaths...), pick(rng, callers...), pick(rng, "GET", "POST")
		client := pick(rng, "", "192.0.2.127", "192.0.2.128", "::ffff:192.0.2.1", "64:ff9b::192.0.2.1", "2001:db8::1", "2001:db9::1")
		// A trusted proxy's entry is the last one.
		headers := slices.Concat(who.headers, []string{"X-Forwarded-For", pick(rng, "", "192.0.2.1, ") + cmp.Or(client, "unknown")})
		what := fmt.Sprintf("seed %d, %s at %s from %q", seed, who.name, to.path, client)
		want, owned := accessModel(live.Routes, to.routes, client, who)

		for way, a := range e.EveryWay(method, to.path+who.query, headers...) {
			var got accessResult
			lines, set := a.Header["Authorization"]
			switch {
			case way == "gRPC":
				got = envoy.throughEnvoy(t, method, to.path+who.query, headers)
			case a.Status != http.StatusOK:
				got.code = a.Problem(t).Code
			case way == "gateway":
				got.authorization = strings.Join(a.Header["X-Got"], ",")
			case set != owned:
				t.Fatalf("%s, %s: the 200 has Authorization: %v, want %v", what, way, set, owned)
			case set:
				got.authorization = strings.Join(lines, ",")
			default: // it is up to the proxy
				got.authorization = who.kept
			}
			if got != want {
				t.Fatalf("%s, %s: got %+v, want %+v", what, way, got, want)
			}
		}
		if who.credential == "" {
			continue
		}
		body := apitest.Object{"credential": who.credential, "route": live.Routes[to.routes[0]].Name}
		if client != "" {
			body["ip"] = client
		}
		want, _ = accessModel(live.Routes, to.routes[:1], client, who)
		verdict := e.VerifyKey(service, body)
		if verdict["code"] != cmp.Or(want.code, "valid") {
			t.Fatalf("%s, keys/verify: got %v, want %+v", what, verdict, want)
		}
		kept := fmt.Sprint(verdict, e.Server.Edge.RequestLog().Find(requestlog.Filter{}, "", 8), e.Server.Edge.Refusals().Find(refusal.Filter{}))
		if strings.Contains(kept, who.credential) {
			t.Fatalf("%s: got the credential in a verdict, a record or a refusal, want it in none", what)
		}
	}
}

func TestAllowedNetworks_EnvoysOwnEntryIsNoProxy(t *testing.T) {
	t.Parallel()
	s := newService(t, func(c *authapi.Config) {
		routed(c)
		c.Routes[0].AllowedNetworks = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")}
	})
	for _, test := range []struct {
		source, list string
		passes       bool
	}{
		{"192.0.2.1", "", true}, {"192.0.2.1", "192.0.2.1", true}, {"192.0.2.1", "203.0.113.1,192.0.2.1", false},
		{"10.0.0.1", "", false}, {"10.0.0.1", "192.0.2.1,10.0.0.1", true}, {"a pipe", "", false},
	} {
		headers := map[string]string{"x-forwarded-proto": "https", "x-forwarded-for": test.list}
		resp := s.authorize(asked{method: "GET", host: "a.example", path: "/events", source: test.source, headers: headers})
		if passes := resp.GetOkResponse() != nil; passes != test.passes {
			t.Errorf("got %v, want %+v", resp, test)
		}
	}
}
