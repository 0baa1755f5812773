package edge_test

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

// If this test fails, a rule has changed what a credential can do, and has not touched its dependency.
func TestRemembered_EqualsAFreshLookUpAfterRandomCommands(t *testing.T) {
	t.Parallel()
	idp := issuertest.Start(t, issuertest.Okta)
	w := newWorld(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, idp)
		c.Identity.Username, c.Identity.Email = "X-Name", "X-Email"
		c.Auth.ForwardedMetadata = []string{"tier"}
	})
	applied, compared := map[string]bool{}, 0
	for seed := range uint64(30) {
		s := newScene(w, idp, seed)
		for step := range 40 {
			w.Clock.Advance(time.Second)
			command := s.command()
			name := fmt.Sprintf("%T", command)
			ok := w.try(command) == ""
			if applied[name] = applied[name] || ok; !ok {
				continue
			}
			// A new epoch makes the state's own caches forget, so that the look-ups are really fresh.
			w.apply(state.DenyToken{Denial: state.Denial{Issuer: idp.Name, Subject: "nobody"}})
			n, err := s.compare()
			if compared += n; err != nil {
				t.Fatalf("seed %d, step %d, after %s%+v: %v", seed, step, name, command, err)
			}
		}
	}
	for name, ok := range applied {
		if !ok {
			t.Errorf("%s was always refused", name)
		}
	}
	if compared < 5000 {
		t.Errorf("only %d credentials were found in the cache", compared)
	}
}

// scene is a few users, organizations and keys, with all credentials that they ever had.
type scene struct {
	*world
	random   *rand.Rand
	denials  []state.Denial
	users    []state.User
	orgs     []string
	sessions []state.Session
	keys     []string
	secrets  []string
}

func newScene(w *world, idp *issuertest.Issuer, seed uint64) *scene {
	s := &scene{world: w, random: rand.New(rand.NewPCG(seed, 0)), users: []state.User{w.user(), w.user(), w.user()}}
	team := w.team(s.users[0].ID, s.users[1].ID)
	s.orgs = []string{team, s.users[0].PersonalOrg, s.users[2].PersonalOrg}
	for _, user := range s.users {
		w.apply(s.signIn(user))
	}
	w.apply(s.createKey(s.orgs[2], s.users[2].ID))
	w.apply(s.createKey(team, s.users[1].ID))
	for range 3 { // a chain of makers, whose last two share a limit
		w.apply(s.createKey(team, s.keys[len(s.keys)-1]))
		if len(s.keys) == 3 {
			w.apply(state.UpdateKey{KeyID: s.keys[2], Owner: new("acme"), Actor: asOperator})
		}
	}
	subject, id := w.newID("subject"), w.newID("token")
	s.denials = []state.Denial{{Issuer: idp.Name, Subject: subject}, {Issuer: idp.Name, TokenID: id}}
	foreign := idp.Token(issuertest.M{"sub": subject, "jti": id})
	w.lookUps(foreign) // it waits for the issuer's keys
	s.secrets = append(s.secrets, foreign)
	if _, err := s.compare(); err != nil {
		w.T.Fatal(err)
	}
	return s
}

func pick[T any](s *scene, from ...T) T { return from[s.random.IntN(len(from))] }

// signIn returns the command that makes a session. Its tokens are valid once the command is applied.
func (s *scene) signIn(user state.User) state.Command {
	c := s.signingIn(user.ID)
	c.MaxSessions = 2
	s.sessions = append(s.sessions, c.Session)
	s.secrets = append(s.secrets, s.token(c.Session, user.PersonalOrg), s.token(c.Session, s.orgs[0]))
	return c
}

func (s *scene) createKey(org, maker string) state.Command {
	c, secret := s.keyCreation(org, maker)
	s.keys, s.secrets = append(s.keys, c.Key.ID), append(s.secrets, secret)
	return c
}

// command returns a command that may change a credential of the scene. The rules may refuse it.
func (s *scene) command() state.Command {
	now, user, org, session := s.now(), pick(s, s.users...), pick(s, s.orgs...), pick(s, s.sessions...)
	key := must(s.Cluster.Key(pick(s, s.keys...)))
	if key == nil { // its creation was refused
		return s.createKey(org, user.ID)
	}
	if token := s.keyToken(pick(s, s.secrets...)); token != "" && s.random.IntN(3) == 0 {
		s.secrets = append(s.secrets, token)
	}
	soon, update := now+pick[int64](s, 0, 5000, 60_000), state.UpdateKey{KeyID: key.ID, Actor: asOperator}
	limit, window := pick[int64](s, 5, 50, 1e6), pick[int64](s, 10, 60)
	identity := state.Identity{Provider: "google", Issuer: pick(s, "a", "b")}
	// Commands that end credentials for good are rarer, or the scene would soon be empty.
	switch s.random.IntN(27) {
	case 0:
		return s.createKey(key.OrganizationID, pick(s, key.ID, key.ID, user.ID))
	case 1:
		update.Scopes = pick(s, &[]string{"*"}, &[]string{"events:read", "api-keys:manage"})
	case 2:
		update.ExpiresAt = pick(s, new(int64), new(now+30_000))
	case 3:
		update.SetRateLimit, update.RateLimit, update.RateWindow = true, limit, window
	case 4:
		update.Owner = pick(s, new(""), new("acme"), new("globex"))
	case 5:
		update.Metadata = pick(s, new(state.Metadata), new(state.NewMetadata(map[string]string{"tier": fmt.Sprint(limit)})))
	case 6:
		update.Networks = pick(s, new(state.Networks), new(state.Networks("10.0.0.0/8")))
	case 7, 8:
		update.Enabled = new(s.random.IntN(4) > 0)
	case 9:
		return state.SetKeyLimit{KeyID: key.ID, RateLimit: limit, RateWindow: window}
	case 10:
		secret, _ := apitest.NewKey()
		s.secrets = append(s.secrets, secret)
		return state.RotateKey{KeyID: key.ID, OldHash: key.Hash, NewHash: hashOf(secret), PreviousUntil: soon, Actor: asOperator}
	case 11, 12:
		return pick[state.Command](s,
			state.RevokeKey{KeyID: key.ID, Actor: asOperator}, state.RevokeKeyAlone{KeyID: key.ID, Actor: asOperator},
			state.RevokeKeyAndSuspend{KeyID: key.ID, Actor: asOperator}, state.RevokeKeyBySecret{Hash: key.Hash, At: now},
			state.RevokeKeyBySecret{Hash: key.PreviousHash, Previous: true, At: now},
			state.SecureAccount{UserID: user.ID, Keys: []string{key.ID}, Operator: true})
	case 13, 14:
		return s.signIn(user)
	case 15:
		return pick[state.Command](s,
			state.EndSession{SessionID: session.ID, UserID: session.UserID}, state.EndSessions{UserID: user.ID, ExceptID: session.ID},
			state.RefreshSession{SessionID: session.ID, PresentedHash: session.RefreshHash, SuccessorHash: hashOf("next"), At: now, ExpiresAt: soon},
			state.Prune{SessionsBefore: session.ExpiresAt + 1})
	case 16:
		password := &state.SetPassword{UserID: session.UserID, OldHash: "hash", NewHash: "hash", KeepSessionID: session.ID}
		return state.SecureAccount{UserID: session.UserID, Password: password, Unlink: pick(s, true, false)}
	case 17, 18:
		identity.Subject, identity.UserID = session.UserID, session.UserID
		identity.Email = pick(s, session.UserID+"@example.com", session.UserID+"@example.com", "")
		return state.LinkIdentity{Identity: identity, SessionID: session.ID, At: now}
	case 19:
		taker := s.registration()
		taker.User.Email, taker.User.PasswordHash, identity.Subject, identity.UserID = user.Email, "", taker.User.ID, taker.User.ID
		return pick[state.Command](s, state.UnlinkIdentity{UserID: user.ID, Provider: "google"}, state.UnlinkIdentity{UserID: user.ID, Provider: "google"},
			state.RegisterIdentity{User: taker.User, Organization: taker.Organization, Identity: identity, TakeEmailFrom: user.ID})
	case 20:
		return state.SetPlan{OrganizationID: org, Plan: pick(s, "", "pro", "pro")}
	case 21:
		return pick[state.Command](s, joining(org, user.ID), joining(org, user.ID),
			state.CreateOrg{Organization: state.Organization{ID: s.newID("org"), Name: "new", Plan: pick(s, "", "pro")}, OwnerID: user.ID})
	case 22:
		return pick[state.Command](s, state.RemoveMember{OrganizationID: org, UserID: user.ID, Actor: asOperator},
			state.UpdateMember{OrganizationID: s.orgs[0], UserID: user.ID, Role: pick(s, state.RoleAdmin, state.RoleViewer), Actor: asOperator})
	case 23:
		return state.TransferOrg{OrganizationID: s.orgs[0], ToUserID: user.ID, Actor: asOwner(session.UserID)}
	case 24:
		return state.SetUserDisabled{UserID: user.ID, Disabled: s.random.IntN(4) == 0}
	case 25:
		return pick[state.Command](s, state.DenyToken{Denial: pick(s, s.denials...), Lift: pick(s, true, false)}, s.newSigningKey(now+pick[int64](s, 0, 600_000)))
	case 26:
		return pick[state.Command](s, state.DeleteUser{UserID: user.ID, PasswordHash: "hash"}, state.DeleteOrg{OrganizationID: s.orgs[0], Actor: asOwner(user.ID)})
	}
	return update
}

// seen is all that a request can learn from an entry, except for how long it is valid.
type seen struct {
	Principal                         credential.Principal
	Names                             credential.UserNames
	Payer                             policy.Payer
	Networks                          []netip.Prefix
	Role, Scopes, Forwarded, Metadata string
}

func (s *scene) see(e *credential.Entry) seen {
	v := seen{
		Principal: *e.Principal, Payer: e.Payer, Networks: e.Networks(), Role: e.Role, Scopes: e.Scopes,
		Forwarded: e.ForwardedMetadata(), Metadata: string(must(s.store.Metadata(e, s.Clock.Now()))),
	}
	if v.Principal.Foreign = nil; e.Names != nil { // the state has no part in what a foreign token says
		v.Names = *e.Names
	}
	return v
}

// compare checks each cached credential against a look-up, and caches the others. It returns how many were cached before.
func (s *scene) compare() (n int, _ error) {
	now := s.Clock.Now()
	for _, secret := range s.secrets {
		hash := sha256.Sum256([]byte(secret))
		cached := s.store.Remembered(new(credential.Buffer), &hash, s.set, now)
		fresh, err := s.store.Lookup(s.set, []byte(secret), hash, false, now)
		switch {
		case cached == nil && err == nil:
			s.store.Remember(fresh, now)
			s.see(fresh) // it caches the metadata
		case cached == nil:
		case err != nil:
			return n, fmt.Errorf("%+v is cached, but the look-up fails: %w", cached.Principal, err)
		default:
			if got, want := s.see(cached), s.see(fresh); !reflect.DeepEqual(got, want) || cached.ValidTo > fresh.ValidTo {
				return n, fmt.Errorf("cached until %d:\n%+v\nlooked up, until %d:\n%+v", cached.ValidTo, got, fresh.ValidTo, want)
			}
			n++
		}
	}
	return n, nil
}
