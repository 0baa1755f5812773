package authapi_test

import (
	"testing"
	"time"

	"sluice/authapi"
	"sluice/raftfsm/state"
)

func TestIntrospectors(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) { c.Auth.Introspectors = []string{"org_1"} })
	provider := e.key(nil, "tokens:introspect")
	customer, other := e.register(), e.register()
	e.join(customer, "org_1", state.RoleViewer) // the answer still names the token's organization
	unlisted := e.createKey(other.token, other.org, "*")["key"].(string)
	key := e.createKey(customer.token, customer.org, "events:read")
	tokens := map[string]string{"key": key["key"].(string), "access token": customer.token, "refresh token": customer.refresh}
	short := e.form("/oauth2/token", "", "grant_type=client_credentials&client_id="+key["id"].(string)+"&client_secret="+tokens["key"])
	tokens["key's token"] = short.object(t)["access_token"].(string)
	wantInactive := func(what, caller, token string) {
		t.Helper()
		if got := e.introspect(caller, token).object(t); got["active"] != false || len(got) != 1 {
			t.Errorf("%s: got %v, want inactive", what, got)
		}
	}
	for kind, token := range tokens {
		if got := e.introspect(provider, token).object(t); got["active"] != true || got["organization_id"] != customer.org {
			t.Errorf("%s: got %v, want active in %s", kind, got, customer.org)
		}
		wantInactive(kind+" for an unlisted caller", unlisted, token)
	}
	team := e.team(customer)
	pair := e.send("POST", "/api/v1/auth/login", "", object{"username": customer.name, "password": goodPassword, "organization_id": team}).object(t)
	for _, kind := range []string{"token", "refresh_token"} {
		if got := e.introspect(provider, pair[kind].(string)).object(t); got["organization_id"] != team {
			t.Errorf("%s for a team: got %v, want %s", kind, got, team)
		}
	}
	e.want(e.form("/oauth2/introspect", e.key(nil, "events:read"), "token="+customer.token), 403, "insufficient_scope")

	e.want(e.send("DELETE", "/api/v1/api-keys/"+key["id"].(string), customer.token, nil), 204, "")
	e.want(e.send("POST", "/api/v1/auth/logout", customer.token, nil), 204, "")
	for kind, token := range tokens {
		wantInactive("revoked "+kind, provider, token)
	}
	e.clock.Advance(2 * time.Hour)
	wantInactive("expired access token", provider, other.token)
}
