package sluice

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

var showCaller = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "by:", Caller(r.Context()).Method) })

// get returns the status with the body or the problem's code. headers are pairs of name and value.
func get(url string, headers ...string) (string, http.Header) {
	req := must(http.NewRequest("GET", url, nil))
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp := must(http.DefaultClient.Do(req))
	defer resp.Body.Close()
	body := must(io.ReadAll(resp.Body))
	p := Problem{Code: string(body)}
	if resp.Header.Get("Content-Type") == "application/problem+json" {
		must(0, json.Unmarshal(body, &p)) // fails if the handler has run too
	}
	return fmt.Sprint(resp.StatusCode, " ", p.Code), resp.Header
}

func TestAuthenticate(t *testing.T) {
	key := newKey(t, KeyCreation{AllowedNetworks: []string{"127.0.0.1"}}).Key
	small := newKey(t, KeyCreation{RateLimit: &RateLimit{Limit: 3, WindowSeconds: 3600}}).Key
	far := func(*http.Request) netip.Addr { return netip.MustParseAddr("192.0.2.1") }
	for i, tc := range []struct {
		options         AuthOptions
		headers         []string
		want, hasHeader string
	}{
		{AuthOptions{Scope: "events:read"}, []string{"X-API-Key", key}, "200 by:api_key", "X-RateLimit-Reset"},
		{AuthOptions{}, []string{"Authorization", "bearer " + dev.token}, "200 by:jwt", "X-RateLimit-Limit"},
		{AuthOptions{}, []string{"Authorization", "Bearer " + key, "X-API-Key", key}, "200 by:api_key", ""},
		{AuthOptions{}, []string{"Authorization", "Bearer " + small, "X-API-Key", key}, "400 invalid_request", ""},
		{AuthOptions{}, nil, "401 authentication_required", "WWW-Authenticate"},
		{AuthOptions{}, []string{"X-API-Key", "wrong\xff"}, "401 invalid_credential", "WWW-Authenticate"},
		{AuthOptions{FailOpen: true}, []string{"X-API-Key", strings.Repeat("<", maxCredentialBytes)}, "401 invalid_credential", ""},
		{AuthOptions{FailOpen: true}, []string{"X-API-Key", strings.Repeat("<", 16<<10)}, "401 invalid_credential", ""},
		{AuthOptions{FailOpen: true}, []string{"X-API-Key", strings.Repeat("a", maxCallBytes-100)}, "401 invalid_credential", ""},
		{AuthOptions{FailOpen: true}, []string{"X-API-Key", strings.Repeat("<", 500_000)}, "401 invalid_credential", ""},
		{AuthOptions{Scope: "events:write"}, []string{"X-API-Key", key}, "403 insufficient_scope", "WWW-Authenticate"},
		{AuthOptions{ClientIP: far}, []string{"X-API-Key", key}, "403 network_not_allowed", ""},
		{AuthOptions{Cost: 2}, []string{"X-API-Key", small}, "200 by:api_key", ""},
		{AuthOptions{Cost: 2}, []string{"X-API-Key", small}, "429 rate_limit_exceeded", "Retry-After"},
	} {
		got, h := get(serve(t, clientOf(dev.nodes...).Authenticate(tc.options)(showCaller).ServeHTTP), tc.headers...)
		if got != tc.want || tc.hasHeader != "" && h.Get(tc.hasHeader) == "" {
			t.Errorf("case %d: got %s with %v, want %s with %s", i, got, h, tc.want, tc.hasHeader)
		}
	}
}

func TestAuthenticate_ALongMethodDoesNotFailOpen(t *testing.T) {
	w, r := httptest.NewRecorder(), httptest.NewRequest(strings.Repeat("A", 500_000), "/", nil)
	r.Header.Set("X-API-Key", "wrong")
	clientOf(serve(t, hangUp)).Authenticate(AuthOptions{Route: "events", FailOpen: true})(showCaller).ServeHTTP(w, r)
	equal(t, "status", w.Code, http.StatusUnauthorized)
}

func TestAuthenticate_TakesATokenWithManyGroups(t *testing.T) {
	public, private, err := ed25519.GenerateKey(nil)
	must(0, err)
	encode := base64.RawURLEncoding.EncodeToString
	settings := fmt.Appendf(must(os.ReadFile("../selling.toml")), `
[[auth.issuers]]
issuer = "directory"
audience = "api"
seller = %q
claims = { owner = "sub" }
jwks = '{"kty":"OKP","crv":"Ed25519","x":%q}'
`, dev.organization, encode(public))
	file := filepath.Join(t.TempDir(), "settings.toml")
	must(0, os.WriteFile(file, settings, 0o600))
	dev.operate("settings", "apply", file, "--yes", "--prune")
	must(clientOf(dev.nodes...).UpdateOwner(t.Context(), "ada", OwnerUpdate{Name: Set("Ada")}))

	groups := slices.Repeat([]string{"6f1c0a52-8d3e-4b7a-9c15-2e4d6f8a0b1c"}, 300)
	claims := map[string]any{"iss": "directory", "aud": "api", "sub": "ada", "exp": time.Now().Add(time.Hour).Unix(), "groups": groups}
	token := encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode(must(json.Marshal(claims)))
	token += "." + encode(ed25519.Sign(private, []byte(token)))
	got, _ := get(serve(t, clientOf(dev.nodes...).Authenticate(AuthOptions{})(showCaller).ServeHTTP), "Authorization", "Bearer "+token)
	equal(t, "answer, and more than 15 kB", list{got, len(token) > 15_000}, list{"200 by:jwt", true})
}

func TestAuthenticate_TellsTheEnvironment(t *testing.T) {
	show := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, Caller(r.Context()).Environment) })
	url := serve(t, clientOf(dev.nodes...).Authenticate(AuthOptions{})(show).ServeHTTP)
	got, _ := get(url, "X-API-Key", newKey(t, KeyCreation{Environment: "test"}).Key)
	equal(t, "answer", got, "200 test")
}

func TestLimit_ShowsTheTightest(t *testing.T) {
	c, check := clientOf(dev.nodes...), newCheck(2)
	limit := c.Limit(func(*http.Request) LimitCheck { return check }, LimitOptions{})
	url := serve(t, limit(c.Authenticate(AuthOptions{})(showCaller)).ServeHTTP)
	for _, want := range []list{{"200 by:api_key", "1", false}, {"200 by:api_key", "0", false}, {"429 rate_limit_exceeded", "0", true}} {
		got, h := get(url, "X-API-Key", dev.key)
		equal(t, "answer", list{got, h.Get("X-RateLimit-Remaining"), h.Get("Retry-After") != ""}, want)
	}
}

func TestAuthenticate_ShortDeadlineDoesNotFailOpen(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/", nil)
	r.Header.Set("X-API-Key", "wrong")
	clientOf(serve(t, staySilent)).Authenticate(AuthOptions{FailOpen: true})(showCaller).ServeHTTP(w, r)
	equal(t, "status", w.Code, http.StatusServiceUnavailable)
}

func TestMiddleware_WithoutVerdict(t *testing.T) {
	withKey := func(key string) *Client { return must(New(Config{Nodes: dev.nodes, Key: key, Timeout: patience})) }
	exhausted := withKey(newKey(t, KeyCreation{Scopes: []string{"*"}, RateLimit: &RateLimit{Limit: 1, WindowSeconds: 3600}}).Key)
	must(exhausted.Check(t.Context(), newCheck(1)))
	const closed = "503 cluster_unavailable"
	for _, tc := range []struct {
		client     *Client
		failOpen   bool
		want, told string
	}{
		{clientOf(serve(t, hangUp)), false, closed, "no node can decide"},
		{clientOf(serve(t, hangUp)), true, "200 by:", "no node can decide"},
		{clientOf(serve(t, showCaller)), true, closed, "not from Sluice"},
		{withKey("wrong"), true, closed, "invalid_credential"},
		{exhausted, true, closed, "sluice key set-limit"},
	} {
		told := make(chan error, 1)
		onError := func(_ *http.Request, err error) { told <- err }
		for _, guard := range []func(http.Handler) http.Handler{
			tc.client.Authenticate(AuthOptions{FailOpen: tc.failOpen, OnError: onError}),
			tc.client.Limit(func(*http.Request) LimitCheck { return newCheck(1) }, LimitOptions{FailOpen: tc.failOpen, OnError: onError}),
		} {
			if got, _ := get(serve(t, guard(showCaller).ServeHTTP), "X-API-Key", dev.key); got != tc.want || len(told) == 0 {
				t.Fatalf("%s: got %s and %d errors, want %s and one", tc.told, got, len(told), tc.want)
			}
			if err := <-told; !strings.Contains(err.Error(), tc.told) || strings.Contains(err.Error(), dev.key) {
				t.Errorf("got %v, want %q and no secret", err, tc.told)
			}
		}
	}
}

func TestLimit_WaitingDoesNotHelp(t *testing.T) {
	const limited, invalid = "429 rate_limit_exceeded", "500 internal_error"
	units := func(n int64) *int64 { return &n }
	for i, tc := range []struct {
		check LimitCheck
		want  string
	}{
		{LimitCheck{Limit: 20, Cost: units(25)}, limited},
		{LimitCheck{Limit: 20, Cost: units(1 << 60)}, limited},
		{LimitCheck{Limit: 20, Cost: units(6), Algorithm: "token_bucket", Burst: 5}, limited},
		{LimitCheck{Limit: 0}, limited},
		{LimitCheck{Limit: 20, Cost: units(-1)}, invalid},
		{LimitCheck{Limit: -1, Cost: units(25)}, invalid},
	} {
		tc.check.Key, tc.check.WindowSeconds = t.Name(), 3600
		told := make(chan error, 1)
		options := LimitOptions{FailOpen: true, OnError: func(_ *http.Request, err error) { told <- err }}
		got, h := get(serve(t, clientOf(dev.nodes...).Limit(func(*http.Request) LimitCheck { return tc.check }, options)(showCaller).ServeHTTP))
		equal(t, fmt.Sprint("case ", i), list{got, h.Get("Retry-After"), len(told) > 0}, list{tc.want, "", tc.want == invalid})
	}
}

func TestAuthenticate_RefusalsLeaveRoomForOthers(t *testing.T) {
	perHour := func(n int64) *RateLimit { return &RateLimit{Limit: n, WindowSeconds: 3600} }
	service := newKey(t, KeyCreation{Scopes: []string{"*"}, RateLimit: perHour(2)}).Key
	small := newKey(t, KeyCreation{RateLimit: perHour(1)}).Key
	url := serve(t, must(New(Config{Nodes: dev.nodes, Key: service, Timeout: patience})).Authenticate(AuthOptions{})(showCaller).ServeHTTP)
	for i, step := range [][2]string{
		{"junk", "401"}, {"junk", "401"}, {"junk", "401"}, {small, "200"}, {small, "429"}, {small, "429"}, {dev.key, "200"},
	} {
		got, _ := get(url, "X-API-Key", step[0])
		equal(t, fmt.Sprint("request ", i), got[:3], step[1])
	}
}
