package gateway_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
)

func TestRemovedHeaders_AreLoggedOnce(t *testing.T) {
	t.Parallel()
	const path, secret = "/api/v1/events", "s3cr3t"
	var log logText
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Auth-Session", secret)
		w.Header().Set("X-Auth-User", secret)
		echoHeader(w, r)
	}, func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		c.Logger, c.Limit.Anonymous = slog.New(slog.NewTextHandler(&log, nil)), apitest.Rule(1000)
		r.Credentials = []string{"x-api-key", "header:X-Key"}
	})
	for range 3 {
		got := e.Do("GET", path, "", "X-Auth-Token", secret, "X_Auth_Token", secret, "X-Forwarded-Prefix", secret, "X-Auth-User", secret,
			"X-Forwarded-For", "192.0.2.1", "X-Real-IP", secret, "X-Key", "", "X-API-Key", "", "X-Own", "kept", "X-Forwarded-Retry", "1")
		if got.Status != 200 || strings.Contains(fmt.Sprint(got), secret) {
			t.Fatalf("got %v, want a 200 without the reserved headers", got)
		}
		a := e.Server.Edge.CheckDescribed(&edge.Description{Method: "GET", Host: "a.example", Path: path})
		if !e.Server.Edge.Withheld(&a, "x-auth-envoy") || e.Server.Edge.Withheld(&a, "x-forwarded-proto") {
			t.Fatal("Envoy would remove other headers than the reserved one")
		}
	}
	for part, want := range map[string]int{
		"header=X-Auth-Token ": 1, "header=X-Forwarded-Prefix ": 1, "header=x-auth-envoy ": 1, "header=X-Auth-Session ": 1,
		"its name is reserved": 4, secret: 0,
	} {
		if got := log.count(part); got != want {
			t.Errorf("the log has %q %d times, want %d", part, got, want)
		}
	}

	const names = 200
	for i := range names {
		e.Want(e.Do("GET", path, "", fmt.Sprint("X-Auth-", i, strings.Repeat("x", 500)), secret), 200, "")
	}
	if lines, long := log.count("its name is reserved"), log.count(strings.Repeat("x", 100)); lines > names/4 || long > 0 {
		t.Errorf("%d new names have caused %d lines and %d long names, want few and none", names, lines, long)
	}
}
