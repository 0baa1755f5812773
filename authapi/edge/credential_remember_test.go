package edge_test

import (
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest/authtest"
	"sluice/raftfsm/state"
)

// overtakenState runs a change after a look-up has read its last record, and before the result is remembered.
type overtakenState struct {
	*authtest.Cluster // with its method Changed
	change            atomic.Pointer[func()]
}

func (s *overtakenState) overtake() {
	if change := s.change.Swap(nil); change != nil {
		(*change)()
	}
}

func (s *overtakenState) KeyAuth(hash [32]byte) (*state.KeyAuth, error) {
	auth, err := s.Cluster.KeyAuth(hash)
	if auth != nil {
		s.overtake()
	}
	return auth, err
}

// Organization is the last read for a token of a chosen organization.
func (s *overtakenState) Organization(id string) (*state.Organization, error) {
	defer s.overtake()
	return s.Cluster.Organization(id)
}

// PlannedOrganizations is the last read for a token of the personal organization.
func (s *overtakenState) PlannedOrganizations(user string) ([]state.Organization, error) {
	defer s.overtake()
	return s.Cluster.PlannedOrganizations(user)
}

// company is an organization whose owner has made a key, which has made another. A member has two tokens of one session.
type company struct {
	org, owner, member, session string
	maker, key                  held
	credentials                 map[string]string
}

func (w *world) company() company {
	member := w.user()
	c := company{owner: w.user().ID, member: member.ID}
	c.org = w.team(c.owner, c.member)
	c.maker = w.key(c.org, c.owner)
	c.key = w.key(c.org, c.maker.id)
	signIn := w.signingIn(c.member)
	w.apply(signIn)
	c.session = signIn.Session.ID
	c.credentials = map[string]string{
		"key": c.key.secret, "key's token": w.keyToken(c.key.secret),
		"member's token": w.token(signIn.Session, c.org), "personal token": w.token(signIn.Session, member.PersonalOrg),
	}
	return c
}

func TestRemember_AChangeThatOvertakesALookUpHoldsForTheNextRequest(t *testing.T) {
	t.Parallel()
	overtaken := &overtakenState{}
	w := newWorld(t, func(c *authapi.Config) {
		overtaken.Cluster = c.State.(*authtest.Cluster)
		c.State = overtaken
	})
	keys, tokens := []string{"key", "key's token"}, []string{"member's token", "personal token"}
	all := append(keys[:2:2], tokens...)
	const limit, scopes = "X-RateLimit-Limit", "X-Auth-Scopes"
	for _, tt := range []struct {
		name          string
		credentials   []string
		change        func(c company)
		header, value string // of a 200; without them, the response is a 401
	}{
		{name: "key revoked", credentials: keys, change: func(c company) { w.apply(state.RevokeKey{KeyID: c.key.id, Actor: asOperator}) }},
		{name: "key rotated", credentials: keys, change: func(c company) {
			w.apply(state.RotateKey{KeyID: c.key.id, OldHash: hashOf(c.key.secret), NewHash: hashOf(c.key.id), Actor: asOperator})
		}},
		{"key's limit set", keys, func(c company) { w.apply(state.SetKeyLimit{KeyID: c.key.id, RateLimit: 7, RateWindow: 60}) }, limit, "7"},
		{name: "maker revoked", credentials: keys, change: func(c company) { w.apply(state.RevokeKey{KeyID: c.maker.id, Actor: asOperator}) }},
		{"maker narrowed", keys, func(c company) {
			w.apply(state.UpdateKey{KeyID: c.maker.id, Scopes: &[]string{"events:read"}, Actor: asOperator})
		}, scopes, "events:read"},
		{name: "maker's user disabled", credentials: keys, change: func(c company) { w.apply(state.SetUserDisabled{UserID: c.owner, Disabled: true}) }},
		{name: "session ended", credentials: tokens, change: func(c company) { w.apply(state.EndSession{SessionID: c.session, UserID: c.member}) }},
		{name: "user disabled", credentials: tokens, change: func(c company) { w.apply(state.SetUserDisabled{UserID: c.member, Disabled: true}) }},
		{name: "user deleted", credentials: tokens, change: func(c company) { w.apply(state.DeleteUser{UserID: c.member, PasswordHash: "hash"}) }},
		{name: "member removed", credentials: tokens[:1], change: func(c company) {
			w.apply(state.RemoveMember{OrganizationID: c.org, UserID: c.member, Actor: asOperator})
		}},
		{name: "organization deleted", credentials: all[:3], change: func(c company) {
			w.apply(state.DeleteOrg{OrganizationID: c.org, Actor: asOwner(c.owner)})
		}},
		{"plan set", all, func(c company) { w.apply(state.SetPlan{OrganizationID: c.org, Plan: "pro"}) }, limit, strconv.Itoa(proLimit)},
		{name: "signing key withdrawn", credentials: all[1:], change: func(company) { w.apply(w.newSigningKey(w.now())) }},
		{"settings changed", all, func(company) { w.setLimit(77) }, limit, "77"},
	} {
		for _, kind := range tt.credentials {
			w.setLimit(basicLimit)
			c := w.company()
			overtaken.change.Store(new(func() { tt.change(c) }))
			if first := w.VerifyBearer(c.credentials[kind]); first.Status != 200 || overtaken.change.Load() != nil {
				t.Fatalf("%s, %s: the change has not overtaken the look-up; status %d", tt.name, kind, first.Status)
			}
			want := 200
			if tt.header == "" {
				want = 401
			}
			if next := w.VerifyBearer(c.credentials[kind]); next.Status != want || next.Header.Get(tt.header) != tt.value {
				t.Errorf("%s, %s: %d with %q, want %d with %q", tt.name, kind, next.Status, next.Header.Get(tt.header), want, tt.value)
			}
		}
	}
}

func TestRemember_OtherChangesCostNoLookUp(t *testing.T) {
	t.Parallel()
	w := newWorld(t, nil)
	c, other := w.company(), w.company()
	w.apply(state.UpdateKey{KeyID: c.key.id, Metadata: new(state.NewMetadata(map[string]string{"a": "b"})), Actor: asOperator})
	keys := []string{c.maker.secret, c.key.secret}
	tokens := []string{c.credentials["key's token"], c.credentials["member's token"], c.credentials["personal token"]}
	if n := w.lookUps(append(keys, tokens...)...); n != 5 {
		t.Fatalf("%d look-ups for five new credentials", n)
	}
	for _, change := range []state.Command{
		state.RevokeKey{KeyID: w.key(c.org, c.owner).id, Actor: asOperator},
		state.RevokeKey{KeyID: w.key(c.org, c.maker.id).id, Actor: asOperator},
		state.UpdateKey{KeyID: c.key.id, Name: new("renamed"), Actor: asOperator},
		state.EndSession{SessionID: w.session(c.member, c.org).id, UserID: c.member},
		state.SetPassword{UserID: c.owner, OldHash: "hash", NewHash: "new"},
		state.DenyToken{Denial: state.Denial{Issuer: "https://id.example", Subject: c.member}},
		joining(other.org, c.owner),
		state.SetPlan{OrganizationID: other.org, Plan: "pro"},
		state.RevokeKey{KeyID: other.maker.id, Actor: asOperator},
		state.SetUserDisabled{UserID: other.member, Disabled: true},
		state.DeleteOrg{OrganizationID: other.org, Actor: asOwner(other.owner)},
		state.DeleteUser{UserID: other.owner, PasswordHash: "hash"},
	} {
		w.apply(change)
		if forKeys, forTokens := w.lookUps(keys...), w.lookUps(tokens...); forKeys+forTokens != 0 {
			t.Errorf("%T%+[1]v: %d look-ups of keys and %d of tokens, want none", change, forKeys, forTokens)
		}
	}

	if a := w.Introspect(c.maker.secret, c.key.secret); a.Object(t)["metadata"] == nil {
		t.Errorf("the introspection has not read the metadata: %s", a.Body)
	}
	w.apply(w.newSigningKey(w.now()))
	w.setLimit(77)
	if n := w.lookUps(keys...); n != 0 {
		t.Errorf("%d look-ups of keys after an introspection, a new signing key and new settings, want none", n)
	}
	if got := w.VerifyBearer(c.key.secret).Header.Get("X-RateLimit-Limit"); got != "77" {
		t.Errorf("the limit of a cached key is %s, want that of the new settings", got)
	}
}

func TestRemember_ATokenEndsWithItsSigningKey(t *testing.T) {
	t.Parallel()
	w := newWorld(t, nil)
	c := w.company()
	tokens := []string{c.credentials["key's token"], c.credentials["personal token"]}
	w.apply(w.newSigningKey(w.now() + 10_000))
	w.lookUps(tokens...)
	w.Clock.Advance(10*time.Second - time.Millisecond)
	if n := w.lookUps(tokens...); n != 0 {
		t.Fatalf("%d tokens are not cached", n)
	}
	w.Clock.Advance(time.Millisecond)
	for _, token := range tokens {
		w.Want(w.VerifyBearer(token), 401, "invalid_credential")
	}
}

func TestRemember_ASmallCacheKeepsItsBoundAndAllCredentialsWork(t *testing.T) {
	t.Parallel()
	const bound, keys = 128 << 10, 2 * 256 // it has room for one key in each shard
	w := newWorld(t, func(c *authapi.Config) { c.Auth.CredentialCacheBytes = bound })
	c := w.company()
	secrets := []string{c.credentials["personal token"]}
	for range keys {
		secrets = append(secrets, w.key(c.org, c.owner).secret)
	}
	w.lookUps(secrets...)
	w.lookUps(secrets...)
	if size := w.Server.Edge.CredentialCache(); size.Bytes > bound || size.Entries == 0 || size.Entries >= keys {
		t.Errorf("%+v, want some of the %d keys in at most %d bytes", size, keys, bound)
	}
}
