package edge_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/account/oauth"
	"sluice/authapi/apitest"
)

// TestUnneededCredential sends credentials that are not good to each endpoint that needs none. They count as no credential.
func TestUnneededCredential(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.OAuth = oauth.Settings{Providers: []oauth.Provider{{Name: oauth.ProviderGoogle, ClientID: "a", ClientSecret: "b"}}}
	})
	ended, expired := e.Register(), e.Register()
	e.Want(e.Send("POST", "/api/v1/auth/logout", ended.Token, nil), 204, "")
	key := e.CreateKey(expired.Token, expired.Org, "*")
	dead := e.CreateKey(expired.Token, expired.Org, "*")
	e.Want(e.Send("DELETE", "/api/v1/api-keys/"+dead["id"].(string), expired.Token, nil), 204, "")
	e.Clock.Advance(90 * time.Minute)
	e.Want(e.Send("GET", "/api/v1/auth/me", expired.Token, nil), 401, "invalid_credential")

	good := key["key"].(string)
	for name, sent := range map[string]http.Header{
		"expired":           {"Authorization": {"Bearer " + expired.Token}},
		"session ended":     {"Authorization": {"Bearer " + ended.Token}},
		"revoked key":       {"X-Api-Key": {dead["key"].(string)}},
		"mistyped key":      {"X-Api-Key": {good + "x"}},
		"another's key":     {"X-Api-Key": {"theirs"}},
		"Basic":             {"Authorization": {"Basic cHJldmlldzpzaXRl"}},
		"no scheme":         {"Authorization": {"null"}},
		"of another issuer": {"Authorization": {"Bearer e30.e30.e30"}},
		"two that differ":   {"Authorization": {"Bearer " + expired.Token}, "X-Api-Key": {good}},
		"two lines":         {"Authorization": {"Bearer " + expired.Token, "Bearer " + ended.Token}},
	} {
		var headers []string
		for header, lines := range sent {
			for _, line := range lines {
				headers = append(headers, header, line)
			}
		}
		p := e.Register()
		reg := object{"username": "new-" + p.Name, "email": "new-" + p.Email, "password": apitest.GoodPassword}
		for _, c := range []struct {
			method, path string
			body         any
			status       int
			policy       string
		}{
			{"POST", "/api/v1/auth/refresh", object{"refresh_token": p.Refresh}, 200, "sign_in"},
			{"POST", "/api/v1/auth/login", object{"username": p.Name, "password": apitest.GoodPassword}, 200, "sign_in"},
			{"POST", "/api/v1/auth/register", reg, 201, "anonymous"},
			{"POST", "/api/v1/auth/exchange", object{}, 422, "sign_in"},
			{"GET", "/api/v1/auth/google", nil, 302, "sign_in"},
			{"GET", "/api/v1/auth/google/callback?state=x&code=y", nil, 400, "sign_in"},
			{"GET", "/api/v1/health", nil, 200, "anonymous"},
		} {
			a := e.Send(c.method, c.path, "", c.body, headers...)
			if a.Status != c.status || !strings.HasPrefix(a.Header.Get("RateLimit-Policy"), `"`+c.policy+`"`) {
				t.Errorf("%s: %s %s: status %d counted by %s, want %d by %s; %s", name, c.method, c.path, a.Status, a.Header.Get("RateLimit-Policy"), c.status, c.policy, a.Body)
			}
		}
		form := append(headers, "Content-Type", "application/x-www-form-urlencoded")
		if a := e.Do("POST", "/oauth2/revoke", "token="+p.Token, form...); a.Status != 200 {
			t.Errorf("%s: revoke: status %d; %s", name, a.Status, a.Body)
		}
		e.Want(e.Send("GET", "/api/v1/auth/me", p.Token, nil), 401, "invalid_credential")
	}
	a := e.Send("GET", "/api/v1/health", good, nil)
	if !strings.HasPrefix(a.Header.Get("RateLimit-Policy"), `"api_key"`) {
		t.Errorf("a good key does not decide whose limit is spent: %s", a.Header.Get("RateLimit-Policy"))
	}
}
