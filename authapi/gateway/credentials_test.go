package gateway_test

import (
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// TestCredentials_TheApplicationsOwn: a header that a route does not name in credentials is no part of the decision, and reaches the application.
func TestCredentials_TheApplicationsOwn(t *testing.T) {
	t.Parallel()
	seen := make(chan http.Header, 1)
	e := apitest.StartGateway(t, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Clone() }, func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		r.Credentials = []string{"x-api-key"}
		other := *r
		other.Name, other.PathPrefix, other.Credentials = "other", "/other", []string{"Authorization"}
		both := *r
		both.Name, both.PathPrefix, both.Credentials = "both", "/both", nil
		c.Routes = []route.Route{other, both}
	})
	key, another := e.PutKey(nil, "events:read"), e.PutKey(nil, "events:read")
	for _, tt := range []struct {
		name, path string
		sent       []string
		status     int
		method     string // by which the application is told that the client authenticated
	}{
		{"Basic", "/api/v1/events", []string{"Authorization", "Basic YWRhOnB3"}, 200, "anonymous"},
		{"Basic and a key", "/api/v1/events", []string{"Authorization", "Basic YWRhOnB3", "X-API-Key", key}, 200, "api_key"},
		{"a scheme of its own", "/api/v1/events", []string{"Authorization", "Token abc, x=1"}, 200, "anonymous"},
		{"its own JWT", "/api/v1/events", []string{"Authorization", "Bearer e30.e30.e30", "X-API-Key", key}, 200, "api_key"},
		{"two lines", "/api/v1/events", []string{"Authorization", "Basic a", "Authorization", "Basic b"}, 200, "anonymous"},
		{"a bad key all the same", "/api/v1/events", []string{"Authorization", "Basic YWRhOnB3", "X-API-Key", key + "x"}, 401, ""},
		{"its own key", "/other", []string{"X-API-Key", "theirs"}, 200, "anonymous"},
		{"its own key, and ours", "/other", []string{"X-API-Key", "theirs", "Authorization", "Bearer " + key}, 200, "api_key"},
		{"another of our keys", "/other", []string{"X-API-Key", another, "Authorization", "Bearer " + key}, 200, "api_key"},
		{"Basic is not ours", "/other", []string{"Authorization", "Basic YWRhOnB3"}, 401, ""},
		{"without the setting", "/both", []string{"Authorization", "Basic YWRhOnB3"}, 401, ""},
		{"without the setting, with a key", "/both", []string{"Authorization", "Basic YWRhOnB3", "X-API-Key", key}, 400, ""},
		{"without the setting, their key", "/both", []string{"X-API-Key", "theirs"}, 401, ""},
	} {
		check := func(where string, a apitest.Answer, got http.Header) {
			t.Helper()
			if a.Status != tt.status {
				t.Errorf("%s, %s: status %d, want %d; %s", tt.name, where, a.Status, tt.status, a.Body)
			} else if a.Status == 200 && got.Get("X-Auth-Method") != tt.method {
				t.Errorf("%s, %s: X-Auth-Method is %q, want %q", tt.name, where, got.Get("X-Auth-Method"), tt.method)
			}
		}
		a := e.Do("GET", tt.path, "", tt.sent...)
		var got http.Header
		if a.Status == 200 {
			got = <-seen
			theirs := "Authorization"
			if tt.path == "/other" {
				theirs = "X-Api-Key"
			}
			var want []string
			for i := 0; i < len(tt.sent); i += 2 {
				if http.CanonicalHeaderKey(tt.sent[i]) == theirs {
					want = append(want, tt.sent[i+1])
				}
			}
			if lines := got.Values(theirs); strings.Join(lines, "|") != strings.Join(want, "|") {
				t.Errorf("%s: the application's %s is %q, want %q", tt.name, theirs, lines, want)
			}
			for name, lines := range got {
				if name != theirs && strings.Contains(strings.Join(lines, " "), key) {
					t.Errorf("%s: the application gets our credential in %s", tt.name, name)
				}
			}
		}
		check("gateway", a, got)
		a = e.Do("GET", "/api/v1/auth/verify", "", append([]string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", tt.path}, tt.sent...)...)
		check("check", a, a.Header)
		a = e.Do("GET", "/api/v1/auth/verify/nginx", "", append([]string{"X-Original-Method", "GET", "X-Original-URL", "http://a" + tt.path}, tt.sent...)...)
		check("nginx", a, a.Header)
		a = e.Do("GET", "/api/v1/auth/verify/envoy"+tt.path, "", tt.sent...)
		check("Envoy", a, a.Header)
		d := &edge.Description{Method: "GET", Host: "a", Path: tt.path}
		for i := 0; i < len(tt.sent); i += 2 {
			d.Headers = append(d.Headers, web.HeaderPair{Name: tt.sent[i], Value: tt.sent[i+1]})
		}
		described := e.Server.Edge.CheckDescribed(d)
		got = http.Header{}
		for _, h := range described.Headers {
			got.Add(h.Name, h.Value)
		}
		check("gRPC", apitest.Answer{Status: described.Status, Header: got, Body: string(described.Body)}, got)
	}
	cfg, _, _, _ := apitest.NewConfig(func(c *authapi.Config) {
		c.Routes = []route.Route{{PathPrefix: "/x", Credentials: []string{"cookie"}}}
	})
	if _, err := authapi.New(cfg); err == nil || !strings.Contains(err.Error(), `"cookie"`) {
		t.Errorf("New took credentials in cookies: %v", err)
	}
}

// TestCredentials_OfTheRouteThatResponds: a path that may also be another route's has to meet both rules, with the credential of the one that it goes to.
func TestCredentials_OfTheRouteThatResponds(t *testing.T) {
	t.Parallel()
	seen := make(chan string, 1)
	e := apitest.StartGateway(t, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Get("Authorization") }, func(c *authapi.Config, r *route.Route) {
		r.PathPrefix, r.Credentials = "/", []string{"x-api-key"}
		admin := *r
		admin.Name, admin.PathPrefix, admin.Credentials = "admin", "/admin", nil
		admin.Rules = []route.RouteRule{{Methods: []string{"*"}, Scopes: []string{"triggers:write"}}}
		c.Routes = []route.Route{admin}
	})
	const theirs = "Basic YWRhOnB3"
	e.Want(e.Do("GET", "/Admin", "", "Authorization", theirs, "X-API-Key", e.PutKey(nil, "events:read")), 403, "insufficient_scope")
	e.Want(e.Do("GET", "/Admin", "", "Authorization", theirs, "X-API-Key", e.PutKey(nil, "events:read", "triggers:write")), 200, "")
	if got := <-seen; got != theirs {
		t.Errorf("the application's Authorization is %q", got)
	}
	e.Want(e.Do("GET", "/admin", "", "Authorization", theirs), 401, "invalid_credential")
}

// offer opens a socket as a page does, which can name subprotocols and set no header.
func offer(e *apitest.API, header http.Header, protocols ...string) (*websocket.Conn, *http.Response, error) {
	e.Client.Timeout = 0
	conn, resp, err := websocket.Dial(e.T.Context(), "ws://"+e.Addr+"/api/v1/events/live", &websocket.DialOptions{
		HTTPClient: e.Client, HTTPHeader: header, Subprotocols: protocols,
	})
	if conn != nil {
		e.T.Cleanup(func() { conn.CloseNow() })
	}
	return conn, resp, err
}

// TestWebSocket_CredentialOfAPage: the credential comes as a subprotocol, and nobody but Sluice sees it.
func TestWebSocket_CredentialOfAPage(t *testing.T) {
	t.Parallel()
	e, handshakes := apitest.StartSocketGateway(t, func(c *authapi.Config, _ *route.Route) { apitest.TrustLoopback(c) })
	token := apitest.SignedIn(t, e.Server, e.Cluster)
	key, other := e.PutKey(nil, "events:read"), e.PutKey(nil, "events:read")
	expired := e.PutKey(func(k *state.APIKey) { k.ExpiresAt = apitest.Epoch.UnixMilli() }, "events:read")
	revoked := e.PutKey(func(k *state.APIKey) { k.RevokedAt = 1 }, "events:read")
	const ours = "sluice.token."
	for _, tt := range []struct {
		name      string
		protocols []string
		header    http.Header
		status    int
		upstream  string // what it is offered
		chosen    string
	}{
		{"a key", []string{"echo", ours + key}, nil, 101, "echo", "echo"},
		{"first in the list", []string{ours + key, "echo", "chat"}, nil, 101, "echo, chat", "echo"},
		{"a token", []string{"echo", ours + token}, nil, 101, "echo", "echo"},
		{"nothing to choose", []string{"sluice", ours + key}, nil, 101, "", "sluice"},
		{"nothing chosen", []string{"chat", "sluice", ours + key}, nil, 101, "chat", "sluice"},
		{"one chosen", []string{"sluice", ours + key, "echo"}, nil, 101, "echo", "echo"},
		{"the same in a header", []string{"echo", ours + key}, http.Header{"X-Api-Key": {key}}, 101, "echo", "echo"},
		{"another in a header", []string{"echo", ours + key}, http.Header{"X-Api-Key": {other}}, 400, "", ""},
		{"another as a bearer", []string{"echo", ours + key}, http.Header{"Authorization": {"Bearer " + token}}, 400, "", ""},
		{"two", []string{"echo", ours + key, ours + other}, nil, 400, "", ""},
		{"expired", []string{"echo", ours + expired}, nil, 401, "", ""},
		{"revoked", []string{"echo", ours + revoked}, nil, 401, "", ""},
		{"mistyped", []string{"echo", ours + key + "x"}, nil, 401, "", ""},
		{"empty", []string{"echo", ours}, nil, 401, "", ""},
		{"none", []string{"echo", "sluice"}, nil, 401, "", ""},
	} {
		conn, resp, err := offer(e, tt.header, tt.protocols...)
		if resp == nil || resp.StatusCode != tt.status {
			t.Errorf("%s: %v, %v, want %d", tt.name, resp, err, tt.status)
			continue
		}
		for name, lines := range resp.Header {
			if text := strings.Join(lines, " "); strings.Contains(text, ours) || strings.Contains(text, key) {
				t.Errorf("%s: the answer names the credential in %s: %s", tt.name, name, text)
			}
		}
		if tt.status == 101 {
			if conn == nil || conn.Subprotocol() != tt.chosen {
				t.Errorf("%s: %v; the answer chooses %q, want %q", tt.name, err, resp.Header.Get("Sec-WebSocket-Protocol"), tt.chosen)
			}
			if got := (<-handshakes).Values("Sec-WebSocket-Protocol"); strings.Join(got, "|") != tt.upstream {
				t.Errorf("%s: the upstream is offered %q, want %q", tt.name, got, tt.upstream)
			}
		}
		sent := []string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/api/v1/events/live", "Sec-WebSocket-Protocol", strings.Join(tt.protocols, ", ")}
		for header, lines := range tt.header {
			sent = append(sent, header, lines[0])
		}
		if a := e.Do("GET", "/api/v1/auth/verify", "", sent...); a.Status != tt.status && (a.Status != 200 || tt.status != 101) {
			t.Errorf("%s: the check says %d; %s", tt.name, a.Status, a.Body)
		}
	}
	// It ends with its credential, as one from a header does.
	secret, record := apitest.NewKey("events:read")
	e.Cluster.PutKey(record)
	conn, _, err := offer(e, nil, "echo", ours+secret)
	if err != nil {
		t.Fatal(err)
	}
	record.RevokedAt = 1
	e.Cluster.PutKey(record)
	apitest.WantEnd(t, conn, "revoked")
}

// TestCredentials_OneInEveryPlace: a generated client sends its credential in each header that the OpenAPI document names, and in the session's cookie.
func TestCredentials_OneInEveryPlace(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, _ *route.Route) {
		apitest.TrustLoopback(c)
		c.Auth.CookieSessions = true
	})
	token, key, other := apitest.SignedIn(t, e.Server, e.Cluster), e.PutKey(nil, "events:read"), e.PutKey(nil, "events:read")
	for _, tt := range []struct {
		name                   string
		apiKey, bearer, cookie string
		own, proxied           int // of the API's own routes, and of the check and the gateway, which take no cookie
	}{
		{"a token", token, token, "", 200, 200},
		{"a token, and its cookie", token, token, token, 200, 200},
		{"a key", key, key, "", 200, 200},
		{"a key, and as a cookie", key, key, key, 200, 200},
		{"a token beside another cookie", token, token, "old", 200, 200},
		{"a token beside an empty key", " ", token, "", 200, 200},
		{"an empty key alone, which is anonymous", " ", "", "", 401, 200},
		{"a token as a key and a cookie", token, "", token, 200, 401},
		{"a token as a key", token, "", "", 401, 401},
		{"a token as a key beside another cookie", token, "", "old", 401, 401},
		{"a token and a key", key, token, "", 400, 400},
		{"a key and a token", token, key, "", 400, 400},
		{"two keys", key, other, "", 400, 400},
		{"two tokens", token, token + "A", "", 400, 400},
		{"nonsense twice", "nonsense", "nonsense", "", 401, 401},
	} {
		var headers []string
		for name, value := range map[string]string{"X-API-Key": tt.apiKey, "Authorization": tt.bearer, "Cookie": tt.cookie} {
			switch {
			case value == "":
				continue
			case name == "Authorization":
				value = "Bearer " + value
			case name == "Cookie":
				value = "sluice=" + value
			}
			headers = append(headers, name, value)
		}
		for path, want := range map[string]int{"/api/v1/auth/me": tt.own, "/api/v1/auth/verify": tt.proxied, "/api/v1/events": tt.proxied} {
			described := headers
			if path == "/api/v1/auth/verify" {
				described = append([]string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/api/v1/events"}, headers...)
			}
			if a := e.Do("GET", path, "", described...); a.Status != want {
				t.Errorf("%s: %s answers %d, want %d; %s", tt.name, path, a.Status, want, a.Body)
			}
		}
	}
	// What is in a header was put there by a page of ours, so the cookie beside it needs no further proof.
	a := e.Do("POST", "/api/v1/organizations", `{"name":"x"}`, "Content-Type", "application/json", "X-API-Key", token, "Cookie", "sluice="+token)
	e.Want(a, 201, "")
}

func basic(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

// importKey stores a key that another system has made.
func importKey(e *apitest.API, secret string) string {
	hash := sha256.Sum256([]byte(secret))
	e.PutKey(func(k *state.APIKey) { k.Hash = hash[:] }, "events:read")
	return secret
}

// startSchemes serves one route for each list of places, at the path that is its key. Every request needs a credential.
func startSchemes(t *testing.T, places map[string][]string, change func(*authapi.Config)) *apitest.API {
	t.Helper()
	return apitest.StartGateway(t, echoHeader, func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		for path, list := range places {
			c.Routes = append(c.Routes, route.Route{PathPrefix: path, Upstream: r.Upstream, Credentials: list})
		}
		change(c)
	})
}

func TestSchemes(t *testing.T) {
	t.Parallel()
	e := startSchemes(t, map[string][]string{
		"/listed": {"x-api-key", "basic", "scheme:Token"}, "/all": {"authorization", "basic"}, "/bare": {"header:Authorization", "scheme:ApiKey"},
		"/init": {"x-api-key", "scheme:Bearer"},
	}, func(*authapi.Config) {})
	key, other := e.PutKey(nil, "events:read"), e.PutKey(nil, "events:read")
	imported, short := importKey(e, "an+old/key:0123456789=="), importKey(e, "short-key")
	token := apitest.SignedIn(t, e.Server, e.Cluster)
	for name, tt := range map[string]struct {
		path, authorization, apiKey string
		status                      int
		passed                      bool // the application gets Authorization
	}{
		"password":                 {"/listed", basic("ann", key), "", 200, false},
		"user name":                {"/listed", basic(key, ""), "", 200, false},
		"the password counts":      {"/listed", basic(key, "x"), "", 401, false},
		"imported":                 {"/listed", basic("", imported), "", 200, false},
		"short, as user name":      {"/listed", basic(short, ""), "", 200, false},
		"a user's token":           {"/listed", basic("ann", token), "", 200, false},
		"a name alone":             {"/listed", basic("ann", ""), "", 401, false},
		"a name beside a key":      {"/listed", basic("ann", ""), key, 200, false},
		"not encoded":              {"/listed", "Basic " + key, "", 401, false},
		"Token":                    {"/listed", "Token " + imported, "", 200, false},
		"another case":             {"/listed", "tOKEN \t" + key, "", 200, false},
		"Token alone":              {"/listed", "Token", "", 401, false},
		"equal copies":             {"/listed", basic("ann", key), key, 200, false},
		"two keys":                 {"/listed", basic("ann", key), other, 400, false},
		"two keys, with Token":     {"/listed", "Token " + key, other, 400, false},
		"the application's":        {"/listed", "Tokens theirs", key, 200, true},
		"the application's Bearer": {"/listed", "Bearer theirs", key, 200, true},
		"Bearer is not listed":     {"/listed", "Bearer " + key, "", 401, false},
		"Basic beside Bearer":      {"/all", basic("ann", key), "", 200, false},
		"Bearer beside Basic":      {"/all", "Bearer " + key, "", 200, false},
		"Token is not listed":      {"/all", "Token " + key, "", 401, false},
		"a scheme beside none":     {"/bare", "ApiKey " + imported, "", 200, false},
		"none beside a scheme":     {"/bare", imported, "", 200, false},
		"a key after Bearer":       {"/init", "Bearer " + key, "", 200, false},
		"a token after Bearer":     {"/init", "Bearer " + token, "", 200, false},
		"theirs beside a key":      {"/init", "Bearer eyJhbGciOiJIUzI1NiJ9.e30.theirs", key, 200, true},
		"their Token beside a key": {"/listed", "Token theirs", key, 200, true},
		"their Basic beside a key": {"/init", basic("ann", "theirs"), key, 200, true},
		"theirs alone":             {"/init", "Bearer theirs", "", 401, false},
		"theirs, with a wrong key": {"/init", "Bearer theirs", key + "x", 401, false},
		"our token beside a key":   {"/init", "Bearer " + token, key, 400, false},
		"our key beside another":   {"/init", "Bearer " + other, key, 400, false},
		"one token in both places": {"/init", "Bearer " + token, token, 200, false},
		"the key again, bare":      {"/init", key, key, 200, false},
		"the key again, as Token":  {"/init", "Token " + key, key, 200, false},
		"the key again, as Basic":  {"/init", basic(key, ""), key, 200, false},
		"one key in both places":   {"/init", "Bearer " + imported, imported, 200, false},
		"Basic is not listed":      {"/bare", basic("ann", key), "", 401, false},
	} {
		headers := []string{"Authorization", tt.authorization}
		if tt.apiKey != "" {
			headers = append(headers, "X-API-Key", tt.apiKey)
		}
		responses := e.EveryWay("GET", tt.path, headers...)
		e.WantEveryWay(name, responses, tt.status, "")
		if tt.status != 200 {
			continue
		}
		if got := responses["gateway"].Body; strings.Contains(got, "Authorization:") != tt.passed || strings.Contains(got, key) {
			t.Errorf("%s: the upstream got %s, want no key, and Authorization: %v", name, got, tt.passed)
		}
		described := edge.Description{Method: "GET", Host: "a.example", Path: tt.path}
		for pair := range slices.Chunk(headers, 2) {
			described.Headers = append(described.Headers, web.HeaderPair{Name: strings.ToLower(pair[0]), Value: pair[1]})
		}
		a := e.Server.Edge.CheckDescribed(&described)
		if got := e.Server.Edge.Withheld(&a, "authorization"); got == tt.passed {
			t.Errorf("%s: Envoy removes Authorization: %v, want %v", name, got, !tt.passed)
		}
	}
	twice := e.EveryWay("GET", "/listed", "X-API-Key", key, "Authorization", "Digest theirs", "Authorization", basic("ann", key))
	e.WantEveryWay("two lines", twice, 400, "invalid_request")
	for path, want := range map[string]string{
		"/listed": `Basic realm="sluice"`, "/all": `Basic realm="sluice", Bearer realm="sluice"`, "/bare": `Bearer realm="sluice"`,
	} {
		for way, a := range e.EveryWay("GET", path) {
			if got := strings.Join(a.Header.Values("WWW-Authenticate"), "|"); way != "gRPC" && got != want {
				t.Errorf("%s, %s: the challenge is %q, want %q", path, way, got, want)
			}
		}
	}
}

func TestBasic_Origin(t *testing.T) {
	t.Parallel()
	e := startSchemes(t, map[string][]string{"/git": {"basic", "scheme:Token"}}, func(c *authapi.Config) {
		c.CORS.Origins = []string{"https://listed.example"}
	})
	key := e.PutKey(nil, "events:read")
	for origin, status := range map[string]int{
		"https://a.example": 200, "http://A.example": 200, "https://listed.example": 200,
		"https://other.example": 403, "https://a.example:8443": 403, "https://b.a.example": 403, "null": 403,
	} {
		responses := e.EveryWay("POST", "/git", "Authorization", basic("ann", key), "Origin", origin)
		e.WantEveryWay(origin, responses, status, map[int]string{403: "csrf_failed"}[status])
		e.WantEveryWay(origin+" with Token", e.EveryWay("POST", "/git", "Authorization", "Token "+key, "Origin", origin), 200, "")
	}
	e.Want(e.Do("GET", "/git", "", "Authorization", basic("ann", key), "Origin", "https://a.example", "Host", "a.example:443"), 200, "")
}

// TestBasic_Limits sends what git does at each fetch: no credential, then the URL's user name alone, then the key.
func TestBasic_Limits(t *testing.T) {
	t.Parallel()
	e := startSchemes(t, map[string][]string{"/git": {"basic"}}, func(c *authapi.Config) {
		c.Limit.Anonymous = apitest.Window(2, 86_400)
		open := c.Routes[0]
		open.PathPrefix, open.Rules = "/open", []route.RouteRule{{Methods: []string{"GET"}, Anonymous: true}}
		c.Routes = append(c.Routes, open)
	})
	key := e.PutKey(nil, "events:read")
	fetch := func() {
		t.Helper()
		e.WantEveryWay("no credential", e.EveryWay("GET", "/git"), 401, "authentication_required")
		e.WantEveryWay("a name alone", e.EveryWay("GET", "/git", "Authorization", basic("ann", "")), 401, "authentication_required")
		e.WantEveryWay("the key", e.EveryWay("GET", "/git", "Authorization", basic("ann", key)), 200, "")
	}
	fetch()
	e.Want(e.Do("GET", "/open", ""), 200, "") // the challenges have spent nothing
	e.Want(e.Do("GET", "/git", "", "Authorization", basic("ann", "wrong")), 401, "invalid_credential")
	e.Want(e.Do("GET", "/git", "", "Authorization", basic("ann", "wrong")), 429, "rate_limit_exceeded")
	e.Want(e.Do("GET", "/git", "", "Authorization", basic(key+"x", "")), 429, "rate_limit_exceeded")
	e.Want(e.Do("GET", "/open", ""), 401, "authentication_required")
	fetch()
}

func TestBasic_WebSocket(t *testing.T) {
	t.Parallel()
	e, handshakes := apitest.StartSocketGateway(t, func(_ *authapi.Config, r *route.Route) {
		r.Credentials = []string{"basic"}
		r.CORS = &route.RouteCORS{CORSConfig: web.CORSConfig{Origins: []string{"https://listed.example"}}}
	})
	var record state.APIKey
	secret := e.PutKey(func(k *state.APIKey) { record = *k }, "events:read")
	header := http.Header{"Authorization": {basic("ann", secret)}, "Origin": {"https://other.example"}}
	if _, resp, err := offer(e, header); resp == nil || resp.StatusCode != 403 {
		t.Fatalf("a page of another origin: %v, %v, want 403", resp, err)
	}
	header.Set("Origin", "https://listed.example")
	conn, _, err := offer(e, header)
	if err != nil {
		t.Fatal(err)
	}
	if got := <-handshakes; got.Get("Authorization") != "" || got.Get("X-Auth-Key") != record.ID {
		t.Errorf("the upstream got %v, want the key's id and no Authorization", got)
	}
	record.RevokedAt = 1
	e.Cluster.PutKey(record)
	apitest.WantEnd(t, conn, "revoked")
}
