package edge_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
)

// allowUnrouted lets a visitor pass a check that describes a request.
func allowUnrouted(c *authapi.Config) {
	apitest.TrustLoopback(c)
	c.RoutesDefaultAllow = true
}

func TestVerify_IdentityHeaders(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, allowUnrouted)
	key := e.PutKey(nil, "events:read", "triggers:*")
	for _, method := range []string{"GET", "HEAD", "POST", "PUT", "DELETE", "PATCH", "OPTIONS", "PROPFIND"} {
		a := e.Do(method, "/api/v1/auth/verify", "", "X-API-Key", key)
		e.Want(a, 200, "")
		if a.Body != "" || a.Header.Get("Content-Length") != "0" || a.Header.Get("Cache-Control") != "no-store" || a.Header.Get("Content-Type") != "" {
			t.Errorf("%s: body %q, headers %v", method, a.Body, a.Header)
		}
		for name, want := range map[string]string{
			"X-Auth-Method": "api_key", "X-Auth-User": "", "X-Auth-Organization": "org_1", "X-Auth-Scopes": "events:read triggers:*",
		} {
			if got := a.Header.Values(name); len(got) != 1 || got[0] != want {
				t.Errorf("%s: %s = %q, want %q", method, name, got, want)
			}
		}
		if got := a.Header.Get("X-Auth-Key"); !strings.HasPrefix(got, "key_") {
			t.Errorf("X-Auth-Key = %q", got)
		}
		apitest.WantHeaders(t, a)
	}
	a := e.Described("GET", "/", "X-Auth-User", "root")
	e.Want(a, 200, "")
	for name, want := range map[string]string{"X-Auth-Method": "anonymous", "X-Auth-User": "", "X-Auth-Organization": "", "X-Auth-Key": "", "X-Auth-Scopes": ""} {
		if got := a.Header.Values(name); len(got) != 1 || got[0] != want {
			t.Errorf("anonymous: %s = %q, want %q", name, got, want)
		}
	}
}

func TestVerify_RealIP(t *testing.T) {
	t.Parallel()
	direct, behind := apitest.Start(t, nil), apitest.Start(t, apitest.TrustLoopback)
	for _, tt := range []struct {
		node               *apitest.API
		forwardedFor, want string
	}{
		{direct, "192.0.2.1", "127.0.0.1"},
		{behind, "192.0.2.66, 192.0.2.1, 127.0.0.1", "192.0.2.1"},
		{behind, "[2001:db8::7]:443", "2001:db8::7"},
		{behind, "unknown", "127.0.0.1"},
	} {
		a := tt.node.Verify("X-API-Key", tt.node.PutKey(nil), "X-Forwarded-For", tt.forwardedFor, "X-Real-IP", "192.0.2.66")
		if got := a.Header.Values("X-Real-IP"); len(got) != 1 || got[0] != tt.want {
			t.Errorf("with X-Forwarded-For %q, X-Real-IP is %q, want %s", tt.forwardedFor, got, tt.want)
		}
	}
}

func TestVerify_Described(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.AddRoutes(c)
		staff := []route.RouteRule{{Methods: []string{"GET"}, Scopes: []string{"admin:read", "admin:all"}}}
		c.Routes = append(c.Routes, at("Admin.example.com", "/", staff), at("x.example", "/unused", anyKey))
	})
	reader, writer := e.PutKey(nil, "events:read"), e.PutKey(nil, "events:*")
	admin := e.PutKey(nil, "*")
	const path = "/api/v1/auth/verify"
	fwd := func(method, uri string, more ...string) []string {
		return append([]string{"X-Forwarded-Method", method, "X-Forwarded-Uri", uri, "X-Forwarded-Host", "x.example"}, more...)
	}
	for _, tt := range []struct {
		name    string
		path    string
		headers []string
		key     string
		status  int
		code    string
	}{
		{"anonymous may read", path, fwd("GET", "/api/v1/events?a=1"), "", 200, ""},
		{"and HEAD", path, fwd("HEAD", "/api/v1/events/7"), "", 200, ""},
		{"anonymous may not write", path, fwd("POST", "/api/v1/events"), "", 401, "authentication_required"},
		{"reader may read", path, fwd("GET", "/api/v1/events"), reader, 200, ""},
		{"reader may not write", path, fwd("POST", "/api/v1/events"), reader, 403, "insufficient_scope"},
		{"writer may write", path, fwd("POST", "/api/v1/events"), writer, 200, ""},
		{"longest prefix", path, fwd("GET", "/api/v1/events/private/x"), "", 401, "authentication_required"},
		{"longest prefix itself", path, fwd("GET", "/api/v1/events/private"), reader, 200, ""},
		{"method of no rule", path, fwd("POST", "/api/v1/events/private"), writer, 403, "no_route"},
		{"whole segments", path, fwd("GET", "/api/v1/eventsx"), writer, 403, "no_route"},
		{"no route", path, fwd("GET", "/"), writer, 403, "no_route"},
		{"dot segments", path, fwd("GET", "/api/v1/events/../private"), writer, 403, "invalid_path"},
		{"escaped letters", path, fwd("GET", "/api/v1/events/%70rivate"), "", 401, "authentication_required"},
		{"no path", path, []string{"X-Forwarded-Method", "GET"}, writer, 403, "no_route"},
		{"no method, rules differ", path, []string{"X-Forwarded-Uri", "/api/v1/events", "X-Forwarded-Host", "x.example"}, writer, 403, "no_route"},
		{"no method", path, []string{"X-Forwarded-Uri", "/api/v1/events/private", "X-Forwarded-Host", "x.example"}, reader, 403, "no_route"},
		{"two paths", path, append(fwd("GET", "/api/v1/events"), "X-Forwarded-Uri", "/api/v1/events"), reader, 403, "no_route"},
		{"by host", path, []string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/x", "X-Forwarded-Host", "ADMIN.example.com:8443"}, admin, 200, ""},
		{"by host, scopes", path, []string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/x", "X-Forwarded-Host", "admin.example.com."}, writer, 403, "insufficient_scope"},
		{"host goes before prefix", path, []string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/api/v1/events", "X-Forwarded-Host", "admin.example.com"}, reader, 403, "insufficient_scope"},
		{"not described", path, []string{"X-Forwarded-Host", "a", "X-Forwarded-Proto", "https"}, "", 403, "no_route"},
		{"other dialect's headers", path, []string{"X-Original-URL", "/api/v1/events/private", "X-Original-Method", "GET"}, "", 403, "no_route"},
		{"query tightens", path + "?anonymous=deny", fwd("GET", "/api/v1/events"), "", 401, "authentication_required"},
		{"query's scope", path + "?scope=events:write", fwd("GET", "/api/v1/events"), reader, 403, "insufficient_scope"},
		{"query's scope for anonymous", path + "?scope=events:read", fwd("GET", "/api/v1/events"), "", 401, "authentication_required"},
		{"all of the query's scopes", path + "?scope=events:write&scope=triggers:read", nil, writer, 403, "insufficient_scope"},
		{"the query's scopes", path + "?scope=events:write&scope=events:read", nil, writer, 200, ""},
		{"empty scope", path + "?scope=", nil, writer, 403, "insufficient_scope"},
		{"scope that breaks a header", path + "?scope=a%0d%0aX:y", nil, writer, 403, "insufficient_scope"},
		{"nginx", path + "/nginx", []string{"X-Original-URL", "https://x.example/api/v1/events?x", "X-Original-Method", "POST"}, writer, 200, ""},
		{"nginx, path alone", path + "/nginx", []string{"X-Original-URL", "/api/v1/events", "X-Original-Method", "POST"}, admin, 403, "no_route"},
		{"nginx, by host", path + "/nginx", []string{"X-Original-URL", "http://admin.example.com/api", "X-Original-Method", "GET"}, writer, 403, "insufficient_scope"},
		{"nginx ignores forwarded", path + "/nginx", fwd("GET", "/api/v1/events"), "", 403, "no_route"},
		{"envoy", path + "/envoy/api/v1/events?q=1", nil, reader, 200, ""},
		{"envoy, root", path + "/envoy", nil, reader, 403, "no_route"},
		{"envoy, the client's query", path + "/envoy/api/v1/events?scope=all&anonymous=deny&cost=9", nil, "", 200, ""},
		{"envoy, by host", path + "/envoy/x", []string{"Host", "admin.example.com"}, admin, 200, ""},
		{"envoy, dot segments", path + "/envoy/api/v1/events/../../x", nil, reader, 403, "invalid_path"},
		{"envoy ignores forwarded", path + "/envoy/api/v1/events/private", fwd("GET", "/api/v1/events"), "", 401, "authentication_required"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			headers := tt.headers
			switch {
			case strings.Contains(tt.name, "by host"), strings.HasPrefix(tt.name, "host "):
				headers = append(slices.Clip(headers), "X-Forwarded-Site", "admin.example.com")
			case headers != nil, strings.Contains(tt.path, "envoy"):
				headers = append(slices.Clip(headers), "X-Forwarded-Site", "x.example")
			}
			if tt.key != "" {
				headers = append(headers[:len(headers):len(headers)], "X-API-Key", tt.key)
			}
			a, err := e.Raw(rawRequest("GET", tt.path, headers...))
			if err != nil {
				t.Fatalf("no response: %v", err)
			}
			if a.Status != tt.status {
				t.Fatalf("status %d, want %d; %s", a.Status, tt.status, a.Body)
			}
			apitest.WantHeaders(t, a)
			if tt.code != "" {
				if p := a.Problem(t); p.Code != tt.code {
					t.Errorf("code %s, want %s", p.Code, tt.code)
				}
				if a.Header.Get("X-Auth-Method") != "" {
					t.Error("identity headers on a refusal")
				}
			}
		})
	}
}

func rawRequest(method, path string, headers ...string) string {
	b := method + " " + path + " HTTP/1.1\r\n"
	host := "api.example"
	for i := 0; i < len(headers); i += 2 {
		if headers[i] == "Host" {
			host = headers[i+1]
			continue
		}
		b += headers[i] + ": " + headers[i+1] + "\r\n"
	}
	return b + "Host: " + host + "\r\n\r\n"
}

func TestVerify_Cost(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, func(c *authapi.Config) { apitest.TrustLoopback(c); apitest.AddRoutes(c) })
	key := e.PutKey(nil, "*")
	left := 1000
	for _, tt := range []struct {
		query string
		cost  int
	}{{"", 5}, {"?cost=1", 5}, {"?cost=7", 7}, {"?cost=-3", 5}, {"?cost=x", 5}, {"?cost=", 5}} {
		a := e.Do("GET", "/api/v1/auth/verify"+tt.query, "", "X-API-Key", key, "X-Forwarded-Method", "POST", "X-Forwarded-Uri", "/api/v1/events",
			"X-Forwarded-Host", "api.example")
		e.Want(a, 200, "")
		left -= tt.cost
		if got := a.Header.Get("X-RateLimit-Remaining"); got != strconv.Itoa(left) {
			t.Errorf("%q: remaining %s, want %d", tt.query, got, left)
		}
	}
	a := e.Do("GET", "/api/v1/auth/verify?anonymous=deny&cost=999999999999999999999", "", "X-API-Key", key)
	if a.Status != 200 && a.Status != 429 {
		t.Errorf("status %d for an absurd cost", a.Status)
	}
}

func TestVerify_RoutesDefaultAllow(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, func(c *authapi.Config) { apitest.TrustLoopback(c); apitest.AddRoutes(c); c.RoutesDefaultAllow = true })
	for uri, want := range map[string]int{"/elsewhere": 200, "/api/v1/events/%2e%2e/x": 403, "/api//v1/events/private": 401, "/api/v1/events/private": 401} {
		if a := e.Do("GET", "/api/v1/auth/verify", "", "X-Forwarded-Method", "GET", "X-Forwarded-Uri", uri, "X-Forwarded-Host", "a.example"); a.Status != want {
			t.Errorf("%s: status %d, want %d", uri, a.Status, want)
		}
	}
}

// TestVerify_NeverReadsTheBody sends the head of a request with a large body only: the response must come all the same.
func TestVerify_NeverReadsTheBody(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, nil)
	key := e.PutKey(nil)
	conn, err := net.Dial("tcp", e.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(apitest.Timeout))
	io.WriteString(conn, "POST /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-API-Key: "+key+"\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n")
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil || resp.StatusCode != 200 {
		t.Fatalf("response %v, error %v", resp, err)
	}
	big := strings.Repeat("x", 100<<10)
	e.Want(e.Do("POST", "/api/v1/auth/verify", big, "X-API-Key", key), 200, "")
}
