package proxies

import (
	"net/http"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// checkCookies checks that the proxy gives a page's session to the check, and the other cookies to the application.
func checkCookies(t *testing.T, f *harness.Front) {
	res := harness.Must(t, f.Cluster.URLs[0], harness.Request{
		Method: "POST", Path: "/api/v1/auth/login", Header: map[string]string{"X-Session-Mode": "cookie"},
		Body: map[string]any{"username": f.Owner.Username, "password": f.Owner.Password},
	}, http.StatusOK)
	csrf := res.Field(t, "csrf_token")
	session := "sluice-csrf=" + csrf
	for _, line := range res.Header.Values("Set-Cookie") {
		if pair, _, _ := strings.Cut(line, ";"); strings.HasPrefix(pair, "sluice=") {
			session += "; " + pair
		}
	}
	for sent, want := range map[string]string{
		session: "", session + "; a=1": "a=1", "a=1; " + session: "a=1", "mysluice=1; " + session + "; b=2": "mysluice=1; b=2",
		"sluice-console=1; sluice-console-csrf=2; a=1; " + session + "; b=2; __Host-sluice-console-operator-a_B=3; c=3; __Secure-sluice-console-refresh=4": "a=1; b=2; c=3",
	} {
		_, got := f.Want(t, harness.Request{Method: "GET", Path: "/app", Header: map[string]string{"Cookie": sent}}, http.StatusOK)
		// The files for Traefik and Envoy do not remove single cookies.
		if cookies := strings.TrimRight(got.Header.Get("Cookie"), "; "); f.Kind.Name != "Traefik" && f.Kind.Name != "Envoy" && cookies != want {
			t.Errorf("the application got the cookies %q, want %q", cookies, want)
		}
	}
	with := func(method, name, value string) harness.Request {
		return harness.Request{Method: method, Path: "/app", Header: map[string]string{"Cookie": session, name: value}}
	}
	f.Want(t, with("POST", "X-CSRF-Token", csrf), http.StatusOK)
	for _, r := range []harness.Request{with("POST", "X-CSRF-Token", "wrong"), with("GET", "Origin", "https://other.example"), with("GET", "Sec-WebSocket-Key", "a")} {
		res, _ := f.Want(t, r, http.StatusForbidden)
		problemOf(t, f, res, "csrf_failed")
	}
}
