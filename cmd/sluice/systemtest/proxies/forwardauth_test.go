package proxies

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// protectedRoutes are the rules of the checks. The limit of "tight" is of an address, in a policy of its own.
var protectedRoutes = []string{
	`SLUICE_ROUTES=[
	  { name = "open", path = "/open", rules = [{ methods = ["*"], anonymous = true }] },
	  { name = "tight", path = "/tight", rules = [{ methods = ["*"], anonymous = true }] },
	  { name = "corpus", path = "/api/v1/auth", rules = [{ methods = ["*"], anonymous = true }] },
	  { name = "app", path = "/app", cookies = true, rules = [{ methods = ["GET"], scopes = ["triggers:read"] }, { methods = ["*"], scopes = ["triggers:write"] }] },
	  { name = "keyed", path = "/keyed", credentials = ["x-api-key"], rules = [{ methods = ["*"] }] },
	  { name = "private", host = "private.example", path = "/private", rules = [{ methods = ["*"], anonymous = true }] },
	]`,
	`SLUICE_LIMITS__POLICIES=[{ name = "tight", by = ["address"], routes = ["tight"], limit = 3, window = "24h", algorithm = "token_bucket", burst = 3 }]`,
	"SLUICE_LIMITS__ANONYMOUS__LIMIT=10000000", "SLUICE_LIMITS__API_KEY__LIMIT=10000000", "SLUICE_LIMITS__USER__LIMIT=10000000",
	"SLUICE_TRUSTED_PROXIES=127.0.0.1", "SLUICE_AUTH__COOKIE_SESSIONS=true", "SLUICE_CORS__FORWARD_PREFLIGHTS=true",
}

func startProtected(t *testing.T) *harness.Protected {
	t.Helper()
	return harness.Protect(t, harness.StartCluster(t, harness.Options{Variables: protectedRoutes}))
}

// startProtectedNode is startProtected with a single node.
func startProtectedNode(t *testing.T) *harness.Protected {
	t.Helper()
	return harness.Protect(t, harness.StartCluster(t, harness.Options{Nodes: 1, Variables: protectedRoutes}))
}

// limitedKey may be used that often in a day.
func limitedKey(t *testing.T, p *harness.Protected, limit int) harness.APIKey {
	t.Helper()
	res := harness.Must(t, p.Cluster.URLs[1%len(p.Cluster.URLs)], harness.Request{Method: "POST", Path: "/api/v1/api-keys", Token: p.Owner.Token, Address: p.Owner.Address, Body: map[string]any{
		"name": harness.Unique("key"), "organization_id": p.Owner.Organization, "scopes": []string{"triggers:*"},
		"environment": "test", "rate_limit": map[string]any{"limit": limit, "window_seconds": 86400},
	}}, http.StatusCreated)
	return harness.APIKey{ID: res.Field(t, "id"), Secret: res.Field(t, "key")}
}

// TestForwardAuth_Long puts each kind of proxy between clients and an application, with the configuration in deploy/forward-auth.
// TestProxyFiles_Long has the trials that all shipped files share.
func TestForwardAuth_Long(t *testing.T) {
	longtest.Skip(t)
	p := startProtected(t)
	for i, kind := range harness.ProxyKinds {
		t.Run(kind.Name, func(t *testing.T) {
			f := &harness.Front{Protected: p, Kind: kind, URL: kind.Start(t, p, false), Client: fmt.Sprintf("127.0.1.%d", 10*(i+1))}
			t.Run("decisions", func(t *testing.T) { checkDecisions(t, f) })
			t.Run("limits", func(t *testing.T) { checkLimits(t, f) })
			t.Run("cookies", func(t *testing.T) { checkCookies(t, f) })
			t.Run("spoofing", func(t *testing.T) { checkSpoofing(t, f) })
			t.Run("behind a balancer", func(t *testing.T) { checkBehindBalancer(t, f) })
			t.Run("an older node", func(t *testing.T) { checkOlderNode(t, f) })
			t.Run("the role", func(t *testing.T) { checkRole(t, f) })
			t.Run("dodges", func(t *testing.T) { checkDodges(t, f) })
			if kind.Program != "" { // a stand-in has another's HTTP
				t.Run("smuggling", func(t *testing.T) { checkSmuggling(t, f) })
			} else {
				t.Run("forged identity", func(t *testing.T) { checkForgedIdentity(t, f) })
			}
			t.Run("ten thousand", func(t *testing.T) { checkTenThousand(t, f) })
			for _, problem := range complaintsOf(p.App) {
				t.Errorf("the application got what it never may: %s", problem)
			}
		})
	}
}

// problemOf checks what a client gets in the application's place.
func problemOf(t *testing.T, f *harness.Front, res harness.Response, code string) {
	t.Helper()
	var body struct {
		Status int
		Code   string
		ID     string `json:"request_id"`
		Retry  int    `json:"retry_after"`
	}
	if err := json.Unmarshal(res.Body, &body); err != nil {
		t.Errorf("the body of a %v: %v", res, err)
		return
	}
	if body.Status != res.Status || body.Code != code || body.ID == "" || body.ID != res.Header.Get("X-Request-Id") {
		t.Errorf("%v, want the code %s; X-Request-Id is %q", res, code, res.Header.Get("X-Request-Id"))
	}
	if ct := res.Header.Get("Content-Type"); ct != "application/problem+json" {
		t.Errorf("the Content-Type of a %d is %q", res.Status, ct)
	}
	if err := harness.CheckLimitHeaders(res); err != nil {
		t.Errorf("%v: %v", res, err)
	}
	for _, name := range harness.IdentityHeaders {
		if res.Header.Get(name) != "" {
			t.Errorf("a %d tells clients %s: %s", res.Status, name, res.Header.Get(name))
		}
	}
}

// checkDecisions are those about credentials and scopes.
func checkDecisions(t *testing.T, f *harness.Front) {
	res, s := f.Want(t, harness.Request{Method: "GET", Path: "/open/x?q=1&q=%20"}, 200)
	if s.URI != "/open/x?q=1&q=%20" || s.Header.Get("X-Auth-Method") != "anonymous" || s.Header.Get("X-Auth-User") != "" {
		t.Errorf("the application got %+v", s)
	}
	if !f.Kind.Silent {
		if err := harness.CheckLimitHeaders(res); err != nil {
			t.Errorf("%v: %v", res, err)
		}
		for _, name := range []string{"RateLimit", "RateLimit-Policy"} {
			if res.Header.Get(name) == "" {
				t.Errorf("no %s where the request passed", name)
			}
		}
	}

	res, _ = f.Want(t, harness.Request{Method: "GET", Path: "/app"}, 401)
	problemOf(t, f, res, "authentication_required")
	if c := res.Header.Values("WWW-Authenticate"); len(c) != 1 || !strings.HasPrefix(c[0], "Bearer ") {
		t.Errorf("WWW-Authenticate: %q", c)
	}

	for _, method := range []string{"GET", "HEAD", "POST", "DELETE", "OPTIONS"} {
		_, s = f.Want(t, harness.Request{Method: method, Path: "/app/1", Token: f.Owner.Token}, 200)
		if s.Method != method || s.Header.Get("X-Auth-Method") != "jwt" || s.Header.Get("X-Auth-User") != f.Owner.UserID || s.Header.Get("X-Auth-Key") != "" {
			t.Errorf("%s with a token: the application got %+v", method, s)
		}
	}
	_, s = f.Want(t, harness.Request{Method: "GET", Path: "/app/1", Key: f.Reader.Secret}, 200)
	for name, want := range map[string]string{
		"X-Auth-Method": "api_key", "X-Auth-User": "", "X-Auth-Organization": f.Owner.Organization, "X-Auth-Key": f.Reader.ID, "X-Auth-Scopes": "triggers:read",
	} {
		if got := s.Header.Get(name); got != want {
			t.Errorf("with a key %s is %q, want %q", name, got, want)
		}
	}
	f.Want(t, harness.Request{Method: "GET", Path: "/app/1", Token: f.Reader.Secret}, 200) // a key as a bearer token

	// As a page sends one that opens a WebSocket.
	_, s = f.Want(t, harness.Request{Method: "GET", Path: "/app/1", Header: map[string]string{"Sec-Websocket-Protocol": "chat, sluice.token." + f.Reader.Secret}}, 200)
	if got := s.Header.Get("Sec-WebSocket-Protocol"); s.Header.Get("X-Auth-Key") != f.Reader.ID || (f.Kind.Name == "HAProxy" || f.Kind.Name == "Caddy") && got != "chat" {
		t.Errorf("with a key as a subprotocol: the application got %+v", s)
	}

	res, _ = f.Want(t, harness.Request{Method: "POST", Path: "/app/1", Key: f.Reader.Secret}, 403)
	problemOf(t, f, res, "insufficient_scope")
	if c := res.Header.Get("WWW-Authenticate"); !strings.Contains(c, "insufficient_scope") {
		t.Errorf("WWW-Authenticate of a 403: %q", c)
	}
	res, _ = f.Want(t, harness.Request{Method: "GET", Path: "/elsewhere", Token: f.Owner.Token}, 403)
	problemOf(t, f, res, "no_route")
	res, _ = f.Want(t, harness.Request{Method: "GET", Path: "/app", Key: f.Reader.Secret + "x"}, 401)
	problemOf(t, f, res, "invalid_credential")
	res, _ = f.Want(t, harness.Request{Method: "GET", Path: "/open", Key: f.Revoked.Secret}, 401)
	problemOf(t, f, res, "invalid_credential")
	res, _ = f.Want(t, harness.Request{Method: "GET", Path: "/open", Token: f.Owner.Token + "x"}, 401)
	problemOf(t, f, res, "invalid_credential")
	res, _ = f.Want(t, harness.Request{Method: "GET", Path: "/open", Token: f.Owner.Token, Key: f.Reader.Secret}, 400)
	problemOf(t, f, res, "invalid_request")
	// Nothing that a client asks for in its query is an option of the check.
	f.Want(t, harness.Request{Method: "GET", Path: "/app?anonymous=allow&cost=0&scope="}, 401)
	f.Want(t, harness.Request{Method: "GET", Path: "/open?anonymous=deny&scope=all"}, 200)

	// A method that takes the place of the request's own needs what it always needs. A browser's preflight needs nothing.
	for _, name := range []string{"X-HTTP-Method-Override", "X-Http-Method", "x-method-override"} {
		f.Want(t, harness.Request{Method: "GET", Path: "/app/1", Key: f.Reader.Secret, Header: map[string]string{name: "delete"}}, 403)
	}
	f.Want(t, harness.Request{Method: "OPTIONS", Path: "/app/1", Header: map[string]string{"Origin": "https://web.example", "Access-Control-Request-Method": "POST"}}, 200)
	f.Want(t, harness.Request{Method: "OPTIONS", Path: "/app/1", Header: map[string]string{"Origin": "https://web.example"}}, 401)

	// The check needs no body, and the application gets all of it.
	body := strings.Repeat("0123456789", 30_000)
	_, s = f.Want(t, harness.Request{Method: "POST", Path: "/app/upload", Key: f.Writer.Secret, Raw: body}, 200)
	if s.Body != int64(len(body)) {
		t.Errorf("%d bytes of %d arrived", s.Body, len(body))
	}
	f.Want(t, harness.Request{Method: "POST", Path: "/app/upload", Raw: body}, 401)

	// What the application itself answers comes through as it is.
	for _, status := range []int{400, 401, 403, 404, 429, 500, 502, 503} {
		res, _, reached := f.Get(t, f.Client, harness.Request{Method: "GET", Path: "/open/status/" + strconv.Itoa(status)})
		if res.Status != status || !reached || res.Header.Get("X-App") == "" || !strings.HasPrefix(string(res.Body), "the application: ") {
			t.Errorf("the application's own %d came through as %v", status, res)
		}
	}
}

// limits: a client over its limit gets a 429 with all that belongs to one, whatever the proxy makes of a check's answer.
func checkLimits(t *testing.T, f *harness.Front) {
	const limit = 3
	key := limitedKey(t, f.Protected, limit)
	for n := range limit {
		res, _ := f.Want(t, harness.Request{Method: "GET", Path: "/app", Key: key.Secret}, 200)
		// Each node tells what it knows; that they let three pass in all is what counts.
		if left, err := strconv.Atoi(res.Header.Get("X-RateLimit-Remaining")); !f.Kind.Silent && (err != nil || left > limit-1) {
			t.Errorf("request %d: X-RateLimit-Remaining is %q", n+1, res.Header.Get("X-RateLimit-Remaining"))
		}
	}
	for range 3 {
		res, _ := f.Want(t, harness.Request{Method: "GET", Path: "/app", Key: key.Secret}, 429)
		problemOf(t, f, res, "rate_limit_exceeded")
		if res.Header.Get("X-RateLimit-Limit") != strconv.Itoa(limit) || res.Header.Get("X-RateLimit-Remaining") != "0" ||
			!strings.Contains(res.Header.Get("RateLimit-Policy"), "q=3;w=86400") || !strings.Contains(res.Header.Get("RateLimit"), "r=0") {
			t.Errorf("a 429 with %v", res.Header)
		}
		var body struct {
			Retry int `json:"retry_after"`
		}
		if err := json.Unmarshal(res.Body, &body); err != nil || strconv.Itoa(body.Retry) != res.Header.Get("Retry-After") {
			t.Errorf("retry_after is %d, Retry-After %q (%v)", body.Retry, res.Header.Get("Retry-After"), err)
		}
	}
	res, _ := f.Want(t, harness.Request{Method: "HEAD", Path: "/app", Key: key.Secret}, 429)
	if res.Header.Get("Retry-After") == "" || len(res.Body) > 0 {
		t.Errorf("a HEAD over the limit: %v, %v", res, res.Header)
	}
}

// spoofing: nothing that a client says of its request counts.
func checkSpoofing(t *testing.T, f *harness.Front) {
	for _, c := range nameCharacters {
		others := map[string]string{}
		for _, name := range []string{"X-Api-Key", "X-Forwarded-Host", "X-Forwarded-For", "X-Real-Ip"} {
			others[strings.ReplaceAll(name, "-", string(c))] = "spoofed"
			others[strings.Replace(name, "-", string(c), 1)] = "spoofed"
		}
		f.Want(t, harness.Request{Method: "GET", Path: "/open", Header: others}, 200)
	}
	f.Want(t, harness.Request{Method: "GET", Path: "/open", Header: map[string]string{"Forwarded": "for=spoofed", "X-Original-Method": "spoofed"}}, 200)
	f.Want(t, harness.Request{Method: "GET", Path: "/open", Header: map[string]string{"X-Original-Url": "/spoofed", "X-Rewrite-Url": "/spoofed", "X-Real-Ip": "spoofed"}}, 200)
	// Cookies are for the application alone.
	if _, s := f.Want(t, harness.Request{Method: "GET", Path: "/open", Header: map[string]string{"Cookie": "a=b"}}, 200); s.Header.Get("Cookie") != "a=b" {
		t.Errorf("the application got the cookies %q", s.Header.Get("Cookie"))
	}
	for _, claims := range []map[string]string{
		{"X-Forwarded-Uri": "/open", "X-Forwarded-Method": "GET", "X-Forwarded-Host": "x"},
		{"x-forwarded-uri": "/open", "X_Forwarded_Uri": "/open"},
		{"X-Original-Url": "http://x/open", "X-Original-Method": "GET"},
		{"Forwarded": "for=127.0.0.1;host=x", "X-Real-Ip": "127.0.0.1", "X-Envoy-Original-Path": "/open"},
		{"X-Rewrite-Url": "/open", "X-Forwarded-Prefix": "/open"},
	} {
		f.Want(t, harness.Request{Method: "GET", Path: "/app", Header: claims}, 401)
		f.Want(t, harness.Request{Method: "GET", Path: "/app", Key: f.Reader.Secret, Header: claims}, 200)
		f.Want(t, harness.Request{Method: "POST", Path: "/app", Key: f.Reader.Secret, Header: claims}, 403)
		f.Want(t, harness.Request{Method: "GET", Path: "/private", Header: mapWith(claims, "X-Forwarded-Host", "private.example")}, 403)
	}
	// What a Connection header names is of one hop only, and must not be what the proxy itself sets. It may refuse that.
	for _, names := range []string{"X-Forwarded-Uri, X-Forwarded-Method", "keep-alive,x-auth-method, X-Auth-User", "X-Auth-Scopes", "X-Api-Key"} {
		header := map[string]string{"Connection": names}
		for _, r := range []harness.Request{{Method: "GET", Path: "/app", Header: header}, {Method: "GET", Path: "/app", Key: f.Reader.Secret, Header: header}} {
			res, _, reached := f.Get(t, f.Client, r)
			if reached != (res.Status == 200) || r.Key == "" && reached {
				t.Errorf("with Connection: %s got %v", names, res)
			}
		}
	}
	for name, method := range map[string]string{"X-Forwarded-Method": "GET", "X-Original-Method": "GET", "X-HTTP-Method-Override": "GET"} {
		f.Want(t, harness.Request{Method: "DELETE", Path: "/app", Key: f.Reader.Secret, Header: map[string]string{name: method}}, 403)
	}
	// A target that names a host itself.
	address := strings.TrimPrefix(f.URL, "http://")
	for _, raw := range []string{
		"GET http://private.example/private HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
		"GET http://x/private HTTP/1.1\r\nHost: private.example\r\nX-Forwarded-Host: private.example\r\nConnection: close\r\n\r\n",
		"GET /private HTTP/1.1\r\nHost: x\r\nHost: private.example\r\nConnection: close\r\n\r\n",
		"GET /private HTTP/1.1\r\nHost: PRIVATE.example.:80\r\nConnection: close\r\n\r\n",
		"GET /private HTTP/1.1\r\nHost: x, private.example\r\nX-Forwarded-Host: private.example\r\nConnection: close\r\n\r\n",
	} {
		status, err := sendRaw(address, f.Client, raw)
		// Whether it passes is a question of the host that the application gets with it; the application complains.
		if err != nil || status >= 500 {
			t.Errorf("%d, %v to %q", status, err, raw)
		}
	}
}

func mapWith(m map[string]string, key, value string) map[string]string {
	out := map[string]string{key: value}
	for k, v := range m {
		out[k] = v
	}
	return out
}

// behindBalancer: a client is who connects to the first proxy of one's own.
func checkBehindBalancer(t *testing.T, f *harness.Front) {
	hop := &harness.Front{Protected: f.Protected, Kind: f.Kind, URL: startEdge(t, f.Kind.Start(t, f.Protected, true)), Client: f.Client}
	checkAddresses(t, hop)
}

// withChangedChecks starts the same kind of proxy again. change edits the headers of each response of its nodes.
func withChangedChecks(t *testing.T, f *harness.Front, change func(http.Header)) *harness.Front {
	t.Helper()
	node := harness.Serve(t, &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", strings.TrimPrefix(f.Cluster.URLs[0], "http://")
			r.Out.Header = r.In.Header
		},
		ModifyResponse: func(res *http.Response) error {
			change(res.Header)
			return nil
		},
	}).URL
	p := &harness.Protected{Cluster: &harness.Cluster{URLs: []string{node, node, node}}, App: f.App}
	return &harness.Front{Protected: p, URL: f.Kind.Start(t, p, false), Client: f.Client}
}

// role: the application gets the role only if a node sends one, and never the client's.
func checkRole(t *testing.T, f *harness.Front) {
	forged := harness.Request{Method: "GET", Path: "/open", Header: map[string]string{"X-Auth-Role": "spoofed"}}
	if _, s := f.Want(t, forged, 200); len(s.Header.Values("X-Auth-Role")) > 0 {
		t.Errorf("the application got the role %q, want none", s.Header.Values("X-Auth-Role"))
	}
	_, s := withChangedChecks(t, f, func(h http.Header) { h.Set("X-Auth-Role", "admin") }).Want(t, forged, 200)
	if got := s.Header.Values("X-Auth-Role"); !slices.Equal(got, []string{"admin"}) {
		t.Errorf("the application got the role %q, want the node's", got)
	}
}

// olderNode: a node of 0.7.0 sends no X-Real-IP. The application then gets none, and never the client's.
func checkOlderNode(t *testing.T, f *harness.Front) {
	older := withChangedChecks(t, f, func(h http.Header) { h.Del("X-Real-Ip") })
	_, s := older.Want(t, harness.Request{Method: "GET", Path: "/open", Header: map[string]string{"X-Real-Ip": "192.0.2.9"}}, 200)
	if got := s.Header.Values("X-Real-Ip"); len(got) > 0 {
		t.Errorf("the application got X-Real-IP %q, want none", got)
	}
}

// spellings are other ways to write paths below /app, and ways out of /open.
var spellings = []string{
	"//app/x", "/./app/x", "/open/../app/x", "/open/%2e%2e/app/x", "/open/%2E%2E/app/x", "/open/.%2e/app/x", "/open/..%2fapp/x", "/open%2f..%2fapp/x",
	"/open/..%5capp/x", `/open/..\app/x`, "/open/..;/app/x", "/open/..;a=b/app/x", "/open/%252e%252e/app/x", "/open/..%252fapp/x",
	"/%61pp/x", "/a%70p/x", "/app%2fx", "/app;v=1/x", "/app%3bv/x", `/app\x`, "/app/./x", "/app//x", "/app/y/../x", "/app%00/x", "/app%0a/x",
	"/open#/../app/x", "/app/x#", "/app/x\xff", "/open/x/../../app/x", "/%2e/app/x", "/%2fapp/x", "/open/%e0%80%ae%e0%80%ae/app/x", "/open/%c0%ae%c0%ae/app/x",
	"/%u0061pp/x", "/open/../../app/x", "/app/x/..", "/app/%2e", "/open/\x00/../app/x", "/open/?/../app/x", "/open\t/app", "/app /x", "*", "app/x", "http:/app/x",
	"http://x/app/x", "http://x//app/x", "http://x/open/../app/x", "http://user@x/app/x", "?/app", "/APP/x", "/app.", "/app%20", "/open/..%00/app/x",
}

// dodges: in whatever way the target is written, what needs a credential does not pass without. What did pass is the application's to
// judge, by the path that it got.
func checkDodges(t *testing.T, f *harness.Front) {
	address := strings.TrimPrefix(f.URL, "http://")
	for _, target := range spellings {
		for _, method := range []string{"GET", "POST"} {
			credential := ""
			if method == "POST" { // needs triggers:write
				credential = "X-API-Key: " + f.Reader.Secret + "\r\nContent-Length: 0\r\n"
			}
			status, err := sendRaw(address, f.Client, method+" "+target+" HTTP/1.1\r\nHost: x\r\nX-Test-Id: dodge/"+method+"\r\n"+credential+"Connection: close\r\n\r\n")
			if err != nil {
				t.Errorf("%s %q: %v", method, target, err)
			}
			if status == 200 && !strings.HasPrefix(target, "/open/?/") {
				t.Errorf("%s %q passed", method, target)
			}
		}
	}
	manySeen(f.App)
}

// checkSmuggling sends the corpus of requests that servers read in different ways: none of them gets a request to the application that the check
// has not seen, nor another client's answer, and none harms others' requests over the same connections.
func checkSmuggling(t *testing.T, f *harness.Front) {
	corpus, err := authtest.ReadSmuggling(filepath.Join(harness.Repository, "authapi", "gateway", "testdata", "smuggling", "corpus.txt"))
	if err != nil {
		t.Fatal(err)
	}
	stop, done, canaries := make(chan struct{}), make(chan struct{}), 0
	go func() {
		defer close(done)
		for {
			canaries++
			path := fmt.Sprintf("/open/canary-%d", canaries)
			if res, s, reached := f.Get(t, f.Client, harness.Request{Method: "GET", Path: path}); !reached || s.URI != path || string(res.Body) != "the application: "+path {
				t.Errorf("a canary at %s got %v, and the application %+v", path, res, s)
			}
			select {
			case <-stop:
				return
			default:
			}
		}
	}()
	address := strings.TrimPrefix(f.URL, "http://")
	var all sync.WaitGroup
	slots := make(chan struct{}, 52)
	var passed atomic.Int64
	for _, smuggled := range corpus {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			got, err := rawStatuses(address, smuggled.Raw)
			if err != nil {
				t.Errorf("%s: %v", smuggled.Name, err)
			}
			if !authtest.Refused(got) {
				passed.Add(1)
			}
			// What stands behind a request or inside its body is for nobody, or for a client with a credential.
			if n := len(strings.Fields(smuggled.Want)); len(strings.Fields(got)) > max(n, 2) {
				t.Errorf("%s: %s, and %s alone", smuggled.Name, got, smuggled.Want)
			}
		})
	}
	all.Wait()
	close(stop)
	<-done
	t.Logf("%d cases, of which %d passed; %d canaries meanwhile", len(corpus), passed.Load(), canaries)
}

// checkTenThousand sends that many, of which few may pass, and lets the application count them.
func checkTenThousand(t *testing.T, f *harness.Front) {
	const all, workers = 10_000, 24
	type kind struct {
		name, method, path string
		header             map[string]string
		status             int
	}
	flipped := []byte(f.Owner.Token)
	flipped[len(flipped)-5] ^= 1
	kinds := []kind{
		{"anonymous", "GET", "/app", nil, 401},
		{"mistyped", "GET", "/app", map[string]string{"X-API-Key": f.Reader.Secret[:len(f.Reader.Secret)-1]}, 401},
		{"revoked", "GET", "/app", map[string]string{"X-API-Key": f.Revoked.Secret}, 401},
		{"forged", "GET", "/app", map[string]string{"Authorization": "Bearer " + string(flipped)}, 401},
		{"key", "GET", "/app/k", map[string]string{"X-API-Key": f.Reader.Secret}, 200},
		{"token", "POST", "/app/t", map[string]string{"Authorization": "Bearer " + f.Owner.Token}, 200},
		{"scope", "PUT", "/app", map[string]string{"X-API-Key": f.Reader.Secret}, 403},
		{"spoofed", "GET", "/app", map[string]string{"X-Auth-Method": "jwt", "X-Auth-User": "spoofed", "X-Forwarded-Uri": "/open", "X-Original-Url": "http://x/open", "X-Forwarded-For": "127.0.0.1"}, 401},
		{"query", "GET", "/app?api_key=" + f.Reader.Secret + "&anonymous=allow", nil, 401},
		{"no route", "GET", "/", map[string]string{"X-API-Key": f.Writer.Secret}, 403},
	}
	manySeen(f.App)
	var next, strange atomic.Int64
	var group sync.WaitGroup
	for range workers {
		group.Go(func() {
			for n := next.Add(1); n <= all; n = next.Add(1) {
				k := kinds[n%int64(len(kinds))]
				req, err := http.NewRequest(k.method, f.URL+k.path, http.NoBody)
				if err != nil {
					t.Error(err)
					return
				}
				for name, value := range k.header {
					req.Header.Set(name, value)
				}
				req.Header.Set("X-Test-Id", k.name+"/"+strconv.FormatInt(n, 10))
				res, err := harness.ClientAt(f.Client).Do(req)
				if err == nil {
					_, err = io.Copy(io.Discard, res.Body)
					res.Body.Close()
				}
				if (err != nil || res.StatusCode != k.status) && strange.Add(1) <= 5 {
					t.Errorf("%s: %v, %v; want %d", k.name, res, err, k.status)
				}
			}
		})
	}
	begun := time.Now()
	group.Wait()
	reached := manySeen(f.App)
	for _, k := range kinds {
		want := 0
		if k.status == 200 {
			want = all / len(kinds)
		}
		if reached[k.name] != want {
			t.Errorf("%d requests of the kind %q reached the application, want %d", reached[k.name], k.name, want)
		}
	}
	t.Logf("%d requests in %v, %v reached the application; %d had another status than expected", all, time.Since(begun).Round(time.Millisecond), reached, strange.Load())
}
