package authapi_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"sluice/authapi"
)

// cookieSession signs in as a page does, and returns the Cookie header and the CSRF token. The organization may be empty.
func (e *edge) cookieSession(p person, organization string) (cookie, csrf string) {
	e.t.Helper()
	body := object{"username": p.name, "password": goodPassword}
	if organization != "" {
		body["organization_id"] = organization
	}
	j := jar{}
	a := e.browse(j, "POST", "/api/v1/auth/login", encode(body), "X-Session-Mode", "cookie")
	e.want(a, 200, "")
	return j.header("/"), a.object(e.t)["csrf_token"].(string)
}

func TestRouteCookies(t *testing.T) {
	t.Parallel()
	const shop = "https://shop.example.com"
	up, pages := cookieEcho(t), authapi.CORSConfig{Origins: []string{shop}}
	e := newBrowser(t, func(c *authapi.Config) {
		c.Routes = []authapi.Route{
			{PathPrefix: "/app", Upstream: up, Cookies: true},
			{PathPrefix: "/app/admin", Upstream: up},
			{PathPrefix: "/shop", Upstream: up, Cookies: true, CORS: &authapi.RouteCORS{CORSConfig: pages, Credentials: true}},
			{PathPrefix: "/feed", Upstream: up, Cookies: true, CORS: &authapi.RouteCORS{CORSConfig: pages}},
			{PathPrefix: "/open", Upstream: up, Cookies: true, Rules: []authapi.RouteRule{{Methods: []string{"*"}, Anonymous: true}}},
		}
	})
	p := e.register()
	cookie, csrf := e.cookieSession(p, "")
	_, foreign := e.cookieSession(p, "")
	for _, tt := range []struct {
		request string
		status  int
		headers []string
	}{
		{"GET /app", 200, nil},
		{"GET /app", 200, []string{"Origin", "https://api.example.com"}},
		{"GET /app", 403, []string{"Origin", shop}},
		{"GET /app", 403, []string{"Origin", "null"}},
		{"GET /app", 403, []string{"X-HTTP-Method-Override", "DELETE"}},
		{"GET /app", 403, []string{"Sec-WebSocket-Key", "a"}},
		{"GET /app", 200, []string{"Sec-WebSocket-Key", "a", "Origin", page}},
		{"POST /app", 403, nil},
		{"DELETE /app", 403, []string{"Origin", page}},
		{"POST /app", 403, []string{"X-CSRF-Token", foreign}},
		{"POST /app", 403, []string{"X-CSRF-Token", csrf, "Origin", shop}},
		{"POST /app", 200, []string{"X-CSRF-Token", csrf, "Origin", page}},
		{"POST /app", 200, []string{"X-CSRF-Token", csrf}},
		{"POST /app", 200, []string{"Authorization", "Bearer " + p.token}},
		{"POST /shop", 200, []string{"X-CSRF-Token", csrf, "Origin", shop}},
		{"GET /feed", 403, []string{"Origin", shop}},
		{"POST /open", 403, nil},
		{"GET /app/admin", 401, nil},
		{"GET /app/ADMIN", 401, nil},
	} {
		method, path, _ := strings.Cut(tt.request, " ")
		got := e.everyWay(method, path, append(tt.headers, "Cookie", "a=1; "+cookie+"; b=2")...)
		e.wantEveryWay(tt.request+" "+strings.Join(tt.headers, " "), got, tt.status, map[int]string{403: "csrf_failed"}[tt.status])
		if user := got["forwarded"].header.Get("X-Auth-User"); tt.status == 200 && (user != p.id || got["gateway"].body != "a=1; b=2") {
			t.Errorf("%s: the application gets the user %q and the cookies %q", tt.request, user, got["gateway"].body)
		}
	}
	e.want(e.verify("X-Forwarded-Uri", "/app", "Cookie", cookie), 403, "csrf_failed") // the method is not known
	e.wantEveryWay("a key in the cookie", e.everyWay("GET", "/app", "Cookie", "__Host-sluice="+e.key(nil, "*")), 401, "invalid_credential")

	e.want(e.send("POST", "/api/v1/auth/logout-all", p.token, nil), 204, "")
	e.wantEveryWay("ended session", e.everyWay("GET", "/app", "Cookie", cookie), 401, "invalid_credential")
	e.wantEveryWay("ended session, open route", e.everyWay("POST", "/open", "Cookie", cookie), 200, "")
}

func TestRouteCookies_WebSocket(t *testing.T) {
	t.Parallel()
	e, handshakes := newSocketRoute(t, func(c *authapi.Config, r *authapi.Route) { c.Auth.CookieSessions, r.Cookies = true, true })
	token := signedIn(t, e.srv, e.cluster)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	conn, _, err := websocket.Dial(ctx, "ws://"+e.addr+"/api/v1/events", &websocket.DialOptions{
		HTTPClient: e.http, HTTPHeader: http.Header{"Cookie": {"sluice=" + token}, "Origin": {"http://" + e.addr}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.CloseNow()
	if h := <-handshakes; h.Get("X-Auth-User") != "usr_1" || h["Cookie"] != nil {
		t.Errorf("the upstream got %v", h)
	}
	// The end of another socket shows that all were checked again.
	key := e.key(nil, "*")
	witness := e.mustSocket(key)
	e.want(e.revoke("", key), 200, "")
	wantEnd(t, witness, "with a revoked key")
	if err := echo(t, conn, "still here"); err != nil {
		t.Fatal(err)
	}
	e.want(e.send("POST", "/api/v1/auth/logout", token, nil), 204, "")
	wantEnd(t, conn, "after the logout")
}
