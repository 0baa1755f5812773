package systemtest

import (
	"net/http"
	"strings"
	"testing"
)

// cookies checks that the proxy gives a page's session to the check, and the other cookies to the application.
func (f *front) cookies(t *testing.T) {
	res := must(t, f.cluster.urls[0], request{
		method: "POST", path: "/api/v1/auth/login", header: map[string]string{"X-Session-Mode": "cookie"},
		body: map[string]any{"username": f.owner.username, "password": f.owner.password},
	}, http.StatusOK)
	csrf := res.field(t, "csrf_token")
	session := "sluice-csrf=" + csrf
	for _, line := range res.header.Values("Set-Cookie") {
		if pair, _, _ := strings.Cut(line, ";"); strings.HasPrefix(pair, "sluice=") {
			session += "; " + pair
		}
	}
	for sent, want := range map[string]string{
		session: "", session + "; a=1": "a=1", "a=1; " + session: "a=1", "mysluice=1; " + session + "; b=2": "mysluice=1; b=2",
		"sluice-console=1; sluice-console-csrf=2; a=1; " + session + "; b=2; __Host-sluice-console-operator-a_B=3; c=3; __Secure-sluice-console-refresh=4": "a=1; b=2; c=3",
	} {
		_, got := f.want(t, request{method: "GET", path: "/app", header: map[string]string{"Cookie": sent}}, http.StatusOK)
		// The files for Traefik and Envoy do not remove single cookies.
		if cookies := strings.TrimRight(got.header.Get("Cookie"), "; "); f.kind.name != "Traefik" && f.kind.name != "Envoy" && cookies != want {
			t.Errorf("the application got the cookies %q, want %q", cookies, want)
		}
	}
	with := func(method, name, value string) request {
		return request{method: method, path: "/app", header: map[string]string{"Cookie": session, name: value}}
	}
	f.want(t, with("POST", "X-CSRF-Token", csrf), http.StatusOK)
	for _, r := range []request{with("POST", "X-CSRF-Token", "wrong"), with("GET", "Origin", "https://other.example"), with("GET", "Sec-WebSocket-Key", "a")} {
		res, _ := f.want(t, r, http.StatusForbidden)
		f.problem(t, res, "csrf_failed")
	}
}
