package browser_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

func TestRouteCookies(t *testing.T) {
	t.Parallel()
	const shop = "https://shop.example.com"
	up, pages := apitest.CookieEcho(t), web.CORSConfig{Origins: []string{shop}}
	e := apitest.StartForPages(t, func(c *authapi.Config) {
		c.Routes = []route.Route{
			{PathPrefix: "/app", Upstream: up, Cookies: true},
			{PathPrefix: "/app/admin", Upstream: up},
			{PathPrefix: "/shop", Upstream: up, Cookies: true, CORS: &route.RouteCORS{CORSConfig: pages, Credentials: true}},
			{PathPrefix: "/feed", Upstream: up, Cookies: true, CORS: &route.RouteCORS{CORSConfig: pages}},
			{PathPrefix: "/open", Upstream: up, Cookies: true, Rules: []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}}},
		}
	})
	p := e.Register()
	cookie, csrf := e.CookieSession(p, "")
	_, foreign := e.CookieSession(p, "")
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
		{"GET /app", 200, []string{"Sec-WebSocket-Key", "a", "Origin", apitest.PageOrigin}},
		{"POST /app", 403, nil},
		{"DELETE /app", 403, []string{"Origin", apitest.PageOrigin}},
		{"POST /app", 403, []string{"X-CSRF-Token", foreign}},
		{"POST /app", 403, []string{"X-CSRF-Token", csrf, "Origin", shop}},
		{"POST /app", 200, []string{"X-CSRF-Token", csrf, "Origin", apitest.PageOrigin}},
		{"POST /app", 200, []string{"X-CSRF-Token", csrf}},
		{"POST /app", 200, []string{"Authorization", "Bearer " + p.Token}},
		{"POST /shop", 200, []string{"X-CSRF-Token", csrf, "Origin", shop}},
		{"GET /feed", 403, []string{"Origin", shop}},
		{"POST /open", 403, nil},
		{"GET /app/admin", 401, nil},
		{"GET /app/ADMIN", 401, nil},
	} {
		method, path, _ := strings.Cut(tt.request, " ")
		got := e.EveryWay(method, path, append(tt.headers, "Cookie", "a=1; "+cookie+"; b=2")...)
		e.WantEveryWay(tt.request+" "+strings.Join(tt.headers, " "), got, tt.status, map[int]string{403: "csrf_failed"}[tt.status])
		if user := got["forwarded"].Header.Get("X-Auth-User"); tt.status == 200 && (user != p.ID || got["gateway"].Body != "a=1; b=2") {
			t.Errorf("%s: the application gets the user %q and the cookies %q", tt.request, user, got["gateway"].Body)
		}
	}
	e.Want(e.Verify("X-Forwarded-Uri", "/app", "Cookie", cookie), 403, "csrf_failed") // the method is not known
	e.WantEveryWay("a key in the cookie", e.EveryWay("GET", "/app", "Cookie", "__Host-sluice="+e.PutKey(nil, "*")), 401, "invalid_credential")

	e.Want(e.Send("POST", "/api/v1/auth/logout-all", p.Token, nil), 204, "")
	e.WantEveryWay("ended session", e.EveryWay("GET", "/app", "Cookie", cookie), 401, "invalid_credential")
	e.WantEveryWay("ended session, open route", e.EveryWay("POST", "/open", "Cookie", cookie), 200, "")
}

func TestRouteCookies_WebSocket(t *testing.T) {
	t.Parallel()
	e, handshakes := apitest.StartSocketGateway(t, func(c *authapi.Config, r *route.Route) { c.Auth.CookieSessions, r.Cookies = true, true })
	token := apitest.SignedIn(t, e.Server, e.Cluster)
	ctx, cancel := context.WithTimeout(t.Context(), apitest.Timeout)
	defer cancel()
	conn, _, err := websocket.Dial(ctx, "ws://"+e.Addr+"/api/v1/events", &websocket.DialOptions{
		HTTPClient: e.Client, HTTPHeader: http.Header{"Cookie": {"sluice=" + token}, "Origin": {"http://" + e.Addr}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.CloseNow()
	if h := <-handshakes; h.Get("X-Auth-User") != "usr_1" || h["Cookie"] != nil {
		t.Errorf("the upstream got %v", h)
	}
	// The end of another socket shows that all were checked again.
	key := e.PutKey(nil, "*")
	witness := e.MustSocket(key)
	e.Want(e.Revoke("", key), 200, "")
	apitest.WantEnd(t, witness, "with a revoked key")
	if err := apitest.Echo(t, conn, "still here"); err != nil {
		t.Fatal(err)
	}
	e.Want(e.Send("POST", "/api/v1/auth/logout", token, nil), 204, "")
	apitest.WantEnd(t, conn, "after the logout")
}
