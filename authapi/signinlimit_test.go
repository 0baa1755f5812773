package authapi_test

import (
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/authtest/idp"
)

// TestSignInLimit: with the default limits everybody in an office gets in, whatever its scripts do.
func TestSignInLimit(t *testing.T) {
	t.Parallel()
	x := newOAuth(t, func(c *authapi.Config) {
		c.Limit = authapi.DefaultLimits()
		c.OAuth.Providers[0] = authapi.OAuthProvider{Name: "google", ClientID: idp.ClientID, ClientSecret: idp.ClientSecret}
	})
	var people []person
	for range 14 {
		x.clock.Advance(61 * time.Second) // registrations are anonymous requests
		people = append(people, x.register())
	}
	backend := x.createKey(people[0].token, people[0].org, "*")["key"].(string)
	x.clock.Advance(61 * time.Second)

	counted := func(a answer, policy string) {
		t.Helper()
		if got := a.header.Get("RateLimit-Policy"); !strings.HasPrefix(got, `"`+policy+`"`) {
			t.Errorf("counted by %s, want %s; %d %s", got, policy, a.status, a.body)
		}
	}
	for range 12 { // a script with a dead key, one with an old password, one with a made-up refresh token, one with old codes
		x.do("GET", "/api/v1/auth/me", "", "X-API-Key", strings.Replace(backend, "sk_live_", "sk_live_0", 1))
	}
	wrong := 0
	for range 150 {
		if a := x.send("POST", "/api/v1/auth/login", "", object{"username": people[0].name, "password": "old" + goodPassword}); a.status == 401 {
			wrong++
		}
		x.send("POST", "/api/v1/auth/exchange", "", object{"code": "old"})
	}
	if wrong != 10 {
		t.Errorf("the guard let %d wrong passwords through, want 10", wrong)
	}
	counted(x.send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": "rt_x"}), "anonymous")
	for _, p := range people[1:] {
		a := x.send("POST", "/api/v1/auth/login", "", object{"username": p.name, "password": goodPassword})
		x.want(a, 200, "")
		counted(a, "sign_in")
		token := a.object(t)["refresh_token"]
		for range 4 {
			a := x.send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": token})
			x.want(a, 200, "")
			counted(a, "sign_in")
			token = a.object(t)["refresh_token"]
		}
		if left := x.send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": token}).header.Get("X-RateLimit-Remaining"); left != "95" {
			t.Errorf("a session has %s renewals left, want 95", left)
		}
		counted(x.do("GET", "/api/v1/auth/google", ""), "sign_in")
		counted(x.do("GET", "/api/v1/auth/google/callback?state=x", ""), "sign_in")
	}
	// It is a limit all the same, and a backend's key has its own.
	var status int
	for range 100 {
		if status = x.do("GET", "/api/v1/auth/google", "").status; status == 429 {
			break
		}
	}
	login := object{"username": people[1].name, "password": goodPassword}
	x.want(x.send("POST", "/api/v1/auth/login", "", login), 429, "rate_limit_exceeded")
	a := x.send("POST", "/api/v1/auth/login", "", login, "X-API-Key", backend)
	x.want(a, 200, "")
	counted(a, "api_key")
}
