package edge_test

import (
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/policy/route"
)

func TestChallenge_ComesWhateverTheAddressHasSpent(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, i)
		apitest.TrustLoopback(c)
		c.Limit.Anonymous, c.Auth.CookieSessions = apitest.Rule(2), true
		c.Routes = []route.Route{{Name: "mcp", PathPrefix: "/mcp", Rules: []route.RouteRule{{Methods: []string{"POST"}}}}}
	})
	ann, service := e.Register(), e.PutKey(nil, "tokens:introspect")
	tokens, refresh := []string{ann.Token, i.Token(nil)}, e.Login(ann)["refresh_token"].(string)
	e.Clock.Advance(2 * time.Hour)
	for _, guess := range []int{401, 401, 429, 429} {
		for _, token := range tokens {
			e.Want(e.Described("POST", "/mcp", "Authorization", "Bearer "+token), 401, "invalid_credential")
			e.Want(e.Send("GET", "/api/v1/auth/me", token, nil), 401, "invalid_credential")
			verdict := e.VerifyKey(service, apitest.Object{"credential": token, "ip": "192.0.2.1"})
			apitest.WantFields(t, verdict, apitest.Object{"code": "invalid_credential", "reason": "expired"})
		}
		e.Want(e.VerifyBearer(ann.Token+"x"), guess, "") // the expired tokens have spent nothing
	}
	a := e.Described("POST", "/mcp")
	if e.Want(a, 401, ""); a.Header.Get("WWW-Authenticate") == "" || a.Header.Get("Retry-After") != "" {
		t.Errorf("got %v, want a challenge and no wait", a.Header)
	}
	e.Want(e.Do("GET", "/api/v1/auth/me", ""), 429, "")
	e.Want(e.Do("GET", "/api/v1/auth/me", "", "Cookie", "sluice-csrf=x"), 401, "")

	e.Want(e.Revoke("", "made-up"), 429, "")
	for _, token := range []string{refresh, service, e.Login(ann)["token"].(string)} {
		e.Want(e.Revoke("", token), 200, "")
	}
	e.Want(e.Refresh(refresh), 401, "")
}
