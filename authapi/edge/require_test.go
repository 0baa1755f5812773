package edge_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/edge"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy/route"
)

type rulesByRoute = map[string][]route.RouteRule

// requiring returns one rule for all methods.
func requiring(tables ...claimTable) []route.RouteRule {
	return []route.RouteRule{{Methods: []string{"*"}, Require: tables}}
}

func TestRequire_TokenForOtherRoutesSpendsNothing(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	s := startAccess(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, i)
		c.Limit.Anonymous, c.Limit.User, c.Issuers[0].Routes = apitest.Rule(1), apitest.Rule(2), claimTable{"*": {"mcp", "own", "ops"}}
	})
	s.apply(rulesByRoute{
		"app": nil, "mcp": nil, "own": requiring(claimTable{"iss": {"sluice"}}), "ops": requiring(claimTable{"iss": {i.Name}, "groups": {"sre"}}),
	})
	token := i.Token(nil)
	wantRefusedElsewhere := func() {
		for _, call := range []string{"GET /app", "GET /own", "GET " + apitest.CredentialCheck, "GET /api/v1/auth/me", "POST /api/v1/limits/check"} {
			method, path, _ := strings.Cut(call, " ")
			a := s.Do(method, path, "", "Authorization", "Bearer "+token)
			s.Want(a, 401, "invalid_credential")
			if got := a.Header.Get("WWW-Authenticate"); metadataURL(got) == "" {
				t.Errorf("%s: got %s, want resource_metadata", call, got)
			}
		}
		verdict := s.VerifyKey(s.service, apitest.Object{"credential": token, "ip": "127.0.0.1"})
		apitest.WantFields(t, verdict, apitest.Object{"valid": false, "code": "invalid_credential", "user_id": nil})
	}
	wantRefusedElsewhere()
	s.Want(s.Visit(), 200, "")
	s.Want(s.Visit(), 429, "")
	s.Want(s.Do("GET", "/mcp", "", "Authorization", "Bearer "+token), 200, "")
	s.Want(s.Do("GET", "/ops", "", "Authorization", "Bearer "+token), 403, "forbidden") // this one spends
	s.Want(s.Do("GET", "/mcp", "", "Authorization", "Bearer "+token), 429, "")
	wantRefusedElsewhere()
}

func TestRequire_SaysWhatTheTokenHas(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Entra)
	s := startAccess(t, func(c *authapi.Config) { apitest.TrustIssuer(c, i) })
	s.apply(rulesByRoute{"ops": requiring(claimTable{"iss": {i.Name}, "groups": {"sre"}})})
	for _, tt := range []struct {
		claims         issuertest.M
		detail, reason string
	}{
		{issuertest.M{"groups": []string{"/sre"}}, "groups claim", `its groups claim has ["/sre"]`},
		{issuertest.M{"groups": nil, "_claim_names": issuertest.M{"groups": "src1"}}, "group overage", "_claim_names"},
		{issuertest.M{"groups": nil, "hasgroups": true}, "group overage", "hasgroups"},
	} {
		token := i.Token(tt.claims)
		a := s.Do("GET", "/ops", "", "Authorization", "Bearer "+token)
		s.Want(a, 403, "forbidden")
		wantPart(t, "the refusal", a.Problem(t).Detail, tt.detail)
		report, err := s.Server.Edge.CheckCredential(token)
		if err != nil {
			t.Fatal(err)
		}
		ops := slices.IndexFunc(report.Rules, func(r edge.RuleReport) bool { return r.Route == "ops" })
		wantPart(t, "token check", report.Rules[ops].Reason, tt.reason)
	}
}

func TestRequire_OnlyOperatorsSeeTheValues(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	s := startAccess(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, i)
		c.Issuers[0].Routes = claimTable{"*": {"ops", "own"}}
	})
	own := claimTable{"iss": {"sluice"}}
	s.apply(rulesByRoute{"app": nil, "own": requiring(own), "ops": requiring(own, claimTable{"iss": {i.Name}, "groups": {"on-call"}})})
	for _, tt := range []struct{ path, detail, setting string }{
		{"/ops", "groups claim", `routes.ops.rules[0].require[1].groups = ["on-call"]`},
		{"/own", i.Name, `routes.own.rules[0].require.iss = ["sluice"]`},
		{"/app", i.Name, fmt.Sprintf(`auth.issuers.%q.routes = ["ops", "own"]`, i.Name)},
	} {
		a := s.Do("GET", tt.path, "", "Authorization", "Bearer "+i.Token(nil))
		if got := a.Problem(t).Detail; !strings.Contains(got, tt.detail) {
			t.Errorf("%s: got %q, want %q", tt.path, got, tt.detail)
		}
		if got := fmt.Sprint(a, s.Do("GET", resourceDocument+tt.path, "")); strings.Contains(got, "on-call") {
			t.Errorf("%s: got %s, want no group in it", tt.path, got)
		}
		found := s.Server.Edge.Refusals().Find(refusal.Filter{User: "alice", Request: a.Header.Get("X-Request-Id")})
		if got := fmt.Sprint(found); !strings.Contains(got, tt.setting) {
			t.Errorf("%s: got the refusals %s, want %s", tt.path, got, tt.setting)
		}
	}
}

func TestRequire_CheckWithoutAMethodNeedsEqualRules(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	s := startAccess(t, func(c *authapi.Config) { apitest.TrustIssuer(c, i) })
	get := route.RouteRule{Methods: []string{"GET"}, Require: []claimTable{{"iss": {i.Name}, "sub": {"alice"}}}}
	for writer, want := range map[string]struct{ check, verify int }{"alice": {200, 200}, "bob": {403, 422}} {
		s.apply(rulesByRoute{"ops": {get, requiring(claimTable{"iss": {i.Name}, "sub": {writer}})[0]}})
		s.Want(s.Verify("X-Forwarded-Uri", "/ops", "Authorization", "Bearer "+i.Token(nil)), want.check, "")
		s.Want(s.Send("POST", apitest.KeyVerifyPath, s.service, apitest.Object{"credential": i.Token(nil), "route": "ops"}), want.verify, "")
	}
}

// Another cluster without a public URL calls itself "sluice".
func TestRequire_NoOtherIssuerIsSluice(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	s := startAccess(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, i)
		c.PublicURL, c.Issuers[0].Issuer, c.Issuers[0].JWKSURL = "https://auth.example", "sluice", i.JWKSURL
	})
	s.apply(rulesByRoute{"app": nil, "own": requiring(claimTable{"iss": {"sluice"}})})
	other := "Bearer " + i.Token(issuertest.M{"iss": "sluice"})
	s.Want(s.Described("GET", "/app", "Authorization", other), 200, "")
	s.Want(s.Described("GET", "/own", "Authorization", other), 401, "invalid_credential")
	s.Want(s.Described("GET", "/own", "Authorization", "Bearer "+apitest.SignedIn(t, s.Server, s.Cluster)), 200, "")
}

func TestRequire_ChangesWhileTheIssuerIsDown(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	var ahead atomic.Int64
	s := startAccess(t, func(c *authapi.Config) {
		c.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		apitest.TrustIssuer(c, i)
	})
	require := func(claim string, values ...string) {
		s.apply(rulesByRoute{"ops": requiring(claimTable{"iss": {i.Name}, claim: values})})
		s.awaitStreamCheck()
	}
	require("sub", "alice")
	opaque, jwt := i.Opaque(nil), i.Token(issuertest.M{"exp": time.Now().Add(time.Minute).Unix()})
	socket, events := s.mustDial(webSocket, "/ops", opaque), s.mustDial(eventStream, "/ops", jwt)
	running := s.mustDial(streamedResult, "/ops", i.Token(issuertest.M{"email": nil}))
	i.Down.Store(true)

	s.live.Issuers[0].Routes = claimTable{"*": {"ops"}}
	require("sub", "bob", "ali*")
	s.wantOpen("other values and routes", socket)
	s.Want(s.Do("GET", "/ops", "", "Authorization", "Bearer "+opaque), 200, "")

	require("email", "alice@example.com")
	s.wantClosed("an opaque token whose claim is not known", socket)
	s.Want(s.Do("GET", "/ops", "", "Authorization", "Bearer "+opaque), 401, "issuer_unavailable")

	s.awaitStreamCheck()
	ahead.Store(int64(61 * time.Second))
	s.awaitStreamCheck()
	s.awaitStreamCheck() // the first check has ended by now
	s.wantOpen("a stream that outlasts its token", events)
	s.wantOpen("a response that the previous rule has admitted", running)
}

func TestResourceMetadata_LeadsToATokenThatPasses(t *testing.T) {
	t.Parallel()
	const origin = "https://api.example.com"
	shop, staff := issuertest.Start(t, issuertest.Okta), issuertest.Start(t, issuertest.Okta)
	s := startAccess(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, shop)
		apitest.TrustIssuer(c, staff)
		c.PublicURL = origin
		c.Issuers[0].Audience, c.Issuers[0].Routes = []string{"api", origin + "/mcp"}, claimTable{origin + "/mcp": {"mcp"}}
		c.Issuers[1].Audience, c.Issuers[1].Routes = []string{origin + "/ops", origin + "/both/", origin + "/app/"}, claimTable{"*": {"ops", "both"}}
	})
	s.apply(rulesByRoute{
		"app": nil, "mcp": nil, "both": nil, "own": requiring(claimTable{"iss": {"sluice"}}),
		"ops": {{Methods: []string{"GET"}, Anonymous: true}, requiring(claimTable{"iss": {staff.Name}})[0]},
	})
	for _, tt := range []struct {
		path, resource string
		servers        []string
	}{
		{"/mcp", "/mcp", []string{shop.Name}},
		{"/mcp/", "/mcp", []string{shop.Name}},
		{"/mcp/tools", "/mcp/tools", []string{shop.Name}},
		{"/ops/", "/ops", []string{staff.Name}},
		{"/both", "/both/", []string{staff.Name, shop.Name}},
		{"/both/x", "/both/x", []string{shop.Name, staff.Name}},
		{"/app", "/app", []string{shop.Name}},
		{"/own", "/own", []string{origin}},
		{"", "", []string{shop.Name}},
	} {
		doc := s.Do("GET", resourceDocument+tt.path, "", "Host", "api.example.com").Object(t)
		if got, want := fmt.Sprint(doc["resource"], doc["authorization_servers"]), fmt.Sprint(origin+tt.resource, tt.servers); got != want {
			t.Errorf("%q: got %s, want %s", tt.path, got, want)
		}
	}
}
