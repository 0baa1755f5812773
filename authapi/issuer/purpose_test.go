package issuer

import (
	"testing"

	"sluice/authapi/apitest/authtest/issuertest"
)

// want checks a token's subject, or why it is refused.
func (f *fixture) want(token, subject, why string) {
	f.t.Helper()
	if why != "" {
		f.refused(token, why)
	} else if got, err := f.ask(token); err != nil || got.Subject != subject {
		f.t.Errorf("got %+v, %v; want the subject %q", got, err, subject)
	}
}

func TestRequire(t *testing.T) {
	t.Parallel()
	type require = map[string][]string
	i := issuertest.Start(t, issuertest.Okta)
	f, s := open(t, ""), settingsOf(i)
	for _, tt := range []struct {
		require require
		claims  m
		why     string
	}{
		{require{"owner": {"acme"}, "sub": {"bob", "ali*"}}, m{"owner": "acme"}, ""},
		{require{"owner": {"acme"}, "sub": {"bob", "ali"}}, m{"owner": "acme"}, `sub claim is "alice"`},
		{require{"owner": {"acme"}}, m{"owner": "acme-evil"}, "owner claim is"},
		{require{"owner": {"acme"}}, m{"owner": "ACME"}, "owner claim is"},
		{require{"owner": {"acme"}}, m{"owner": "not acme"}, "owner claim is"},
		{require{"owner": {"acme"}}, m{"owner": "*"}, "owner claim is"},
		{require{"owner": {"a*e"}}, m{"owner": "acme"}, "owner claim is"},
		{require{"owner": {"acme"}}, nil, "no owner claim"},
		{require{"roles": {"*"}}, m{"roles": []string{"reader"}}, ""},
		{require{"roles": {"*"}}, m{"roles": []string{}}, "roles claim is"},
		{require{"roles": {"*"}}, m{"roles": ""}, "roles claim is"},
		{require{"roles": {"admin"}}, m{"roles": m{"admin": m{}}}, ""},
		{require{"scope": {"orders"}}, m{"scope": "openid orders"}, ""},
		{require{"is_anonymous": {"false"}, "ver": {"1"}}, m{"is_anonymous": false}, ""},
		{require{"is_anonymous": {"false"}}, m{"is_anonymous": true}, "is_anonymous claim is true"},
		{require{"kubernetes.io.namespace": {"shop"}}, m{"kubernetes.io": m{"namespace": "shop"}}, ""},
		{require{"kubernetes.io.namespace": {"shop"}}, m{"kubernetes.io": m{"namespace": "default"}}, "namespace claim is"},

		{nil, m{"nonce": "n"}, ""},
		{nil, m{"nonce": "n", "scp": nil}, "nonce claim of an ID token"},
		{nil, m{"nonce": "n", "at_hash": "h"}, "of an ID token"},
		{nil, m{"events": m{"http://schemas.openid.net/event/backchannel-logout": m{}}}, "logout token"},
		{require{"at_hash": {"*"}}, m{"nonce": "n", "at_hash": "h"}, ""},
		{require{"token_use": {"id"}}, m{"token_use": "id"}, ""},
		{require{"token_use": {"*"}}, m{"token_use": "refresh"}, "not an access token"},
	} {
		s.Require = tt.require
		f.Configure([]Settings{s})
		f.want(i.Token(tt.claims), "alice", tt.why)
		f.want(i.Opaque(tt.claims), "alice", tt.why)
	}

	s.Require = require{"typ": {"at+jwt"}}
	f.Configure([]Settings{s})
	for typ, why := range map[string]string{"at+jwt": "", "application/AT+JWT": "", "JWT": "typ must be at+jwt"} {
		f.want(i.Sign("RS256", i.Key, m{"typ": typ}, i.JSON(i.Claims(nil))), "alice", why)
	}
	f.refused(i.Token(m{"typ": "at+jwt"}), "typ must be at+jwt") // a claim is not the header
	f.valid(i.Opaque(m{"token_type": "Bearer"}))
}

func TestRequire_AppliesToKnownTokens(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	s := settingsOf(i)
	for _, token := range []string{i.Token(nil), i.Opaque(nil)} {
		s.Require = map[string][]string{"sub": {"alice"}}
		f := open(t, "", s)
		known := f.valid(token)
		s.Require["sub"][0] = "bob"
		f.Configure([]Settings{s})
		if f.refused(token, "sub claim"); !known.Withdrawn() {
			t.Error("the caller's cache may keep the token")
		}
	}
}

func TestAudienceClaim(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	for _, claim := range []string{"client_id", "azp"} { // Cognito, Clerk
		s := settingsOf(i)
		s.Claims.Audience = claim
		f := open(t, "", s)
		f.valid(i.Token(m{"aud": nil, claim: issuertest.Audience, "token_use": "access"}))
		f.refused(i.Token(m{claim: "web"}), `audience is "web"`)
		f.refused(i.Token(nil), "no audience ("+claim+")")
	}
}

func TestIntrospection_WhoAndWhat(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	machines := func(s *Settings) { s.Claims.Machine = "client_id" }
	byClient := func(s *Settings) { s.Claims.Audience = "client_id" }
	f := open(t, "")
	for _, tt := range []struct {
		change       func(*Settings)
		answer       m
		subject, why string
	}{
		{nil, m{"username": "ada"}, "alice", ""},
		{nil, m{"sub": nil, "username": "ada", "client_id": "web"}, "ada", ""},
		{nil, m{"sub": nil, "client_id": "web"}, "", "claims.user"},
		{machines, m{"sub": nil, "client_id": "web"}, "web", ""},
		{machines, m{"sub": "", "client_id": "web"}, "web", ""},
		{machines, m{"sub": "", "username": "", "client_id": "web"}, "web", ""},
		{machines, m{"sub": "", "username": "ada", "client_id": "web"}, "ada", ""},
		{machines, m{"sub": "", "client_id": ""}, "", "does not name a machine"},
		{func(s *Settings) { machines(s); s.Claims.User = "email" }, m{"sub": "", "email": "", "client_id": "web"}, "web", ""},
		{func(s *Settings) { machines(s); s.Claims.User = "email" }, m{"email": "", "client_id": "web"}, "", "may name a person"},
		{machines, m{"sub": nil, "username": "ada", "client_id": "web"}, "ada", ""},
		{func(s *Settings) { machines(s); s.Claims.User = "oid" }, m{"client_id": "web"}, "", "no oid claim"},

		{nil, m{"token_type": "bearer"}, "alice", ""},
		{nil, m{"token_type": "access_token"}, "alice", ""},
		{nil, m{"token_type": "refresh-token"}, "", "token_type"},
		{nil, m{"token_type": "authorization_code"}, "", "token_type"},
		{nil, m{"token_type": "DPoP"}, "", "token_type"},
		{nil, m{"token_type": "N_A"}, "", "token_type"},

		{nil, m{"aud": nil, "client_id": "web", "token_type": "Bearer"}, "", "no audience (aud)"},
		{nil, m{"aud": nil, "client_id": "other", "token_type": "Bearer"}, "alice", ""},
		{nil, m{"aud": nil, "client_id": "other"}, "", "no token_type"},
		{byClient, m{"client_id": "other", "token_type": "Bearer"}, "alice", ""},
		{byClient, m{"client_id": "other"}, "", "no token_type"},
		{func(s *Settings) { s.Claims.Audience = "azp" }, m{"azp": "other"}, "", "no token_type"},
		{func(s *Settings) { s.Introspection.AssumeAccessToken = true }, m{"aud": nil, "client_id": "other"}, "alice", ""},
	} {
		s := settingsOf(i)
		if tt.change != nil {
			tt.change(&s)
		}
		f.Configure([]Settings{s})
		f.want(i.Opaque(tt.answer), tt.subject, tt.why)
	}
}
