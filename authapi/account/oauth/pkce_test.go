package oauth_test

import (
	"crypto/sha256"
	"encoding/base64"
	"net/url"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

const appReturn = "com.example.app:/signed-in"

func challengeOf(verifier string) string {
	sum := sha256.Sum256([]byte(verifier))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// code signs in and gives the code that comes back.
func code(x *apitest.OAuth, redirect, more string) string {
	x.T.Helper()
	a := x.SignIn(x.Browser(), "google", apitest.SignInQuery(redirect, "code")+more)
	u, err := url.Parse(a.Header.Get("Location"))
	if err != nil || u.Query().Get("code") == "" {
		x.T.Fatalf("status %d, Location %q, body %s", a.Status, a.Header.Get("Location"), a.Body)
	}
	return u.Query().Get("code")
}

func newAppOAuth(t *testing.T) *apitest.OAuth {
	return apitest.StartOAuth(t, func(cfg *authapi.Config) {
		cfg.Auth.CookieSessions = true
		cfg.OAuth.RedirectURIs = append(cfg.OAuth.RedirectURIs, appReturn, "http://127.0.0.1:7000/back")
	}).Ready("google")
}

// TestExchange_OnlyWhoBegan: another program that sees the code gets nothing for it, and takes nothing away.
func TestExchange_OnlyWhoBegan(t *testing.T) {
	t.Parallel()
	x := newAppOAuth(t)
	verifier := strings.Repeat("v-._~1Ab", 8)
	for _, redirect := range []string{appReturn, apitest.ReturnTo} {
		code := code(x, redirect, "&code_challenge_method=S256&code_challenge="+challengeOf(verifier))
		for name, body := range map[string]object{
			"none": {"code": code}, "wrong": {"code": code, "code_verifier": verifier + "x"}, "the challenge": {"code": code, "code_verifier": challengeOf(verifier)},
		} {
			if a := x.Send("POST", "/api/v1/auth/exchange", "", body); a.Status != 401 || a.Problem(t).Code != "invalid_code" {
				t.Errorf("%s: verifier %s: %d %s", redirect, name, a.Status, a.Body)
			}
		}
		a := x.Send("POST", "/api/v1/auth/exchange", "", object{"code": code, "code_verifier": verifier})
		x.Want(a, 200, "")
		token := a.Object(t)["token"].(string)
		x.Want(x.Send("POST", "/api/v1/auth/exchange", "", object{"code": code}), 401, "invalid_code")
		x.Want(x.Send("GET", "/api/v1/auth/me", token, nil), 200, "")
	}
	x.ReasonAudited("google", "verifier_wrong")
	// A verifier for a code without a challenge: somebody took the challenge out of the address.
	x.Want(x.Send("POST", "/api/v1/auth/exchange", "", object{"code": code(x, apitest.ReturnTo, ""), "code_verifier": verifier}), 401, "invalid_code")
}

// TestExchange_TwiceEndsTheSession: of two who have the code, nobody knows which one is the client.
func TestExchange_TwiceEndsTheSession(t *testing.T) {
	t.Parallel()
	x := newAppOAuth(t)
	verifier := strings.Repeat("x", 43)
	for _, more := range []string{"", "&code_challenge=" + challengeOf(verifier)} {
		body := object{"code": code(x, apitest.ReturnTo, more)}
		if more != "" {
			body["code_verifier"] = verifier
		}
		a := x.Send("POST", "/api/v1/auth/exchange", "", body)
		x.Want(a, 200, "")
		o := a.Object(t)
		x.Want(x.Send("POST", "/api/v1/auth/exchange", "", body), 401, "invalid_code")
		x.Want(x.Send("GET", "/api/v1/auth/me", o["token"].(string), nil), 401, "invalid_credential")
		x.Want(x.Send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": o["refresh_token"]}), 401, "session_ended")
	}
	// In cookies, and after the code's minute.
	b := x.Browser()
	body := object{"code": code(x, apitest.ReturnTo, "")}
	x.Want(b.Post("/api/v1/auth/exchange", "", body, "X-Session-Mode", "cookie"), 200, "")
	x.Want(b.Get("/api/v1/auth/me"), 200, "")
	x.Clock.Advance(2 * time.Minute)
	x.Want(x.Send("POST", "/api/v1/auth/exchange", "", body), 401, "invalid_code")
	x.Want(b.Get("/api/v1/auth/me"), 401, "invalid_credential")
	var reasons int
	for _, e := range x.OperatorEvents("session.ended") {
		if len(e.Detail) == 1 && e.Detail[0].Value == "code_reused" && e.ActorType == "system" {
			reasons++
		}
	}
	if reasons != 3 {
		t.Errorf("%d sessions ended for that in the audit log, want 3", reasons)
	}
}

// TestBegin_Challenges: what could prove nothing is refused where the sign-in begins.
func TestBegin_Challenges(t *testing.T) {
	t.Parallel()
	x := newAppOAuth(t)
	good := "&code_challenge=" + challengeOf("x")
	for _, c := range []struct{ redirect, mode, more, field string }{
		{appReturn, "code", good, ""},
		{appReturn, "code", good + "&code_challenge_method=S256", ""},
		{appReturn, "code", "", "code_challenge"},
		{appReturn, "", good, "response_mode"},
		{appReturn, "fragment", "", "response_mode"},
		{appReturn, "json", "", ""},
		{apitest.ReturnTo, "code", "", ""},
		{apitest.ReturnTo, "", "", ""},
		{"http://127.0.0.1:7000/back", "code", "", ""},
		{apitest.ReturnTo, "fragment", good, "code_challenge"},
		{"", "", good, "code_challenge"},
		{apitest.ReturnTo, "code", good + "&code_challenge_method=plain", "code_challenge_method"},
		{apitest.ReturnTo, "code", "&code_challenge_method=S256", "code_challenge"},
		{apitest.ReturnTo, "code", "&code_challenge=short", "code_challenge"},
		{apitest.ReturnTo, "code", good + "%3D", "code_challenge"},
		{apitest.ReturnTo, "code", good + good, "code_challenge"},
	} {
		a := x.Do("GET", "/api/v1/auth/google"+apitest.SignInQuery(c.redirect, c.mode)+c.more, "")
		if c.field == "" {
			x.Want(a, 302, "")
		} else if got := x.Fields(a); !got[c.field] || len(got) != 1 {
			t.Errorf("%+v: fields %v", c, got)
		}
	}
}
