package edge_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

func TestLimits_AnonymousEleventhIsRefused(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, nil)
	for i := range 10 {
		a := e.Visit()
		e.Want(a, 200, "")
		apitest.WantHeaders(t, a)
		if got, want := a.Header.Get("X-RateLimit-Remaining"), fmt.Sprint(9-i); got != want {
			t.Fatalf("request %d: remaining %s, want %s", i+1, got, want)
		}
	}
	a := e.Visit()
	e.Want(a, 429, "rate_limit_exceeded")
	apitest.WantHeaders(t, a)
	for name, want := range map[string]string{
		"Retry-After":           "53",
		"X-RateLimit-Limit":     "10",
		"X-RateLimit-Remaining": "0",
		"X-RateLimit-Reset":     "1772600820",
		"X-RateLimit-Window":    "60",
		"RateLimit-Policy":      `"anonymous";q=10;w=60`,
		"RateLimit":             `"anonymous";r=0;t=53;a=0;w=53`,
	} {
		if got := a.Header.Get(name); got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
	}
	if !strings.Contains(a.Body, `"retry_after":53`) || !strings.Contains(a.Body, `"violated-policies":["anonymous"]`) {
		t.Errorf("body %s lacks retry_after or violated-policies", a.Body)
	}
	e.Clock.Advance(time.Minute)
	e.Want(e.Visit(), 200, "")
}

func TestCredential_GoodOneIsNeverRefusedForItsAddress(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, nil)
	for range 11 {
		e.Do("GET", "/nowhere", "")
	}
	e.Want(e.Do("GET", "/nowhere", ""), 429, "rate_limit_exceeded")
	key := e.PutKey(nil, "events:read")
	a := e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", key)
	e.Want(a, 200, "")
	if got := a.Header.Get("RateLimit-Policy"); got != `"api_key";q=100;w=60` {
		t.Errorf("RateLimit-Policy = %q", got)
	}
	if a.Header.Get("X-RateLimit-Remaining") != "99" {
		t.Errorf("remaining %s, want 99", a.Header.Get("X-RateLimit-Remaining"))
	}
}

func TestCredential_AnEmptyPlaceHoldsNone(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		open := []route.RouteRule{{Methods: []string{"GET"}, Anonymous: true, Cost: 1}}
		c.Routes = []route.Route{
			{Name: "usual", PathPrefix: "/usual", Rules: open},
			{Name: "named", PathPrefix: "/named", Rules: open, Credentials: []string{"x-api-key", "authorization", "header:X-Token", "query:key"}},
		}
	})
	key := e.PutKey(nil)
	for _, uri := range []string{"/usual", "/named", "/named?key="} {
		for _, empty := range []string{"X-API-Key", "Authorization", "X-Token"} {
			for name, sent := range map[string][2]string{
				"Accept": {"*/*", "anonymous"}, "X-API-Key": {key, "api_key"}, "Authorization": {"Bearer " + key, "api_key"},
			} {
				if name == empty {
					continue
				}
				if a := e.Described("GET", uri, empty, "", name, sent[0]); a.Header.Get("X-Auth-Method") != sent[1] {
					t.Errorf("%s with %s and an empty %s: got %d %s, want to pass as %s", uri, name, empty, a.Status, a.Body, sent[1])
				}
			}
		}
	}
	e.Want(e.Verify("X-API-Key", key, "Authorization", "Bearer"), 200, "")
}

func TestCredential_FailedSpendsFromTheAddress(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, nil)
	good := e.PutKey(nil)
	mistyped := good[:len(good)-1] + map[bool]string{true: "1", false: "0"}[good[len(good)-1] == '0']
	for i, headers := range [][]string{
		{"X-API-Key", mistyped}, {"X-API-Key", "sk_live_x"}, {"X-API-Key", "nonsense"}, {"Authorization", "Bearer " + mistyped},
		{"Authorization", "Basic YTpi"}, {"Authorization", "Bearer"}, {"Authorization", "Bearer a.b.c"}, {"Authorization", "Bearer a b"},
	} {
		a := e.Do("GET", "/api/v1/auth/verify", "", headers...)
		e.Want(a, 401, "invalid_credential")
		apitest.WantHeaders(t, a)
		if got := a.Header.Get("X-RateLimit-Remaining"); got != fmt.Sprint(9-i) {
			t.Errorf("%v: remaining %s, want %d", headers, got, 9-i)
		}
		if got := a.Header.Get("WWW-Authenticate"); got != `Bearer realm="sluice", error="invalid_token"` {
			t.Errorf("%v: WWW-Authenticate = %q", headers, got)
		}
		if a.Header.Get("X-Auth-Method") != "" {
			t.Errorf("identity headers on a 401")
		}
	}
	if e.Cluster.CatchUps() != 0 {
		t.Errorf("%d catch-ups for credentials that are not well-formed", e.Cluster.CatchUps())
	}
	e.Do("GET", "/", "")
	e.Do("GET", "/", "")
	e.Want(e.Do("GET", "/", "", "X-API-Key", mistyped), 429, "rate_limit_exceeded")
}

func TestCredential_UnknownKeyCatchesUpOnce(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, nil)
	e.PutOrganization("org_1", "")
	secret, record := apitest.NewKey("events:read")
	e.Cluster.OnCatchUp = func() { e.Cluster.PutKey(record) }
	a := e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", secret)
	e.Want(a, 200, "")
	if a.Header.Get("X-RateLimit-Remaining") != "99" {
		t.Errorf("remaining %s, want 99", a.Header.Get("X-RateLimit-Remaining"))
	}
	unknown, _ := apitest.NewKey()
	a = e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", unknown)
	e.Want(a, 401, "invalid_credential")
	if got := e.Cluster.CatchUps(); got != 2 {
		t.Errorf("%d catch-ups, want one for each unknown key", got)
	}
	if a.Header.Get("X-RateLimit-Remaining") != "9" {
		t.Errorf("the address has %s left, want 9", a.Header.Get("X-RateLimit-Remaining"))
	}
	for range 9 {
		e.Do("GET", "/", "")
	}
	e.Want(e.Do("GET", "/", "", "X-API-Key", unknown), 429, "rate_limit_exceeded")
	if got := e.Cluster.CatchUps(); got != 3 {
		t.Errorf("%d catch-ups, want one more: the key of an exhausted address may be new too", got)
	}
}

func TestCredential_IgnoredKeysCatchUpWithinABound(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	unknown, _ := apitest.NewKey()
	for range 15 {
		e.Want(e.Do("POST", "/api/v1/auth/login", "{", "X-API-Key", unknown, "Content-Type", "application/json"), 400, "invalid_json")
	}
	if got := e.Cluster.CatchUps(); got != 10 {
		t.Errorf("%d catch-ups, want the 10 of the limit for unknown credentials", got)
	}
}

func TestCredential_CatchUpFails(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, nil)
	e.Cluster.SetUnavailable(state.ErrUnavailable)
	unknown, _ := apitest.NewKey()
	a := e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", unknown)
	e.Want(a, 503, "cluster_unavailable")
	apitest.WantHeaders(t, a)
	if a.Header.Get("Retry-After") == "" || a.Header.Get("X-RateLimit-Remaining") != "10" {
		t.Errorf("Retry-After %q, remaining %q, want one and 10", a.Header.Get("Retry-After"), a.Header.Get("X-RateLimit-Remaining"))
	}
}

func TestCredential_Stale(t *testing.T) {
	t.Parallel()
	for _, serve := range []bool{false, true} {
		e := apitest.Start(t, func(c *authapi.Config) { c.Auth.ServeStale = serve })
		key := e.PutKey(nil)
		e.Want(e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", key), 200, "")
		fresh := e.PutKey(nil)
		e.Cluster.Stale.Store(true)
		for _, k := range []string{key, fresh} {
			a := e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", k)
			if serve {
				e.Want(a, 200, "")
				continue
			}
			e.Want(a, 503, "cluster_unavailable")
			apitest.WantHeaders(t, a)
			if a.Header.Get("Retry-After") == "" {
				t.Error("no Retry-After")
			}
		}
		e.Want(e.Visit(), 200, "")
		e.Want(e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", "sk_live_x"), 401, "invalid_credential")
		if !serve {
			e.Cluster.Stale.Store(false)
			a := e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", key)
			if a.Header.Get("X-RateLimit-Remaining") != "98" {
				t.Errorf("remaining %s, want 98: refused for staleness spends nothing", a.Header.Get("X-RateLimit-Remaining"))
			}
		}
	}
}

func TestCredential_KeyStates(t *testing.T) {
	t.Parallel()
	now := apitest.Epoch.UnixMilli()
	for _, tt := range []struct {
		name   string
		change func(*state.APIKey)
		status int
	}{
		{"live", nil, 200},
		{"revoked", func(k *state.APIKey) { k.RevokedAt = now }, 401},
		{"expired", func(k *state.APIKey) { k.ExpiresAt = now }, 401},
		{"not expired", func(k *state.APIKey) { k.ExpiresAt = now + 1 }, 200},
		{"rotated, in grace", func(k *state.APIKey) { k.PreviousHash, k.Hash, k.PreviousUntil = k.Hash, make([]byte, 32), now+1 }, 200},
		{"rotated, dead", func(k *state.APIKey) { k.PreviousHash, k.Hash, k.PreviousUntil = k.Hash, make([]byte, 32), now }, 401},
		{"rotated at once", func(k *state.APIKey) { k.PreviousHash, k.Hash = k.Hash, make([]byte, 32) }, 401},
		{"organization gone", func(k *state.APIKey) { k.OrganizationID = "org_gone" }, 401},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			e := apitest.Start(t, nil)
			key := e.PutKey(tt.change)
			a := e.Do("GET", "/api/v1/auth/verify", "", "Authorization", "bearer "+key)
			if a.Status != tt.status {
				t.Errorf("status %d, want %d; %s", a.Status, tt.status, a.Body)
			}
			if e.Cluster.CatchUps() != 0 {
				t.Errorf("%d catch-ups for a known key", e.Cluster.CatchUps())
			}
		})
	}
}

func TestCredential_CacheHoldsForTheEpochAndTheTime(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, nil)
	var record state.APIKey
	key := e.PutKey(func(k *state.APIKey) { k.ExpiresAt = apitest.Epoch.Add(time.Minute).UnixMilli(); record = *k })
	verify := func() int { return e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", key).Status }
	if got := verify(); got != 200 {
		t.Fatalf("status %d, want 200", got)
	}
	e.Clock.Advance(time.Minute - time.Millisecond)
	if got := verify(); got != 200 {
		t.Fatalf("status %d just before the expiry, want 200", got)
	}
	e.Clock.Advance(time.Millisecond)
	if got := verify(); got != 401 {
		t.Fatalf("status %d at the expiry, want 401", got)
	}
	record.ExpiresAt = 0
	e.Cluster.PutKey(record)
	if got := verify(); got != 200 {
		t.Fatalf("status %d after the expiry was lifted, want 200", got)
	}
	record.RevokedAt = 1
	e.Cluster.PutKey(record)
	if got := verify(); got != 401 {
		t.Fatalf("status %d after the revocation, want 401", got)
	}
}

func TestCredential_TwoAtOnce(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) { c.Limit.Anonymous = apitest.Rule(100) })
	a, b := e.PutKey(nil), e.PutKey(nil)
	bad := e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", a, "Authorization", "Bearer "+b)
	e.Want(bad, 400, "invalid_request")
	apitest.WantHeaders(t, bad)
	e.Want(e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", a, "Authorization", "Bearer "+a), 200, "")
	e.Want(e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", a, "X-API-Key", a), 400, "invalid_request")
	e.Want(e.Do("GET", "/api/v1/auth/verify", "", "Authorization", "Bearer "+a, "Authorization", "Bearer "+b), 400, "invalid_request")
	e.Want(e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", a, "Authorization", "Basic YTpi"), 400, "invalid_request")
}

func TestLimits_KeyPlanAndOwnRule(t *testing.T) {
	t.Parallel()
	plans := func(c *authapi.Config) {
		c.Limit.Plans = map[string]limiter.Rule{"gold": apitest.Rule(5000), "slow": apitest.Rule(3)}
	}
	for _, tt := range []struct {
		plan string
		own  int64
		want string
	}{
		{"", 0, "100"}, {"gold", 0, "5000"}, {"slow", 0, "3"}, {"unheard-of", 0, "100"}, {"gold", 7, "7"},
	} {
		e := apitest.Start(t, plans)
		e.PutOrganization("org_1", tt.plan)
		key := e.PutKey(func(k *state.APIKey) {
			if tt.own > 0 {
				k.RateLimit, k.RateWindow = tt.own, 30
			}
		})
		a := e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", key)
		e.Want(a, 200, "")
		if got := a.Header.Get("X-RateLimit-Limit"); got != tt.want {
			t.Errorf("plan %q, own %d: limit %s, want %s", tt.plan, tt.own, got, tt.want)
		}
	}
}

func TestErrors_CarryTheHeaders(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) { c.Limit.Anonymous = apitest.Rule(1000) })
	big := strings.Repeat("a", 17<<10)
	for _, tt := range []struct {
		name    string
		request string
		status  int
		code    string
	}{
		{"unknown path", "GET /nowhere HTTP/1.1\r\nHost: a\r\n\r\n", 404, "not_found"},
		{"root", "GET / HTTP/1.1\r\nHost: a\r\n\r\n", 404, "not_found"},
		{"wrong method", "POST /api/v1/health HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n", 405, "method_not_allowed"},
		{"dot segments", "GET /api/../api/v1/health HTTP/1.1\r\nHost: a\r\n\r\n", 400, "invalid_path"},
		{"escaped slash", "GET /api%2fv1/health HTTP/1.1\r\nHost: a\r\n\r\n", 400, "invalid_path"},
		{"double slash", "GET //api/v1/health HTTP/1.1\r\nHost: a\r\n\r\n", 400, "invalid_path"},
		{"semicolon", "GET /api/v1/health;a HTTP/1.1\r\nHost: a\r\n\r\n", 400, "invalid_path"},
		{"asterisk", "OPTIONS * HTTP/1.1\r\nHost: a\r\n\r\n", 400, "invalid_path"},
		{"header too long", "GET / HTTP/1.1\r\nHost: a\r\nX-A: " + big + "\r\n\r\n", 431, "headers_too_large"},
		{"no HTTP", "nonsense\r\n\r\n", 400, "malformed_request"},
		{"two lengths", "POST /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab", 400, "malformed_request"},
		{"length and chunked", "POST /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400, "malformed_request"},
		{"chunked and length", "POST /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\nContent-Length: 4\r\n\r\n0\r\n\r\n", 400, "malformed_request"},
		{"length and identity", "POST /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\nTransfer-Encoding: identity\r\n\r\nabcd", 400, "malformed_request"},
		{"chunked twice", "POST /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400, "malformed_request"},
		{"chunked in disguise", "POST /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: xchunked\r\n\r\n0\r\n\r\n", 400, "malformed_request"},
		{"chunked in HTTP/1.0", "POST /api/v1/auth/verify HTTP/1.0\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400, "malformed_request"},
		{"space before colon", "POST /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nContent-Length : 4\r\n\r\nabcd", 400, "malformed_request"},
		{"negative length", "POST /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nContent-Length: -1\r\n\r\n", 400, "malformed_request"},
		{"two content types", "POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Type: text/plain\r\nContent-Length: 2\r\n\r\n{}", 400, "malformed_request"},
		{"one content type twice", "POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}", 400, "invalid_request"},
		{"no type", "POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{}", 422, "invalid_input"},
		{"a form", "POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 2\r\n\r\n{}", 415, "unsupported_media_type"},
		{"another charset", "POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Type: application/json; charset=latin1\r\nContent-Length: 2\r\n\r\n{}", 415, "unsupported_media_type"},
		{"compressed", "POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Encoding: gzip\r\nContent-Length: 2\r\n\r\n{}", 415, "unsupported_media_type"},
		{"not JSON", "POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Type: application/json;charset=UTF-8\r\nContent-Length: 2\r\n\r\n{x", 400, "invalid_json"},
		{"broken chunks", "POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", 400, "invalid_body"},
		{"another host in the target", "GET http://b/api/v1/health HTTP/1.1\r\nHost: a\r\n\r\n", 400, "malformed_request"},
		{"the same host in the target", "GET http://a/nowhere HTTP/1.1\r\nhost:  A \r\n\r\n", 404, "not_found"},
		{"two hosts", "GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n", 400, "malformed_request"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			a, err := e.Raw(tt.request)
			if err != nil {
				t.Fatalf("no response: %v", err)
			}
			if a.Status != tt.status {
				t.Fatalf("status %d, want %d; %s", a.Status, tt.status, a.Body)
			}
			if p := a.Problem(t); p.Code != tt.code || p.RequestID != a.Header.Get("X-Request-Id") {
				t.Errorf("problem %+v, want code %s", p, tt.code)
			}
			apitest.WantHeaders(t, a)
		})
	}
	if a := e.Do("POST", "/api/v1/health", ""); a.Header.Get("Allow") != "GET, HEAD" {
		t.Errorf("Allow = %q", a.Header.Get("Allow"))
	}
}

func TestErrors_InternalSaysNothing(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, nil)
	key := e.PutKey(nil)
	e.Cluster.Fail(errors.New("secret of the store"))
	a := e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", key)
	e.Want(a, 500, "internal_error")
	apitest.WantHeaders(t, a)
	if strings.Contains(a.Body, "secret") {
		t.Errorf("body %s tells what went wrong", a.Body)
	}
}

func TestLimits_Undecided(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, nil)
	e.Limits.Undecided.Store(true)
	a := e.Visit()
	e.Want(a, 503, "cluster_unavailable")
	apitest.WantHeaders(t, a)
	if a.Header.Get("Retry-After") == "" || a.Header.Get("X-RateLimit-Limit") != "10" {
		t.Errorf("headers %v", a.Header)
	}
}

func TestRequestID(t *testing.T) {
	t.Parallel()
	for _, trusted := range []bool{false, true} {
		e := apitest.Start(t, func(c *authapi.Config) {
			c.Limit.Anonymous = apitest.Rule(1000)
			if trusted {
				apitest.TrustLoopback(c)
			}
		})
		for id, sane := range map[string]bool{"abc-DEF_1.2": true, "a b": false, strings.Repeat("a", 65): false, "a\"b": false} {
			got := e.Do("GET", "/", "", "X-Request-Id", id).Header.Get("X-Request-Id")
			if (got == id) != (trusted && sane) || len(got) < 8 {
				t.Errorf("trusted %v: request id %q became %q", trusted, id, got)
			}
		}
	}
}
