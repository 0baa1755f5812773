package edge_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter"
)

func TestIssuers_RefusalsSayWhy(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	e := apitest.Start(t, func(c *authapi.Config) { apitest.TrustIssuer(c, i) })
	cached := i.Token(nil)
	e.Want(e.VerifyBearer(cached), 200, "")
	e.Clock.Advance(time.Hour)
	for why, token := range map[string]string{
		`issuer "stranger" is not configured`:               i.Token(issuertest.M{"iss": "stranger"}),
		"must match exactly":                                i.Token(issuertest.M{"iss": i.Name + "/"}),
		`audience is "web"; expected one of ["orders-api"]`: i.Token(issuertest.M{"aud": "web"}),
		"expired at 2026-03-04T06:06:07Z":                   cached,
	} {
		a := e.VerifyBearer(token)
		e.Want(a, 401, "invalid_credential")
		if challenge := a.Header.Get("WWW-Authenticate"); !strings.Contains(a.Problem(t).Detail, why) || !strings.Contains(challenge, strings.ReplaceAll(why, `"`, "'")) {
			t.Errorf("got %s and %s, want %s", a.Body, challenge, why)
		}
	}
	i.Down.Store(true)
	a := e.VerifyBearer(i.Opaque(nil))
	if e.Want(a, 401, "issuer_unavailable"); a.Header.Get("Retry-After") == "" {
		t.Error("no Retry-After")
	}
}

// The token has every scope, and names a user and an organization that exist.
func TestIssuers_NoAccountHere(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, i)
		c.Auth.CookieSessions, c.Limit.Anonymous = true, apitest.Rule(1000)
	})
	own := apitest.SignedIn(t, e.Server, e.Cluster)
	token := i.Token(issuertest.M{"sub": "usr_1", "sid": "ses_1", "org": "org_ann", "scp": "*"})
	e.Want(e.VerifyBearer(token), 200, "")
	var document struct{ Paths map[string]map[string]any }
	if err := json.Unmarshal([]byte(e.Do("GET", "/openapi.json", "").Body), &document); err != nil {
		t.Fatal(err)
	}
	forbidden, parameter := 0, regexp.MustCompile(`\{\w+\}`)
	for path, methods := range document.Paths {
		for method := range methods {
			if method == "parameters" || strings.Contains(path, "/auth/verify") || strings.HasPrefix(path, "/api/v1/limits/") {
				continue
			}
			request := strings.ToUpper(method) + " " + parameter.ReplaceAllString(path, "org_ann") + " HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n"
			without, _ := e.Raw(request + "\r\n")
			with, _ := e.Raw(request + "Authorization: Bearer " + token + "\r\n\r\n")
			if with.Status == 403 && strings.Contains(with.Body, "another issuer") {
				forbidden++
			} else if with.Status != without.Status {
				t.Errorf("%s %s: %d %s, but %d without the token", method, path, with.Status, with.Body, without.Status)
			}
		}
	}
	if forbidden < 25 {
		t.Errorf("only %d operations were forbidden", forbidden)
	}
	e.Want(e.Do("GET", "/api/v1/auth/me", "", "Cookie", "sluice="+own), 200, "")
	e.Want(e.Do("GET", "/api/v1/auth/me", "", "Cookie", "sluice="+token), 401, "invalid_credential")
	e.Want(e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", token), 401, "invalid_credential")
	e.Want(e.Do("POST", "/oauth2/revoke", "token="+token, "Content-Type", "application/x-www-form-urlencoded"), 400, "unsupported_token_type")

	check := func(credential string) apitest.Answer {
		return e.Do("POST", "/api/v1/limits/check", `{"key":"k","limit":1,"window_seconds":60}`, "Authorization", "Bearer "+credential, "Content-Type", "application/json")
	}
	for n, credential := range []string{e.PutKey(nil, "limits:check"), token, i.Token(issuertest.M{"org": "org_1"}), i.Token(issuertest.M{"org": "org_1", "sub": "bob"})} {
		if a := check(credential); !strings.Contains(a.Body, fmt.Sprintf(`"allowed":%v`, n < 3)) {
			t.Errorf("check %d: %s", n, a.Body)
		}
	}
	customer := policy.TenantOf(e.Limits, i.Name+"\x02org_1")
	if issuer, name := e.Server.Credentials.ForeignCustomer(customer); issuer != i.Name || name != "org_1" {
		t.Errorf("the customer of the last checks is %q of %q", name, issuer)
	}
	e.Want(check(i.Token(issuertest.M{"scp": nil})), 403, "insufficient_scope")
}

func TestIssuers_Limits(t *testing.T) {
	t.Parallel()
	a, b := issuertest.Start(t, issuertest.Okta), issuertest.Start(t, issuertest.Okta)
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, a)
		apitest.TrustIssuer(c, b)
		c.Limit.User, c.Limit.Plans = apitest.Rule(2), map[string]limiter.Rule{"free": apitest.Rule(1), "gold": apitest.Rule(3)}
		c.Limit.Policies = []policy.Policy{{Name: "team", By: []policy.Dimension{policy.ByOrganization}, Rule: apitest.Rule(4)}}
	})
	for _, tt := range []struct {
		by     *issuertest.Issuer
		claims issuertest.M
		passes int
	}{
		{a, nil, 3}, {b, nil, 3}, {a, issuertest.M{"sub": "colleague"}, 1},
		{a, issuertest.M{"sub": "acme", "org": nil, "plan": "unknown"}, 2},
		{a, issuertest.M{"sub": "loner", "org": nil, "plan": []string{"free", "gold"}}, 3},
	} {
		for range tt.passes {
			e.Want(e.VerifyBearer(tt.by.Token(tt.claims)), 200, "")
		}
		e.Want(e.VerifyBearer(tt.by.Token(tt.claims)), 429, "")
	}
}

func TestIssuers_WhatIsIntrospected(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	e := apitest.Start(t, func(c *authapi.Config) { apitest.TrustIssuer(c, i) })
	own, known := apitest.SignedIn(t, e.Server, e.Cluster), i.Opaque(nil)
	for _, secret := range []string{own + ".", e.PutKey(nil, "*") + "x", "rt_secret"} {
		e.Want(e.VerifyBearer(secret), 401, "")
	}
	if n := i.Introspections.Load(); n != 0 {
		t.Errorf("%d of this cluster's credentials were sent to the issuer", n)
	}
	e.Want(e.VerifyBearer(known), 200, "")
	for n := range 50 {
		e.VerifyBearer(fmt.Sprint("made-up-", n))
	}
	e.Clock.Advance(time.Second)
	e.Want(e.VerifyBearer(known), 200, "")
	if n := i.Introspections.Load(); n != 2+30 {
		t.Errorf("%d requests, want 2 for the known token and the address's allowance of 30", n)
	}
	a := e.VerifyBearer(i.Opaque(nil))
	if e.Want(a, 429, "rate_limit_exceeded"); a.Header.Get("Retry-After") == "" || !strings.Contains(a.Body, "issuer.invalid_tokens") {
		t.Errorf("the refusal does not say why and for how long: %v %s", a.Header, a.Body)
	}
}

// Some issuers respond to a malformed token with an error, and not with active: false.
func TestIssuers_DeclinedQuestionsSpendTheAllowance(t *testing.T) {
	t.Parallel()
	for status, want := range map[int]int64{400: 30, 401: 30, 429: 50, 503: 50} {
		var asked atomic.Int64
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			asked.Add(1)
			w.WriteHeader(status)
		}))
		t.Cleanup(server.Close)
		i := issuertest.Start(t, issuertest.Okta)
		e := apitest.Start(t, func(c *authapi.Config) {
			apitest.TrustIssuer(c, i)
			c.Issuers[0].Introspection.URL = server.URL
		})
		for n := range 50 {
			e.VerifyBearer(fmt.Sprint("made-up-", n))
		}
		if got := asked.Load(); got != want {
			t.Errorf("an issuer that answers %d got %d requests, want %d", status, got, want)
		}
	}
}

func TestIssuers_UncheckedTokensSpendNothing(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	i.Down.Store(true)
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, i)
		c.Auth.Introspectors, c.Limit.APIKey, c.Limit.Anonymous = []string{"org_1"}, apitest.Rule(10000), apitest.Rule(10)
	})
	service := e.PutKey(nil, "*")
	for n := range 30 {
		for _, token := range []string{i.Token(nil), fmt.Sprint("made-up-", n)} {
			e.Want(e.VerifyBearer(token), 401, "issuer_unavailable")
			apitest.WantFields(t, e.VerifyKey(service, object{"credential": token, "ip": "192.0.2.1"}), object{"code": "issuer_unavailable"})
		}
	}
	e.Want(e.Visit(), 200, "")
}

func TestIssuers_ValidTokensNeedNoAnonymousLimit(t *testing.T) {
	t.Parallel()
	for _, limit := range []int64{0, 10} {
		i := issuertest.Start(t, issuertest.Okta)
		e := apitest.Start(t, func(c *authapi.Config) {
			apitest.TrustIssuer(c, i)
			c.Limit.Anonymous, c.Limit.User = apitest.Rule(limit), apitest.Rule(1000)
		})
		for range limit {
			e.Want(e.Visit(), 200, "")
		}
		for range 50 {
			e.Want(e.VerifyBearer(i.Opaque(nil)), 200, "")
		}
		e.Want(e.VerifyBearer(i.Token(nil)), 200, "")
		rotated := i.Sign("RS256", i.Key, issuertest.M{"kid": "second"}, i.JSON(i.Claims(nil)))
		for range 50 { // only one causes a fetch, so the others spend nothing
			e.Want(e.VerifyBearer(rotated), 429, "")
		}
		i.Publish("second", i.Key, nil)
		e.Clock.Advance(5 * time.Second)
		e.Want(e.VerifyBearer(rotated), 200, "")
	}
}

func TestIssuers_ServicesSpendOnlyTheirClientsAllowance(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, i)
		c.Auth.Introspectors, c.Limit.APIKey = []string{"org_1"}, apitest.Rule(10000)
	})
	service := e.PutKey(nil, "*")
	for n := range 50 {
		e.VerifyKey(service, object{"credential": fmt.Sprint("made-up-", n), "ip": "192.0.2.1"})
	}
	if n := i.Introspections.Load(); n != 30 {
		t.Errorf("%d requests to the issuer, want 30", n)
	}
	for _, tt := range []struct {
		check object
		code  string
	}{{object{"ip": "192.0.2.1"}, "rate_limit_exceeded"}, {object{"ip": "192.0.2.2"}, "valid"}, {object{}, "valid"}} {
		tt.check["credential"] = i.Opaque(nil)
		if got := e.VerifyKey(service, tt.check); got["code"] != tt.code {
			t.Errorf("%v: got %v, want %s", tt.check, got, tt.code)
		}
	}
	introspect := func(token string) apitest.Answer {
		return e.Do("POST", "/oauth2/introspect", "token="+url.QueryEscape(token), "X-API-Key", service, "Content-Type", "application/x-www-form-urlencoded")
	}
	for n := range 600 {
		e.Want(introspect(fmt.Sprint("unknown-", n)), 200, "")
	}
	apitest.WantFields(t, introspect(i.Opaque(nil)).Object(t), object{"active": true})
	apitest.WantFields(t, e.VerifyKey(service, object{"credential": i.Opaque(nil)}), object{"code": "valid"})
	e.Want(e.VerifyBearer(i.Opaque(nil)), 200, "")
	before := i.Introspections.Load()
	for n := range 40 {
		e.Do("POST", "/oauth2/revoke", fmt.Sprint("token=gone-", n), "X-API-Key", service, "Content-Type", "application/x-www-form-urlencoded")
	}
	if n := i.Introspections.Load() - before; n != 30 {
		t.Errorf("revocations caused %d requests to the issuer, want 30", n)
	}
}

func TestIssuers_Revoke(t *testing.T) {
	t.Parallel()
	a, b := issuertest.Start(t, issuertest.Auth0), issuertest.Start(t, issuertest.Okta)
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, a)
		apitest.TrustIssuer(c, b)
		c.Limit.Anonymous = apitest.Rule(1000)
	})
	tokens := []string{a.Token(nil), a.Token(nil), a.Opaque(nil), b.Token(issuertest.M{"jti": "7"}), apitest.SignedIn(t, e.Server, e.Cluster)}
	step := func(r operator.TokenRevocation, want string) {
		t.Helper()
		_, err := e.Server.Operator.RevokeToken(t.Context(), operator.Operator{}, r)
		var got []int
		for _, token := range tokens {
			got = append(got, e.VerifyBearer(token).Status)
		}
		if err != nil || fmt.Sprint(got) != want {
			t.Fatalf("got %v, %v; want %s", got, err, want)
		}
	}
	step(operator.TokenRevocation{Issuer: a.Name, TokenID: "7"}, "[200 200 200 200 200]")
	step(operator.TokenRevocation{Issuer: a.Name, Subject: "alice"}, "[401 401 401 200 200]")
	step(operator.TokenRevocation{Token: tokens[0]}, "[401 401 401 200 200]")
	step(operator.TokenRevocation{Issuer: a.Name, Subject: "alice", Undo: true}, "[401 200 200 200 200]")
	step(operator.TokenRevocation{Issuer: b.Name, TokenID: "7", Seconds: 60}, "[401 200 200 401 200]")
	e.Clock.Advance(time.Minute)
	step(operator.TokenRevocation{Token: tokens[2]}, "[401 200 401 200 200]")
	step(operator.TokenRevocation{Token: tokens[4]}, "[401 200 401 200 401]")
	for _, r := range []operator.TokenRevocation{
		{}, {Token: "x"}, {Token: e.PutKey(nil, "*")}, {Token: tokens[1], Undo: true}, {Issuer: "typo", Subject: "alice"}, {Issuer: a.Name, Subject: "a\x00"},
		{Issuer: a.Name, Subject: "a", TokenID: "b"}, {Issuer: a.Name, Subject: "a", Seconds: -1},
	} {
		if _, err := e.Server.Operator.RevokeToken(t.Context(), operator.Operator{}, r); err == nil || !strings.HasPrefix(err.Error(), "422") {
			t.Errorf("%+v: %v, want a 422", r, err)
		}
	}
	query := map[string]string{"limit": "3"}
	for _, want := range []int{3, 1} {
		page, err := e.Server.Operator.ListRevokedTokens(func(name string) string { return query[name] })
		if err != nil || len(page.Data) != want {
			t.Fatalf("page %+v, %v; want %d entries", page, err, want)
		}
		if page.NextCursor != nil {
			query["cursor"] = *page.NextCursor
		}
	}
	e.Cluster.Stale.Store(true)
	e.Want(e.VerifyBearer(a.Token(nil)), 503, "cluster_unavailable")
}

func TestIssuers_WebSockets(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	i.Publish("second", i.Key, nil)
	var cfg *authapi.Config
	e, _ := apitest.StartSocketGateway(t, func(c *authapi.Config, _ *route.Route) {
		apitest.TrustIssuer(c, i)
		cfg, c.Issuers[0].RefreshInterval = c, time.Second
	})
	ctx, cancel := context.WithTimeout(t.Context(), apitest.Timeout)
	defer cancel()
	dial := func(token string) *websocket.Conn {
		conn, _, err := websocket.Dial(ctx, "ws://"+e.Addr+"/api/v1/events/live", &websocket.DialOptions{HTTPHeader: http.Header{"Authorization": {"Bearer " + token}}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.CloseNow() })
		return conn
	}
	opaque, jwt := i.Opaque(nil), i.Token(nil)
	stays, inactive, revoked := dial(i.Opaque(nil)), dial(opaque), dial(jwt)
	rotated := dial(i.Sign("RS256", i.Key, issuertest.M{"kid": "second"}, i.JSON(i.Claims(nil))))
	if _, err := e.Server.Operator.RevokeToken(ctx, operator.Operator{}, operator.TokenRevocation{Token: jwt}); err != nil {
		t.Fatal(err)
	}
	apitest.WantEnd(t, revoked, "revoked")
	i.Withdraw(opaque)
	i.Withdraw("second")
	apitest.WantEnd(t, inactive, "no longer active")
	apitest.WantEnd(t, rotated, "its key is gone")
	if err := apitest.Echo(t, stays, "still here"); err != nil {
		t.Fatal(err)
	}
	live := cfg.Live()
	live.Issuers = nil
	if err := e.Server.SetLive(live); err != nil {
		t.Fatal(err)
	}
	apitest.WantEnd(t, stays, "its issuer is gone")
}

func TestIssuers_PlansCookiesAndIntrospectors(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	for _, introspector := range []string{"org_1", "org_2"} {
		e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, r *route.Route) {
			apitest.TrustIssuer(c, i)
			c.Auth.Introspectors, c.Auth.CookieSessions, c.Limit.Plans = []string{introspector}, true, map[string]limiter.Rule{"gold": apitest.Rule(100)}
			r.Cookies, r.Rules = true, []route.RouteRule{{Methods: []string{"*"}, Plans: []string{"gold"}}}
		})
		e.Want(e.Do("GET", "/api/v1/events", "", "Authorization", "Bearer "+i.Token(issuertest.M{"plan": nil})), 403, "forbidden")
		for _, token := range []string{i.Token(issuertest.M{"org": "org_1"}), i.Opaque(nil)} {
			a := e.Do("POST", "/oauth2/introspect", "token="+url.QueryEscape(token), "X-API-Key", e.PutKey(nil, "*"), "Content-Type", "application/x-www-form-urlencoded")
			if a.Status != 200 || strings.Contains(a.Body, i.Name) != (introspector == "org_1") {
				t.Errorf("introspector %s: %s", introspector, a.Body)
			}
			e.Want(e.Do("GET", "/api/v1/events", "", "Authorization", "Bearer "+token), 200, "")
			e.Want(e.Do("GET", "/api/v1/events", "", "Cookie", "sluice="+token), 401, "invalid_credential")
		}
	}
}

func TestIssuers_OwnCredentialsLackTheirScopes(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	for scope, status := range map[string]int{"Orders.Admin": 403, "read:orders": 403, "events": 403, "events:write": 200, "*": 200} {
		var cfg *authapi.Config
		e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, r *route.Route) {
			apitest.TrustIssuer(c, i)
			cfg, r.Rules = c, []route.RouteRule{{Methods: []string{"GET"}, Scopes: []string{scope}}, {Methods: []string{"POST"}, Scopes: []string{"events:read"}}}
		})
		own, live := []string{apitest.SignedIn(t, e.Server, e.Cluster), e.PutKey(nil, "*")}, cfg.Live()
		want := func(status int, credentials ...string) {
			t.Helper()
			for _, credential := range credentials {
				bearer := "Bearer " + credential
				e.Want(e.Do("GET", "/api/v1/events", "", "Authorization", bearer), status, "")
				e.Want(e.Do("POST", "/api/v1/events", "", "Authorization", bearer, "X-HTTP-Method-Override", "GET"), status, "") // both rules
				e.Want(e.Do("GET", "/api/v1/auth/verify?scope="+scope, "", "Authorization", bearer), status, "")
			}
		}
		want(200, i.Token(issuertest.M{"scp": scope + " events:read"}))
		want(status, append(own, i.Token(issuertest.M{"scp": "*"}))...)
		for range 2 { // with the issuer, then without
			if err := e.Server.SetLive(live); err != nil {
				t.Fatal(err)
			}
			want(status, own...)
			if !strings.Contains(scope, ":") { // other forms need an issuer
				break
			}
			live.Issuers, status = nil, 200
		}
	}
}

func TestIssuers_WebSocketWithoutExpEndsInAnOutage(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	var ahead atomic.Int64
	e, _ := apitest.StartSocketGateway(t, func(c *authapi.Config, _ *route.Route) {
		c.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		apitest.TrustIssuer(c, i)
	})
	ctx, cancel := context.WithTimeout(t.Context(), apitest.Timeout)
	defer cancel()
	header := http.Header{"Authorization": {"Bearer " + i.Opaque(issuertest.M{"exp": nil})}}
	conn, _, err := websocket.Dial(ctx, "ws://"+e.Addr+"/api/v1/events/live", &websocket.DialOptions{HTTPHeader: header})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.CloseNow()
	i.Down.Store(true)
	ahead.Store(int64(16 * time.Second))
	apitest.WantEnd(t, conn, "its issuer is down")
}

func TestIssuers_CheckShowsHeadersAndWhatIsLeftOut(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, i)
		c.Issuers[0].Headers = map[string]string{"X-Auth-Email": "email"}
	})
	r, err := e.Server.Edge.CheckCredential(i.Token(issuertest.M{"org": []string{"a", "b"}}))
	const want = `map[X-Auth-Email:alice@example.com] [the claim org must have a single value no configured plan is among ["gold"]]`
	if got := fmt.Sprint(r.Headers, r.LeftOut); got != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}
