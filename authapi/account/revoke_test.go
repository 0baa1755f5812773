package account_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/credential"
	"sluice/raftfsm/state"
)

func TestRevoke_NeverConfirmsAValidTokenOfAnotherIssuer(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	e := apitest.StartAccounts(t, func(c *authapi.Config) { apitest.TrustIssuer(c, i) })
	opaque := i.Opaque(nil)
	e.Want(e.Revoke("", opaque), 400, "unsupported_token_type") // this node has not seen it
	e.Want(e.VerifyBearer(opaque), 200, "")
	e.Want(e.Revoke("", opaque), 400, "unsupported_token_type")
	e.Clock.Advance(2 * time.Second) // the issuer's answer has run out
	e.Want(e.Revoke("", opaque), 400, "unsupported_token_type")
	e.Want(e.Revoke("", i.Token(nil)), 400, "unsupported_token_type")
	e.Want(e.Revoke("", "a-token-that-nobody-issued"), 200, "")
	i.Down.Store(true)
	e.Want(e.Revoke("", i.Opaque(nil)), 400, "unsupported_token_type")
}

func TestRevoke_BackendEndsTheSessionOfItsUser(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, stranger := e.Register(), e.Register()
	backend := apitest.SecretOf(e.CreateKey(p.Token, p.Org, "tokens:introspect"))
	customer := apitest.SecretOf(e.KeyWith(p.Token, p.Org, object{"owner": "a", "scopes": []string{"tokens:introspect"}}))
	e.Want(e.Revoke(backend, stranger.Refresh), 403, "forbidden")
	e.Want(e.Revoke(customer, p.Refresh), 403, "forbidden")
	e.Want(e.Revoke(backend, p.Refresh), 200, "")
	e.Want(e.VerifyBearer(p.Token), 401, "invalid_credential")
	e.Want(e.VerifyBearer(stranger.Token), 200, "")
}

func TestRevoke_Session(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	for _, kind := range []string{"access_token", "refresh_token", "spent refresh_token", "beside itself"} {
		p := e.Register()
		other := e.Login(p)
		token, credential := p.Token, ""
		switch kind {
		case "refresh_token":
			token = p.Refresh
		case "spent refresh_token":
			token = p.Refresh
			e.Want(e.Refresh(token), 200, "")
		case "beside itself":
			credential = p.Token
		}
		a := e.Form("/oauth2/revoke", credential, "token="+token+"&token_type_hint=nothing")
		e.Want(a, 200, "")
		if a.Body != "" || a.Header.Get("Cache-Control") != "no-store" {
			t.Errorf("%s: %q %v", kind, a.Body, a.Header)
		}
		apitest.WantHeaders(t, a)
		e.Want(e.Send("GET", "/api/v1/auth/me", p.Token, nil), 401, "invalid_credential")
		e.Want(e.Refresh(p.Refresh), 401, "session_ended")
		e.Want(e.Revoke("", token), 200, "")
		// Only that one session.
		e.Want(e.Send("GET", "/api/v1/auth/me", other["token"].(string), nil), 200, "")
		events := e.Events(other["token"].(string), "?subject="+p.Session+"&result=success")
		got := apitest.EventNames(events)
		if !slices.Equal(got, []string{"session.ended", "token.revoked", "session.created"}) {
			t.Errorf("%s: events %q", kind, got)
		}
		actor := events[1]["actor"].(object)
		if credential == "" && actor["type"] != "anonymous" || credential != "" && actor["id"] != p.ID {
			t.Errorf("%s: actor %v", kind, actor)
		}
	}
}

func TestRevoke_Key(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	k := e.CreateKey(p.Token, p.Org, "events:read")
	old, path := k["key"].(string), "/api/v1/api-keys/"+k["id"].(string)
	present := e.Send("POST", path+"/rotate", p.Token, object{"grace_period_seconds": 600}).Object(t)["key"].(string)
	me := func(secret string) int { return e.Do("GET", "/api/v1/auth/me", "", "X-API-Key", secret).Status }
	// The old secret is dead, the key lives.
	e.Want(e.Revoke("", old), 200, "")
	if a, b := me(old), me(present); a != 401 || b != 200 {
		t.Errorf("after the old secret was revoked: old %d, present %d", a, b)
	}
	e.Want(e.Revoke("", old), 200, "")
	e.Want(e.Revoke("", present), 200, "")
	if got := me(present); got != 401 {
		t.Errorf("a revoked key: %d", got)
	}
	e.Want(e.Send("GET", path, p.Token, nil), 404, "not_found")
	got := apitest.EventNames(e.Events(p.Token, "?subject="+k["id"].(string)+"&result=success"))
	if !slices.Equal(got, []string{"api_key.revoked", "token.revoked", "token.revoked", "api_key.rotated", "api_key.created"}) {
		t.Errorf("events %q", got)
	}
	// A secret that opens nothing ends nothing.
	k = e.CreateKey(p.Token, p.Org, "events:read")
	dead, path := k["key"].(string), "/api/v1/api-keys/"+k["id"].(string)
	present = e.Send("POST", path+"/rotate", p.Token, nil).Object(t)["key"].(string)
	e.Want(e.Revoke("", dead), 200, "")
	if got := me(present); got != 200 {
		t.Errorf("a key whose dead secret was sent: %d", got)
	}
}

// A rotation between looking and ending: what is ended is what was sent.
func TestRevoke_KeyRotatedMeanwhile(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	k := e.CreateKey(p.Token, p.Org, "events:read")
	var rotated bool
	e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if _, ok := cmd.(state.RevokeKeyBySecret); ok && !rotated {
			rotated = true
			e.Cluster.RotateLocked(k["id"].(string), []byte("another"), e.Clock.Now().Add(time.Minute).UnixMilli())
		}
		return false, nil
	})
	e.Want(e.Revoke("", k["key"].(string)), 200, "")
	e.Cluster.SetOnPropose(nil)
	if r, _ := e.Cluster.Key(k["id"].(string)); r.RevokedAt != 0 || r.PreviousUntil != 0 {
		t.Errorf("after the race: %+v", r)
	}
	if got := apitest.EventNames(e.Events(p.Token, "?event=api_key.revoked")); len(got) != 0 {
		t.Errorf("events %q for a key that lives", got)
	}
}

func TestRevoke_UnknownIsDone(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	secret, _, _ := credential.NewKey("live")
	before := e.Cluster.Changes()
	for _, token := range []string{"x", secret, "sk_live_x", "rt_x", p.Refresh[:40], p.Token[:len(p.Token)-4], "a.b.c", strings.Repeat("x", 5000),
		apitest.Base64URL([]byte(`{"alg":"HS256","kid":"ffffffffffffffff","typ":"at+jwt"}`)) + ".e30.e30", apitest.Base64URL([]byte(`{"alg":"none"}`)) + ".e30.e30"} {
		a := e.Revoke("", token)
		e.Want(a, 200, "")
		apitest.WantHeaders(t, a)
	}
	if got := e.Cluster.Changes(); got != before {
		t.Errorf("unknown tokens made %d log entries", got-before)
	}
	e.Clock.Advance(2 * time.Hour)
	e.Want(e.Revoke("", p.Token), 200, "") // expired, but genuine
	e.Want(e.Refresh(p.Refresh), 401, "session_ended")
}

func TestRevoke_ACredentialMustOwnTheToken(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, stranger, member, admin := e.Register(), e.Register(), e.Register(), e.Register()
	e.Join(member, p.Org, state.RoleMember)
	e.Join(admin, p.Org, state.RoleAdmin)
	managing := e.CreateKey(p.Token, p.Org, "api-keys:manage")["key"].(string)
	reading := e.CreateKey(p.Token, p.Org, "events:read")["key"].(string)
	foreign := e.CreateKey(stranger.Token, stranger.Org, "*")["key"].(string)
	for _, token := range []string{p.Token, p.Refresh} {
		for name, credential := range map[string]string{"stranger": stranger.Token, "admin": admin.Token, "key of the organization": managing, "foreign key": foreign} {
			a := e.Revoke(credential, token)
			if a.Status != 403 || a.Object(t)["error"] != "unauthorized_client" {
				t.Errorf("%s: %d %s", name, a.Status, a.Body)
			}
		}
	}
	e.Want(e.Send("GET", "/api/v1/auth/me", p.Token, nil), 200, "")
	for _, c := range []struct {
		name, credential string
		status           int
	}{
		{"stranger", stranger.Token, 403}, {"member", member.Token, 403}, {"key without the scope", reading, 403}, {"foreign key", foreign, 403},
		{"owner", p.Token, 200}, {"admin", admin.Token, 200}, {"key that manages", managing, 200}, {"itself", "", 200},
	} {
		k := e.CreateKey(p.Token, p.Org, "events:read")["key"].(string)
		credential := c.credential
		if c.name == "itself" {
			credential = k
		}
		if a := e.Revoke(credential, k); a.Status != c.status {
			t.Errorf("%s: %d, want %d: %s", c.name, a.Status, c.status, a.Body)
		}
		want := 401
		if c.status == 403 {
			want = 200
		}
		if got := e.Do("GET", "/api/v1/auth/me", "", "X-API-Key", k).Status; got != want {
			t.Errorf("%s: the key then gives %d, want %d", c.name, got, want)
		}
	}
}
