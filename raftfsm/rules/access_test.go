package rules_test

import (
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestSecureAccount(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Register("eve")
	f.Must(state.LinkIdentity{Identity: fsmtest.Identity("google", "1", "ada", f.Now), SessionID: "ses_ada", At: f.Now})
	f.Must(state.LinkIdentity{Identity: fsmtest.Identity("github", "1", "ada", f.Now), SessionID: "ses_ada", At: f.Now})
	f.Must(state.LinkIdentity{Identity: fsmtest.Identity("google", "2", "eve", f.Now), SessionID: "ses_eve", At: f.Now})
	create := func(id, org, user, maker string) {
		k := fsmtest.NewKey(id, org, f.Now, "*")
		k.CreatedBy = maker
		f.Must(state.CreateKey{Key: k, Actor: fsmtest.Owner(user)})
	}
	create("key_a", "org_ada", "ada", "usr_ada")
	create("key_b", "org_ada", "ada", "key_a")
	create("key_e", "org_eve", "eve", "usr_eve")
	create("key_x", "org_eve", "eve", "usr_ada") // when ada was an admin there
	secure := func(password *state.SetPassword, keys ...string) state.SecureAccount {
		c := state.SecureAccount{UserID: "usr_ada", Password: password, Keys: keys, Roles: []string{state.RoleOwner}, At: f.Now}
		for _, id := range keys {
			e := fsmtest.Event("end_"+id, "org_ada", "api_key.revoked", f.Now)
			e.SubjectID = id
			c.Audit = append(c.Audit, e)
		}
		return c
	}
	set := func(old string) *state.SetPassword {
		return &state.SetPassword{UserID: "usr_ada", OldHash: old, NewHash: "new", At: f.Now}
	}
	alone := secure(nil)
	alone.Unlink = true
	f.Refused(state.CodeInvalid, alone)
	foreign := secure(set("hash of ada"))
	foreign.Password.UserID = "usr_eve"
	f.Refused(state.CodeInvalid, foreign)
	nobody := secure(nil, "key_a")
	nobody.Roles = nil
	f.Refused(state.CodeInvalid, nobody)
	stale := secure(set("another"), "key_a")
	stale.Unlink = true
	f.Refused(state.CodeConflict, stale)
	if got := f.Identities("ada"); len(got) != 2 {
		t.Errorf("a refused command left %v", got)
	}

	all := secure(set("hash of ada"), "key_a", "key_b", "key_e", "key_x", "key_none")
	all.Unlink = true
	f.Raises(true, func() {
		if result := f.Must(all); result.Count != 4 {
			t.Errorf("took %d things away, want 2 identities and 2 keys", result.Count)
		}
	})
	if u := fsmtest.Get[*state.User](t)(f.View.User("usr_ada")); u.PasswordHash != "new" {
		t.Errorf("user: %+v", u)
	}
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_ada")); s.EndedAt == 0 {
		t.Error("the session lives on")
	}
	if got := f.Identities("ada"); len(got) != 0 {
		t.Errorf("identities: %v", got)
	}
	if got := f.Identities("eve"); len(got) != 1 {
		t.Errorf("another user's identities: %v", got)
	}
	for id, dead := range map[string]bool{"key_a": true, "key_b": true, "key_e": false, "key_x": false} {
		if k := fsmtest.Get[*state.APIKey](t)(f.View.Key(id)); (k.RevokedAt != 0) != dead {
			t.Errorf("%s: revoked %v, want %v", id, k.RevokedAt != 0, dead)
		}
	}
	if events, _ := f.Audit(state.AuditFilter{Event: "api_key.revoked"}, "", 10); len(events) != 2 {
		t.Errorf("%d events, want those of the keys that went", len(events))
	}
	// An operator may end what the user made anywhere, and nothing else.
	operator := state.SecureAccount{UserID: "usr_ada", Operator: true, Keys: []string{"key_e", "key_x"}, At: f.Now}
	if result := f.Must(operator); result.Count != 1 {
		t.Errorf("an operator revoked %d keys", result.Count)
	}
	if k := fsmtest.Get[*state.APIKey](t)(f.View.Key("key_e")); k.RevokedAt != 0 {
		t.Error("another user's key is revoked")
	}
}
