package authapi_test

import (
	"encoding/base64"
	"fmt"
	"testing"
	"time"

	"sluice/authapi"
)

const clientGrant = "grant_type=client_credentials"

// keyToken gets a token for a key by HTTP Basic.
func (e *edge) keyToken(key object, scope string) string {
	e.t.Helper()
	basic := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%s:%s", key["id"], key["key"]))
	a := e.form("/oauth2/token", "", clientGrant+"&scope="+scope, "Authorization", "Basic "+basic)
	e.want(a, 200, "")
	if a.header.Get("Cache-Control") != "no-store" {
		e.t.Errorf("headers = %v", a.header)
	}
	return a.object(e.t)["access_token"].(string)
}

func TestKeyToken_VerifiesByJWKS(t *testing.T) {
	t.Parallel()
	for configured, signed := range map[string]string{"HS256": "ES256", "ES256": "ES256", "EdDSA": "EdDSA"} {
		e := newAccounts(t, func(cfg *authapi.Config) { cfg.Auth.SigningAlgorithm = configured })
		p := e.register()
		key := e.createKey(p.token, p.org, "events:read")
		old := e.keyToken(key, "")
		if _, err := e.srv.RotateSigningKey(t.Context(), authapi.Operator{}); err != nil {
			t.Fatal(err)
		}
		cached := e.do("GET", "/.well-known/jwks.json", "")
		e.clock.Advance(2 * time.Minute)
		for _, token := range []string{old, e.keyToken(key, "")} {
			checkJWKS(t, cached, signed, token)
			e.want(e.send("GET", "/api/v1/auth/verify?scope=events:read", token, nil), 200, "")
		}
		e.clock.Advance(2 * time.Hour)
		e.want(e.send("GET", "/api/v1/auth/verify", old, nil), 401, "invalid_credential")
		if keys := e.do("GET", "/.well-known/jwks.json", "").object(t)["keys"].([]any); len(keys) != 1 {
			t.Errorf("%s: the old key is still published: %v", configured, keys)
		}
	}
}

func TestKeyToken_SpendsTheKeysLimit(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(cfg *authapi.Config) { cfg.Limit.APIKey = rule(4) })
	p := e.register()
	key := e.createKey(p.token, p.org, "events:*")
	tokens := []string{e.keyToken(key, "events:read"), e.keyToken(key, "events:read")}
	for _, token := range tokens {
		h := e.send("GET", "/api/v1/auth/verify", token, nil).header
		if h.Get("X-Auth-Method") != "api_key" || h.Get("X-Auth-Key") != key["id"] || h.Get("X-Auth-Scopes") != "events:read" {
			t.Errorf("headers = %v", h)
		}
	}
	for _, credential := range append(tokens, key["key"].(string)) {
		e.want(e.send("GET", "/api/v1/auth/verify", credential, nil), 429, "rate_limit_exceeded")
	}
}

func TestKeyToken_FollowsItsKey(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p, stranger := e.register(), e.register()
	key := e.createKey(p.token, p.org, "*")
	at, token := "/api/v1/api-keys/"+key["id"].(string), e.keyToken(key, "")
	may := func(token, scope string) answer { return e.send("GET", "/api/v1/auth/verify?scope="+scope, token, nil) }
	e.want(may(token, "events:write"), 200, "")
	e.want(may(e.keyToken(key, "events:read+triggers:*"), "events:write"), 403, "insufficient_scope")
	e.want(e.do("GET", "/api/v1/auth/verify", "", "X-API-Key", token), 401, "invalid_credential")
	for _, a := range []answer{
		e.send("POST", at+"/rotate", token, object{}),
		e.send("POST", "/api/v1/api-keys", token, object{"name": "k", "organization_id": p.org, "scopes": []string{"events:read"}}),
	} {
		if a.status != 403 {
			t.Errorf("a token gets a lasting key: %d", a.status)
		}
	}
	if in := e.introspect(key["key"].(string), token).object(t); in["active"] != true || in["client_id"] != key["id"] || in["organization_id"] != p.org {
		t.Errorf("introspection = %v", in)
	}
	if a := e.introspect(e.createKey(stranger.token, stranger.org, "*")["key"].(string), token); a.body != inactive {
		t.Errorf("a stranger learns %s", a.body)
	}
	e.want(e.revoke("", token), 400, "unsupported_token_type")

	e.want(e.send("PATCH", at, p.token, object{"scopes": []string{"events:read"}}), 200, "")
	e.want(may(token, "events:write"), 403, "insufficient_scope")
	next := e.keyToken(e.send("POST", at+"/rotate", p.token, object{"grace_period_seconds": 60}).object(t), "")
	if got := e.form("/oauth2/token", key["key"].(string), clientGrant).object(t)["expires_in"]; got != 60.0 {
		t.Errorf("a token of the old secret expires in %v s", got)
	}
	e.want(may(token, "events:read"), 200, "")
	e.clock.Advance(time.Minute)
	e.want(may(token, "events:read"), 401, "invalid_credential")
	e.want(may(next, "events:read"), 200, "")
	e.want(e.send("DELETE", at, p.token, nil), 204, "")
	e.want(may(next, "events:read"), 401, "invalid_credential")
}

func TestKeyToken_Refusals(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p := e.register()
	key := e.createKey(p.token, p.org, "events:*")
	secret, many := key["key"].(string), ""
	for i := range 100 {
		many += fmt.Sprintf("+events:a-long-action-%d", i)
	}
	e.want(e.form("/oauth2/token", "", fmt.Sprintf("%s&client_id=%s&client_secret=%s", clientGrant, key["id"], secret)), 200, "")
	for i, c := range []struct {
		bearer, form string
		status       int
		oauth        string
	}{
		{"", clientGrant, 401, "invalid_client"},
		{"", clientGrant + "&client_id=key_other&client_secret=" + secret, 401, "invalid_client"},
		{"", clientGrant + "&client_secret=" + secret + "x", 401, "invalid_client"},
		{p.token, clientGrant, 403, "unauthorized_client"},
		{e.keyToken(key, ""), clientGrant, 403, "unauthorized_client"},
		{secret, "scope=events:read", 400, "invalid_request"},
		{secret, "grant_type=password", 400, "unsupported_grant_type"},
		{secret, clientGrant + "&scope=*", 400, "invalid_scope"},
		{secret, clientGrant + "&scope=openid", 400, "invalid_scope"},
		{secret, clientGrant + "&scope=" + many, 400, "invalid_scope"},
	} {
		if a := e.form("/oauth2/token", c.bearer, c.form); a.status != c.status || a.object(t)["error"] != c.oauth {
			t.Errorf("case %d: %d %s, want %d %s", i, a.status, a.body, c.status, c.oauth)
		}
	}
	e.cluster.SetLevel(2)
	e.want(e.form("/oauth2/token", secret, clientGrant), 400, "unsupported_grant_type")
}

func TestKeyToken_ChangesNoKeysOrMembers(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p, other := e.register(), e.register()
	key := e.createKey(p.token, p.org, "*")
	token, org := e.keyToken(key, ""), "/api/v1/organizations/"+p.org
	at := "/api/v1/api-keys/" + e.createKey(p.token, p.org, "events:read")["id"].(string)
	for _, call := range [][2]string{
		{"POST", "/api/v1/api-keys"}, {"PATCH", at}, {"POST", at + "/rotate"}, {"POST", org + "/members"}, {"PATCH", org + "/members/" + other.id},
	} {
		e.want(e.send(call[0], call[1], token, object{}), 403, "forbidden")
	}
	for _, path := range []string{at, org + "/members/" + other.id, org + "/invitations/" + other.id} {
		e.want(e.send("DELETE", path, token, nil), 403, "forbidden")
	}
	e.want(e.send("GET", at, token, nil), 200, "")
	e.want(e.send("GET", org+"/members", token, nil), 200, "")
	e.want(e.send("DELETE", at, key["key"].(string), nil), 204, "")
}
