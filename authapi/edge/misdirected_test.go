package edge_test

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/warning"
)

func TestGateway_MisdirectedCallNamesAPIHosts(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		call, host string
		withKey    bool
		warnings   int
	}{
		{"POST /api/v1/keys/verify", "shop.example", true, 1},
		{"POST /api/v1/limits/check", "shop.example", true, 1},
		{"GET /api/v1/auth/balances", "shop.example:8080", true, 1},
		{"GET /api/v1/organizations/org_1/usage?by=day", "shop.example", true, 1},
		{"POST /api/v1/api-keys/key_1/rotate", "shop.example", true, 1},
		{"GET /api/v1/auth/balances", "auth.example", true, 0},
		{"GET /api/v1/auth/balances", "shop.example", false, 0},
		{"GET /api/v1/keys/verify", "shop.example", true, 0},
		{"POST /api/v1/auth/login", "shop.example", true, 0},
		{"GET /openapi.json", "shop.example", true, 0},
	} {
		log := new(logLines)
		e := apitest.StartGateway(t, http.NotFound, func(c *authapi.Config, r *route.Route) {
			c.Logger, c.APIHosts = slog.New(slog.NewJSONHandler(log, nil)), []string{"auth.example"}
			r.PathPrefix, r.Rules = "/", []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}}
		})
		request := tt.call + " HTTP/1.1\r\nHost: " + tt.host + "\r\nContent-Length: 0\r\n"
		if tt.withKey {
			request += "X-API-Key: " + e.PutKey(nil, "*") + "\r\n"
		}
		for range 2 {
			if _, err := e.Raw(request + "\r\n"); err != nil {
				t.Fatal(err)
			}
		}
		text := strings.Join(log.all(), "\n")
		for _, want := range []string{"api_hosts", `"host":"shop.example"`} {
			if got := strings.Count(text, want); got != tt.warnings {
				t.Errorf("%+v: the log has %s %d times, want %d: %s", tt, want, got, tt.warnings, text)
			}
		}
		if got, want := e.Server.Warnings.IsOn(warning.MisdirectedCall), tt.warnings > 0; got != want {
			t.Errorf("%+v: MisdirectedCalls is %t, want %t", tt, got, want)
		}
	}
}
