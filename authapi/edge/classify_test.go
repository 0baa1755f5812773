package edge_test

import (
	"bufio"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/valyala/fasthttp"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
)

func TestClassify(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, http.NotFound, func(c *authapi.Config, r *route.Route) {
		c.APIHosts, c.CORS.Origins = []string{"auth.example"}, []string{apitest.PageOrigin}
		r.Host, r.PathPrefix = "app.example", "/"
		pages := *r
		pages.Name, pages.PathPrefix, pages.CORS = "pages", "/pages", &route.RouteCORS{CORSConfig: c.CORS}
		checked := route.Route{Name: "checked", Host: "php.example", PathPrefix: "/", Rules: r.Rules} // without an upstream
		c.Routes = append(c.Routes, pages, checked)
	})
	setBlock(t, e, "192.0.2.0/24", false)
	const (
		client, blocked = "198.51.100.1", "192.0.2.7"
		preflight       = "Origin: " + apitest.PageOrigin + "\r\nAccess-Control-Request-Method: GET\r\n"
		console         = "X-Session-Mode: console\r\n"
	)
	for _, tt := range []struct {
		from, line, host, headers string
		kind                      edge.Kind
		route                     string
	}{
		{client, "GET /livez", "app.example", "", edge.KindProbe, "GET /livez"},
		{client, "OPTIONS /readyz", "auth.example", "", edge.KindProbe, "GET /readyz"},
		{client, "OPTIONS /", "auth.example", "", edge.KindProbe, "GET /readyz"},
		{client, "OPTIONS /", "", "", edge.KindProbe, "GET /readyz"},
		{blocked, "GET /readyz", "auth.example", "", edge.KindProbe, "GET /readyz"},
		{client, "POST /livez", "auth.example", "", edge.KindWrongMethod, ""},

		{client, "GET /orders", "app.example", "", edge.KindGateway, "ANY route events"},
		{client, "DELETE /orders", "app.example", "", edge.KindGateway, "ANY route events"}, // its rules are a later stage's
		{client, "OPTIONS /", "app.example", "", edge.KindGateway, "ANY route events"},
		{client, "POST /api/v1/auth/login", "app.example", "", edge.KindGateway, "ANY route events"},
		{client, "POST /api/v1/auth/login", "app.example", "X-Sluice-Call: 1\r\n", edge.KindInvalid, ""},
		{client, "GET /orders", "php.example", "", edge.KindUnrouted, ""},
		{client, "GET /orders", "auth.example", "", edge.KindUnrouted, ""},

		{client, "OPTIONS /orders", "app.example", preflight, edge.KindGateway, "ANY route events"},
		{client, "OPTIONS /pages", "app.example", preflight, edge.KindPreflight, ""},
		{client, "OPTIONS /api/v1/auth/me", "auth.example", preflight, edge.KindPreflight, ""},
		{client, "OPTIONS /api/v1/auth/me", "auth.example", "", edge.KindWrongMethod, ""},
		{client, "OPTIONS /api/v1/auth/verify", "auth.example", preflight, edge.KindCheck, "ANY /api/v1/auth/verify"},

		{client, "GET /api/v1/auth/verify", "app.example", "", edge.KindCheck, "ANY /api/v1/auth/verify"},
		{client, "HEAD /api/v1/auth/verify/nginx", "php.example", "", edge.KindCheck, "ANY /api/v1/auth/verify/nginx"},
		{client, "PUT /api/v1/auth/verify/envoy/a/../livez", "php.example", "", edge.KindCheck, "ANY /api/v1/auth/verify/envoy/*"},

		{client, "GET /openapi.json", "auth.example", "", edge.KindDocument, "GET /openapi.json"},
		{client, "GET /console/", "auth.example", "", edge.KindDocument, "GET /console/*"},
		{client, "POST /api/v1/keys/leaks", "auth.example", "", edge.KindReport, "POST /api/v1/keys/leaks"},
		{client, "POST /api/v1/auth/login", "auth.example", "", edge.KindAPI, "POST /api/v1/auth/login"},
		{client, "GET /api/v1/auth/me", "auth.example", console, edge.KindConsole, "GET /api/v1/auth/me"},
		{client, "GET /api/v1/auth/me", "auth.example", console + "Origin: https://other.example\r\n", edge.KindInvalid, "GET /api/v1/auth/me"},

		{client, "GET /api/v1/auth/../auth/me", "auth.example", "", edge.KindInvalid, ""},
		{client, "POST /livez", "auth.example", "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n", edge.KindInvalid, ""},

		{blocked, "GET /orders", "app.example", "", edge.KindBlocked, "ANY route events"},
		{blocked, "OPTIONS /", "app.example", "", edge.KindBlocked, "ANY route events"},
		{blocked, "OPTIONS /pages", "app.example", preflight, edge.KindBlocked, "ANY route pages"},
		{blocked, "GET /api/v1/auth/../auth/me", "auth.example", "", edge.KindBlocked, ""},
		{blocked, "GET /openapi.json", "auth.example", "", edge.KindBlocked, "GET /openapi.json"},
		{blocked, "POST /livez", "auth.example", "", edge.KindBlocked, ""},
	} {
		head := tt.line + " HTTP/1.1\r\nHost: " + tt.host + "\r\n" + tt.headers + "\r\n"
		if tt.host == "" {
			head = tt.line + " HTTP/1.0\r\n\r\n"
		}
		var ctx fasthttp.RequestCtx
		ctx.Init(new(fasthttp.Request), &net.TCPAddr{IP: net.ParseIP(tt.from)}, nil)
		if err := ctx.Request.Header.Read(bufio.NewReader(strings.NewReader(head))); err != nil {
			t.Errorf("%q: %v", head, err)
			continue
		}
		if kind, route := e.Server.Edge.KindOf(&ctx); kind != tt.kind || route != tt.route {
			t.Errorf("%q from %s is of kind %d with the route %q, want %d and %q", head, tt.from, kind, route, tt.kind, tt.route)
		}
	}
}
