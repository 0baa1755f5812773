package account_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/limiter"
)

func TestKeyToken_VerifiesByJWKS(t *testing.T) {
	t.Parallel()
	for configured, signed := range map[string]string{"HS256": "ES256", "ES256": "ES256", "EdDSA": "EdDSA"} {
		e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Auth.SigningAlgorithm = configured })
		p := e.Register()
		key := e.CreateKey(p.Token, p.Org, "events:read")
		old := e.KeyToken(key, "")
		if _, err := e.Server.Operator.RotateSigningKey(t.Context(), operator.Operator{}); err != nil {
			t.Fatal(err)
		}
		cached := e.Do("GET", "/.well-known/jwks.json", "")
		e.Clock.Advance(2 * time.Minute)
		for _, token := range []string{old, e.KeyToken(key, "")} {
			apitest.CheckJWKS(t, cached, signed, token)
			e.Want(e.Send("GET", "/api/v1/auth/verify?scope=events:read", token, nil), 200, "")
		}
		e.Clock.Advance(2 * time.Hour)
		e.Want(e.Send("GET", "/api/v1/auth/verify", old, nil), 401, "invalid_credential")
		if keys := e.Do("GET", "/.well-known/jwks.json", "").Object(t)["keys"].([]any); len(keys) != 1 {
			t.Errorf("%s: the old key is still published: %v", configured, keys)
		}
	}
}

func TestKeyToken_SpendsTheKeysLimit(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Limit.APIKey = apitest.Rule(4) })
	p := e.Register()
	key := e.CreateKey(p.Token, p.Org, "events:*")
	tokens := []string{e.KeyToken(key, "events:read"), e.KeyToken(key, "events:read")}
	for _, token := range tokens {
		h := e.Send("GET", "/api/v1/auth/verify", token, nil).Header
		if h.Get("X-Auth-Method") != "api_key" || h.Get("X-Auth-Key") != key["id"] || h.Get("X-Auth-Scopes") != "events:read" {
			t.Errorf("headers = %v", h)
		}
	}
	for _, credential := range append(tokens, key["key"].(string)) {
		e.Want(e.Send("GET", "/api/v1/auth/verify", credential, nil), 429, "rate_limit_exceeded")
	}
}

func TestKeyToken_FollowsItsKey(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, stranger := e.Register(), e.Register()
	key := e.CreateKey(p.Token, p.Org, "*")
	at, token := "/api/v1/api-keys/"+key["id"].(string), e.KeyToken(key, "")
	may := func(token, scope string) apitest.Answer {
		return e.Send("GET", "/api/v1/auth/verify?scope="+scope, token, nil)
	}
	e.Want(may(token, "events:write"), 200, "")
	e.Want(may(e.KeyToken(key, "events:read+triggers:*"), "events:write"), 403, "insufficient_scope")
	e.Want(e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", token), 401, "invalid_credential")
	for _, a := range []apitest.Answer{
		e.Send("POST", at+"/rotate", token, object{}),
		e.Send("POST", "/api/v1/api-keys", token, object{"name": "k", "organization_id": p.Org, "scopes": []string{"events:read"}}),
	} {
		if a.Status != 403 {
			t.Errorf("a token gets a lasting key: %d", a.Status)
		}
	}
	if in := e.Introspect(key["key"].(string), token).Object(t); in["active"] != true || in["client_id"] != key["id"] || in["organization_id"] != p.Org {
		t.Errorf("introspection = %v", in)
	}
	if a := e.Introspect(e.CreateKey(stranger.Token, stranger.Org, "*")["key"].(string), token); a.Body != inactive {
		t.Errorf("a stranger learns %s", a.Body)
	}
	e.Want(e.Revoke("", token), 400, "unsupported_token_type")

	e.Want(e.Send("PATCH", at, p.Token, object{"scopes": []string{"events:read"}}), 200, "")
	e.Want(may(token, "events:write"), 403, "insufficient_scope")
	next := e.KeyToken(e.Send("POST", at+"/rotate", p.Token, object{"grace_period_seconds": 60}).Object(t), "")
	if got := e.Form("/oauth2/token", key["key"].(string), apitest.ClientGrant).Object(t)["expires_in"]; got != 60.0 {
		t.Errorf("a token of the old secret expires in %v s", got)
	}
	e.Want(may(token, "events:read"), 200, "")
	e.Clock.Advance(time.Minute)
	e.Want(may(token, "events:read"), 401, "invalid_credential")
	e.Want(may(next, "events:read"), 200, "")
	e.Want(e.Send("DELETE", at, p.Token, nil), 204, "")
	e.Want(may(next, "events:read"), 401, "invalid_credential")
}

func TestKeyToken_Refusals(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	key := e.CreateKey(p.Token, p.Org, "events:*")
	secret, many := key["key"].(string), ""
	for i := range 100 {
		many += fmt.Sprintf("+events:a-long-action-%d", i)
	}
	e.Want(e.Form("/oauth2/token", "", fmt.Sprintf("%s&client_id=%s&client_secret=%s", apitest.ClientGrant, key["id"], secret)), 200, "")
	for i, c := range []struct {
		bearer, form string
		status       int
		oauth        string
	}{
		{"", apitest.ClientGrant, 401, "invalid_client"},
		{"", apitest.ClientGrant + "&client_id=key_other&client_secret=" + secret, 401, "invalid_client"},
		{"", apitest.ClientGrant + "&client_secret=" + secret + "x", 401, "invalid_client"},
		{p.Token, apitest.ClientGrant, 403, "unauthorized_client"},
		{e.KeyToken(key, ""), apitest.ClientGrant, 403, "unauthorized_client"},
		{secret, "scope=events:read", 400, "invalid_request"},
		{secret, "grant_type=password", 400, "unsupported_grant_type"},
		{secret, apitest.ClientGrant + "&scope=*", 400, "invalid_scope"},
		{secret, apitest.ClientGrant + "&scope=openid", 400, "invalid_scope"},
		{secret, apitest.ClientGrant + "&scope=" + many, 400, "invalid_scope"},
	} {
		if a := e.Form("/oauth2/token", c.bearer, c.form); a.Status != c.status || a.Object(t)["error"] != c.oauth {
			t.Errorf("case %d: %d %s, want %d %s", i, a.Status, a.Body, c.status, c.oauth)
		}
	}
}

func TestKeyToken_ChangesNoKeysOrMembers(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, other := e.Register(), e.Register()
	key := e.CreateKey(p.Token, p.Org, "*")
	token, org := e.KeyToken(key, ""), "/api/v1/organizations/"+p.Org
	at := "/api/v1/api-keys/" + e.CreateKey(p.Token, p.Org, "events:read")["id"].(string)
	for _, call := range [][2]string{
		{"POST", "/api/v1/api-keys"}, {"PATCH", at}, {"POST", at + "/rotate"}, {"POST", org + "/members"}, {"PATCH", org + "/members/" + other.ID},
	} {
		e.Want(e.Send(call[0], call[1], token, object{}), 403, "forbidden")
	}
	for _, path := range []string{at, org + "/members/" + other.ID, org + "/invitations/" + other.ID} {
		e.Want(e.Send("DELETE", path, token, nil), 403, "forbidden")
	}
	e.Want(e.Send("GET", at, token, nil), 200, "")
	e.Want(e.Send("GET", org+"/members", token, nil), 200, "")
	e.Want(e.Send("DELETE", at, key["key"].(string), nil), 204, "")
}

func TestKeyToken_NamesOwnerAndPlan(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Limit.Plans, c.SelfServiceScopes = map[string]limiter.Rule{"pro": apitest.Rule(500)}, &[]string{"events:read"}
	})
	p := e.Register()
	key := e.KeyWith(p.Token, p.Org, object{"owner": "acme"})
	want := func(owner, plan any) {
		t.Helper()
		claims := jwt.MapClaims{}
		if _, _, err := jwt.NewParser().ParseUnverified(e.KeyToken(key, ""), claims); err != nil || claims["owner"] != owner || claims["plan"] != plan {
			t.Errorf("got %v, %v; want the owner %v and the plan %v", claims, err, owner, plan)
		}
	}
	want(p.Org, nil)
	e.MakeSeller(p.Org)
	e.Want(e.Send("PATCH", "/api/v1/organizations/"+p.Org+"/owners/acme", p.Token, object{"plan": "pro"}), 200, "")
	want("acme", "pro")
}
