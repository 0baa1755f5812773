package account_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi"
	"sluice/authapi/apiconfig"
	"sluice/authapi/apitest"
	"sluice/authapi/credential"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

const inactive = `{"active":false}`

func TestIntrospect_Active(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	caller := e.CreateKey(p.Token, p.Org, "tokens:introspect")["key"].(string)
	viewer := e.Register()
	e.Join(viewer, p.Org, state.RoleViewer)

	k := e.CreateKey(p.Token, p.Org, "events:read", "triggers:*")
	got := e.Introspect(caller, k["key"].(string)).Object(t)
	want := object{"active": true, "scope": "events:read triggers:*", "client_id": k["id"], "token_type": "api_key", "iat": float64(apitest.Epoch.Unix()),
		"sub": k["id"], "jti": k["id"], "iss": "sluice", "organization_id": p.Org, "environment": "live"}
	if apitest.Encode(got) != apitest.Encode(want) {
		t.Errorf("of a key: %s, want %s", apitest.Encode(got), apitest.Encode(want))
	}
	expiring := e.Send("POST", "/api/v1/api-keys", p.Token, object{"name": "k", "organization_id": p.Org, "scopes": []string{"events:read"},
		"expires_at": "2026-03-05T00:00:00Z"}).Object(t)["key"].(string)
	if exp := e.Introspect(caller, expiring).Object(t)["exp"]; exp != float64(time.Date(2026, 3, 5, 0, 0, 0, 0, time.UTC).Unix()) {
		t.Errorf("exp of a key that expires: %v", exp)
	}

	cl, err := e.Claims(viewer.Token)
	if err != nil {
		t.Fatal(err)
	}
	got = e.Introspect(caller, viewer.Token).Object(t)
	want = object{"active": true, "scope": "triggers:read events:read organizations:read api-keys:read limits:read tokens:read", "username": viewer.Name,
		"token_type": "Bearer", "exp": float64(cl.ExpiresAt / 1000), "iat": float64(cl.IssuedAt / 1000), "sub": viewer.ID, "aud": "sluice", "iss": "sluice",
		"jti": cl.TokenID, "sid": viewer.Session, "organization_id": p.Org, "role": "viewer", "client_id": "sluice"}
	if apitest.Encode(got) != apitest.Encode(want) {
		t.Errorf("of an access token: %s, want %s", apitest.Encode(got), apitest.Encode(want))
	}
	if owner := e.Introspect(caller, p.Token).Object(t); owner["scope"] != "*" || owner["role"] != "owner" {
		t.Errorf("of the owner's: %s", apitest.Encode(owner))
	}
	got = e.Introspect(caller, viewer.Refresh).Object(t)
	gotClaims := object{
		"active": got["active"], "token_type": got["token_type"], "sub": got["sub"],
		"sid": got["sid"], "scope": got["scope"], "exp": got["exp"],
	}
	wantClaims := object{
		"active": true, "token_type": "refresh_token", "sub": viewer.ID,
		"sid": viewer.Session, "scope": nil, "exp": float64(apitest.Epoch.Add(apiconfig.DefaultRefreshTTL).Unix()),
	}
	if diff := cmp.Diff(wantClaims, gotClaims); diff != "" {
		t.Errorf("refresh token (-want +got):\n%s", diff)
	}
}

// What introspection calls the scope of a role is what the role may do.
func TestIntrospect_ScopeOfRoles(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	caller := e.CreateKey(p.Token, p.Org, "tokens:introspect")["key"].(string)
	for _, role := range []string{state.RoleOwner, state.RoleAdmin, state.RoleMember, state.RoleViewer} {
		q := e.Register()
		e.Join(q, p.Org, role)
		e.Join(q, q.Org, role) // verify goes by the role in the token's organization
		scope, _ := e.Introspect(caller, q.Token).Object(t)["scope"].(string)
		for _, resource := range policy.DefaultResources() {
			for _, action := range []string{"read", "write", "manage"} {
				need := resource + ":" + action
				want := e.Do("GET", "/api/v1/auth/verify?scope="+need, "", "Authorization", "Bearer "+q.Token).Status == 200
				if got := state.ScopeAllows(strings.Fields(scope), need); got != want {
					t.Errorf("%s, %s: introspection says %v (%s), verify %v", role, need, got, scope, want)
				}
			}
		}
	}
}

func TestIntrospect_Inactive(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, stranger := e.Register(), e.Register()
	caller := e.CreateKey(p.Token, p.Org, "tokens:introspect")["key"].(string)
	member := e.Register()
	e.Join(member, p.Org, state.RoleMember)
	for name, token := range map[string]string{
		"nonsense": "x", "a foreign key": e.CreateKey(stranger.Token, stranger.Org, "*")["key"].(string),
		"a stranger's token": stranger.Token, "a stranger's refresh token": stranger.Refresh,
		"a key that nobody has": func() string { s, _, _ := credential.NewKey("live"); return s }(), "a mistyped key": caller[:len(caller)-1] + "!",
		"half a key": "sk_live_", "a token cut off": member.Token[:len(member.Token)-3], "a refresh token cut off": member.Refresh[:30],
		"a token of nobody": strings.Repeat("a", 9) + ".b.c", "a token that is too long": member.Token + strings.Repeat("A", 4000), "unprintable": "\x00\xc3\xa9",
	} {
		if a := e.Introspect(caller, token); a.Body != inactive {
			t.Errorf("%s: %s", name, a.Body)
		}
	}
	active := func(token string, want bool) {
		t.Helper()
		a := e.Introspect(caller, token)
		if got := a.Object(t)["active"]; got != want || !want && a.Body != inactive {
			t.Errorf("%s, want active %v", a.Body, want)
		}
	}
	// Ended, each in its own way.
	k := e.CreateKey(p.Token, p.Org, "events:read")
	path := "/api/v1/api-keys/" + k["id"].(string)
	rotated := e.Send("POST", path+"/rotate", p.Token, object{"grace_period_seconds": 60}).Object(t)["key"].(string)
	active(k["key"].(string), true)
	if exp := e.Introspect(caller, k["key"].(string)).Object(t)["exp"]; exp != float64(apitest.Epoch.Unix()+60) {
		t.Errorf("a secret in its grace ends at %v", exp)
	}
	e.Clock.Advance(61 * time.Second)
	active(k["key"].(string), false)
	active(rotated, true)
	e.Want(e.Send("DELETE", path, p.Token, nil), 204, "")
	active(rotated, false)

	spent := member.Refresh
	second := e.Refresh(spent).Object(t)
	active(spent, false)
	active(second["refresh_token"].(string), true)
	active(member.Token, true) // of the same session
	e.Want(e.Send("POST", "/api/v1/auth/logout", member.Token, nil), 204, "")
	active(second["refresh_token"].(string), false)
	active(member.Token, false)

	left := e.Register()
	e.Join(left, p.Org, state.RoleMember)
	active(left.Token, true)
	u, _ := e.Cluster.User(left.ID)
	u.DisabledAt = 1
	e.Cluster.PutUser(*u)
	active(left.Token, false)
	active(left.Refresh, false)
	active(p.Token, true)
	e.Clock.Advance(2 * time.Hour)
	active(p.Token, false)
}

// Looking at a credential is no use of it.
func TestIntrospect_LeavesTheTokenAlone(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Limit.APIKey, cfg.Limit.User = apitest.Rule(50), apitest.Rule(50) })
	p := e.Register()
	caller := e.CreateKey(p.Token, p.Org, "tokens:introspect")["key"].(string)
	k := e.CreateKey(p.Token, p.Org, "events:read")
	left := func() (n int) {
		t.Helper()
		a := e.Do("GET", "/api/v1/auth/me", "", "Authorization", "Bearer "+p.Token)
		fmt.Sscan(a.Header.Get("X-RateLimit-Remaining"), &n)
		return n
	}
	before := left()
	for range 20 {
		e.Introspect(caller, k["key"].(string))
		e.Introspect(caller, p.Token)
	}
	a := e.Do("GET", "/api/v1/auth/me", "", "X-API-Key", k["key"].(string))
	if got := a.Header.Get("X-RateLimit-Remaining"); got != "49" {
		t.Errorf("remaining %s of the key, want 49", got)
	}
	if after := left(); before < 10 || after != before-1 {
		t.Errorf("remaining of the user %d, then %d", before, after)
	}
	if got := e.KeyUsage(k["id"].(string)).Count; got != 1 {
		t.Errorf("%d uses, want 1", got)
	}
}

func TestIntrospect_CatchesUp(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	caller := e.CreateKey(p.Token, p.Org, "tokens:introspect")["key"].(string)
	k := e.CreateKey(p.Token, p.Org, "events:read")
	record, _ := e.Cluster.Key(k["id"].(string))
	e.Cluster.RemoveKey(record.ID)
	e.Cluster.OnCatchUp = func() { e.Cluster.PutKey(*record) }
	if got := e.Introspect(caller, k["key"].(string)).Object(t)["active"]; got != true {
		t.Errorf("a key that arrives: active %v", got)
	}
	e.Cluster.OnCatchUp = nil
	e.Cluster.RemoveKey(record.ID)
	e.Cluster.SetUnavailable(state.ErrUnavailable)
	a := e.Form("/oauth2/introspect", caller, "token="+k["key"].(string))
	e.Want(a, 503, "cluster_unavailable")
	if !strings.Contains(a.Body, `"error":"temporarily_unavailable"`) || a.Header.Get("Retry-After") == "" {
		t.Errorf("unavailable: %s", a.Body)
	}
}

func TestOAuth_Errors(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	caller := e.CreateKey(p.Token, p.Org, "tokens:introspect")["key"].(string)
	weak := e.CreateKey(p.Token, p.Org, "events:read")["key"].(string)
	const typeForm = "application/x-www-form-urlencoded"
	many := strings.Repeat("a=&", 32) + "token=x"
	for _, c := range []struct {
		name, path, credential, contentType, body string
		status                                    int
		code, oauth                               string
	}{
		{"no credential", "introspect", "", typeForm, "token=x", 401, "authentication_required", "invalid_client"},
		{"bad credential", "introspect", "sk_live_x", typeForm, "token=x", 401, "invalid_credential", "invalid_token"},
		{"a user", "introspect", p.Token, typeForm, "token=x", 403, "forbidden", "unauthorized_client"},
		{"no scope", "introspect", weak, typeForm, "token=x", 403, "insufficient_scope", "insufficient_scope"},
		{"no token", "introspect", caller, typeForm, "", 400, "invalid_request", "invalid_request"},
		{"empty token", "introspect", caller, typeForm, "token=", 400, "invalid_request", "invalid_request"},
		{"token twice", "introspect", caller, typeForm, "token=a&token=b", 400, "invalid_request", "invalid_request"},
		{"hint twice", "introspect", caller, typeForm, "token=a&token_type_hint=&token_type_hint=x", 400, "invalid_request", "invalid_request"},
		{"twice in other spellings", "introspect", caller, typeForm, "token=a&t%6fken=b", 400, "invalid_request", "invalid_request"},
		{"bad escape", "introspect", caller, typeForm, "token=%zz", 400, "invalid_request", "invalid_request"},
		{"not UTF-8", "introspect", caller, typeForm, "token=%ff", 400, "invalid_request", "invalid_request"},
		{"too many", "introspect", caller, typeForm, many, 400, "invalid_request", "invalid_request"},
		{"JSON", "introspect", caller, "application/json", `{"token":"x"}`, 415, "unsupported_media_type", "invalid_request"},
		{"no type", "introspect", caller, "", "token=x", 415, "unsupported_media_type", "invalid_request"},
		{"too large", "introspect", caller, typeForm, "token=" + strings.Repeat("x", 64<<10), 413, "body_too_large", "invalid_request"},
		{"token in the query", "introspect?token=x", caller, typeForm, "", 400, "invalid_request", "invalid_request"},
		{"no token", "revoke", "", typeForm, "", 400, "invalid_request", "invalid_request"},
		{"an id_token", "revoke", "", typeForm, "token=" + apitest.Base64URL([]byte(`{"alg":"RS256","typ":"JWT"}`)) + ".e30.e30", 400, "unsupported_token_type", "unsupported_token_type"},
	} {
		headers := []string{}
		if c.contentType != "" {
			headers = append(headers, "Content-Type", c.contentType)
		}
		if c.credential != "" {
			headers = append(headers, "Authorization", "Bearer "+c.credential)
		}
		a := e.Do("POST", "/oauth2/"+c.path, c.body, headers...)
		e.Want(a, c.status, c.code)
		apitest.WantHeaders(t, a)
		if got := a.Object(t)["error"]; got != c.oauth {
			t.Errorf("%s, %s: error %v, want %s", c.path, c.name, got, c.oauth)
		}
	}
	e.Want(e.Do("GET", "/oauth2/introspect?token=x", "", "X-API-Key", caller), 405, "method_not_allowed")
	for _, ok := range []string{"application/x-www-form-urlencoded; charset=UTF-8", "Application/X-WWW-Form-URLencoded"} {
		if a := e.Do("POST", "/oauth2/introspect", "other=1&token=x&&resource=a", "Content-Type", ok, "X-API-Key", caller); a.Status != 200 || a.Body != inactive {
			t.Errorf("%s: %d %s", ok, a.Status, a.Body)
		}
	}
	// Errors elsewhere have no such member.
	if o := e.Do("GET", "/api/v1/auth/me", "").Object(t); o["error"] != nil {
		t.Errorf("an error beside OAuth: %v", o)
	}
}

func TestOAuth_RefusedByItsLimit(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Limit.Anonymous = apitest.Rule(1) })
	e.Revoke("", "x")
	a := e.Revoke("", "x")
	e.Want(a, 429, "rate_limit_exceeded")
	if !strings.Contains(a.Body, `"error":"temporarily_unavailable"`) || !json.Valid([]byte(a.Body)) {
		t.Errorf("429: %s", a.Body)
	}
}

func TestDocuments_AreCached(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Auth.SigningAlgorithm, cfg.PublicURL = "EdDSA", "http://api.example" })
	for path, age := range map[string]string{
		"/.well-known/jwks.json": "public, max-age=60", "/.well-known/oauth-authorization-server": "public, max-age=60", "/openapi.json": "public, max-age=300",
		"/.well-known/openid-configuration": "public, max-age=60",
	} {
		a := e.Do("GET", path, "")
		e.Want(a, 200, "")
		tag := a.Header.Get("ETag")
		if len(tag) < 10 || tag[0] != '"' || a.Header.Get("Cache-Control") != age || a.Header.Get("Access-Control-Allow-Origin") != "*" {
			t.Errorf("%s: %v", path, a.Header)
		}
		for _, same := range []string{tag, `"x", ` + tag, "W/" + tag, "*"} {
			for _, method := range []string{"GET", "HEAD"} {
				n := e.Do(method, path, "", "If-None-Match", same)
				if n.Status != 304 || n.Body != "" || n.Header.Get("ETag") != tag || n.Header.Get("Cache-Control") != age {
					t.Errorf("%s %s, %s: %d %q %v", method, path, same, n.Status, n.Body, n.Header)
				}
				apitest.WantHeaders(t, n)
			}
		}
		for _, other := range []string{`"x"`, tag[:len(tag)-1], ""} {
			if n := e.Do("GET", path, "", "If-None-Match", other); n.Status != 200 || n.Body != a.Body {
				t.Errorf("%s, %s: %d", path, other, n.Status)
			}
		}
	}
	tag := e.Do("GET", "/.well-known/jwks.json", "").Header.Get("ETag")
	if _, err := e.Server.Operator.RotateSigningKey(t.Context(), operator.Operator{}); err != nil {
		t.Fatal(err)
	}
	if n := e.Do("GET", "/.well-known/jwks.json", "", "If-None-Match", tag); n.Status != 200 {
		t.Errorf("after a rotation: %d", n.Status)
	}
	m := e.Do("GET", "/.well-known/oauth-authorization-server", "", "Host", "forged.example").Object(t)
	if m["introspection_endpoint"] != "http://api.example/oauth2/introspect" || m["revocation_endpoint"] != "http://api.example/oauth2/revoke" ||
		apitest.Encode(m["introspection_endpoint_auth_methods_supported"]) != `["client_secret_basic","client_secret_post","Bearer"]` || apitest.Encode(m["revocation_endpoint_auth_methods_supported"]) != `["none","client_secret_basic","client_secret_post"]` {
		t.Errorf("metadata %s", apitest.Encode(m))
	}
}

func TestIntrospectors(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Auth.Introspectors = []string{"org_1"} })
	provider := e.PutKey(nil, "tokens:introspect")
	customer, other := e.Register(), e.Register()
	e.Join(customer, "org_1", state.RoleViewer) // the answer still names the token's organization
	unlisted := e.CreateKey(other.Token, other.Org, "*")["key"].(string)
	key := e.CreateKey(customer.Token, customer.Org, "events:read")
	tokens := map[string]string{"key": key["key"].(string), "access token": customer.Token, "refresh token": customer.Refresh}
	short := e.Form("/oauth2/token", "", "grant_type=client_credentials&client_id="+key["id"].(string)+"&client_secret="+tokens["key"])
	tokens["key's token"] = short.Object(t)["access_token"].(string)
	wantInactive := func(what, caller, token string) {
		t.Helper()
		if got := e.Introspect(caller, token).Object(t); got["active"] != false || len(got) != 1 {
			t.Errorf("%s: got %v, want inactive", what, got)
		}
	}
	for kind, token := range tokens {
		if got := e.Introspect(provider, token).Object(t); got["active"] != true || got["organization_id"] != customer.Org {
			t.Errorf("%s: got %v, want active in %s", kind, got, customer.Org)
		}
		wantInactive(kind+" for an unlisted caller", unlisted, token)
	}
	team := e.Team(customer)
	pair := e.Send("POST", "/api/v1/auth/login", "", object{"username": customer.Name, "password": apitest.GoodPassword, "organization_id": team}).Object(t)
	for _, kind := range []string{"token", "refresh_token"} {
		if got := e.Introspect(provider, pair[kind].(string)).Object(t); got["organization_id"] != team {
			t.Errorf("%s for a team: got %v, want %s", kind, got, team)
		}
	}
	e.Want(e.Form("/oauth2/introspect", e.PutKey(nil, "events:read"), "token="+customer.Token), 403, "insufficient_scope")

	e.Want(e.Send("DELETE", "/api/v1/api-keys/"+key["id"].(string), customer.Token, nil), 204, "")
	e.Want(e.Send("POST", "/api/v1/auth/logout", customer.Token, nil), 204, "")
	for kind, token := range tokens {
		wantInactive("revoked "+kind, provider, token)
	}
	e.Clock.Advance(2 * time.Hour)
	wantInactive("expired access token", provider, other.Token)
}
