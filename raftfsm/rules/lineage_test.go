package rules_test

import (
	"slices"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// makeKey makes a key by another one, which it goes back to.
func makeKey(f *fsmtest.Fixture, id, by, name string, scopes ...string) {
	f.T.Helper()
	key := fsmtest.NewKey(id, "org_"+name, f.Now, scopes...)
	key.CreatedBy = by
	f.Must(state.CreateKey{Key: key, Actor: fsmtest.KeyActor(by)})
}

// keyAuth is what a key may do, read and remembered alike.
func keyAuth(f *fsmtest.Fixture, id string) *state.KeyAuth {
	f.T.Helper()
	auth := fsmtest.Get[*state.KeyAuth](f.T)(f.View.KeyAuth(fsmtest.Hash32("secret " + id)))
	again := fsmtest.Get[*state.KeyAuth](f.T)(f.View.KeyAuth(fsmtest.Hash32("secret " + id)))
	byID := fsmtest.Get[*state.APIKey](f.T)(f.View.Key(id))
	if !slices.Equal(auth.Key.Scopes, again.Key.Scopes) || !slices.Equal(auth.Key.Scopes, byID.Scopes) || auth.Key.RevokedAt != byID.RevokedAt || auth.Key.ExpiresAt != byID.ExpiresAt {
		f.T.Errorf("%s: %+v, then %+v, by id %+v", id, auth.Key, again.Key, byID)
	}
	return auth
}

// What a key made ends with it, however it is revoked, and not if it is revoked alone.
func TestRevokeKey_EndsWhatItMade(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.CreateKey("key_old", "ada", "*")
	makeKey(f, "key_old_child", "key_old", "ada", "*")
	f.Must(state.RevokeKey{KeyID: "key_old", Actor: fsmtest.Owner("ada"), At: f.Now})
	for _, id := range []string{"key_a", "key_b", "key_c"} {
		f.CreateKey(id, "ada", "*")
		makeKey(f, id+"_child", id, "ada", "*")
		makeKey(f, id+"_grandchild", id+"_child", "ada", "events:read", "api-keys:manage")
	}
	f.Must(state.RaiseLevel{Level: 3})
	if keyAuth(f, "key_old_child").Key.RevokedAt != 0 {
		t.Error("an entry of before level 3 ended more than it did")
	}
	f.Refused(state.CodeForbidden, state.RevokeKeyAlone{KeyID: "key_a", Actor: fsmtest.KeyActor("key_a"), At: f.Now})
	f.Refused(state.CodeForbidden, state.RevokeKeyAlone{KeyID: "key_a", Actor: fsmtest.Owner("nobody"), At: f.Now})
	f.Raises(true, func() { f.Must(state.RevokeKey{KeyID: "key_a", Actor: fsmtest.Owner("ada"), At: f.Now}) })
	f.Raises(true, func() { f.Must(state.RevokeKeyBySecret{Hash: fsmtest.Hash("secret key_b"), At: f.Now}) })
	f.Raises(true, func() { f.Must(state.RevokeKeyAlone{KeyID: "key_c", Actor: fsmtest.Owner("ada"), At: f.Now}) })
	for id, ended := range map[string]bool{
		"key_a": true, "key_a_child": true, "key_a_grandchild": true, "key_b": true, "key_b_child": true, "key_b_grandchild": true,
		"key_c": true, "key_c_child": false, "key_c_grandchild": false,
	} {
		if got := keyAuth(f, id).Key.RevokedAt != 0; got != ended {
			t.Errorf("%s has ended: %v, want %v", id, got, ended)
		}
	}
	// What has ended changes nothing, and is not brought back.
	name := "x"
	f.Refused(state.CodeForbidden, state.UpdateKey{KeyID: "key_c_child", Actor: fsmtest.KeyActor("key_a_child"), Name: &name})
	f.Refused(state.CodeNotFound, state.UpdateKey{KeyID: "key_a_child", Actor: fsmtest.Owner("ada"), Name: &name})
	f.Refused(state.CodeNotFound, state.RotateKey{KeyID: "key_a_child", Actor: fsmtest.Owner("ada"), OldHash: fsmtest.Hash("secret key_a_child"), NewHash: fsmtest.Hash("new"), At: f.Now})
	// A key further up still ends what a key that was revoked alone has left.
	f.CreateKey("key_top", "ada", "*")
	makeKey(f, "key_middle", "key_top", "ada", "*")
	makeKey(f, "key_low", "key_middle", "ada", "*")
	f.Must(state.RevokeKeyAlone{KeyID: "key_middle", Actor: fsmtest.Owner("ada"), At: f.Now})
	if keyAuth(f, "key_low").Key.RevokedAt != 0 {
		t.Error("revoked alone, and yet the key that it made has ended")
	}
	f.Must(state.RevokeKey{KeyID: "key_top", Actor: fsmtest.Owner("ada"), At: f.Now})
	if keyAuth(f, "key_low").Key.RevokedAt == 0 {
		t.Error("the key at the beginning was revoked, and the last one lives")
	}
}

// What a key loses, the keys that it made lose too, unless a user gave it to them.
func TestUpdateKey_HoldsForWhatItMade(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Must(state.RaiseLevel{Level: 3})
	f.CreateKey("key_top", "ada", "*")
	makeKey(f, "key_child", "key_top", "ada", "*")
	makeKey(f, "key_low", "key_child", "ada", "events:read", "triggers:*", "api-keys:manage")
	want := func(what, id string, expires int64, scopes ...string) {
		t.Helper()
		if k := keyAuth(f, id).Key; !slices.Equal(k.Scopes, scopes) || k.ExpiresAt != expires {
			t.Errorf("%s: %s has %q until %d, want %q until %d", what, id, k.Scopes, k.ExpiresAt, scopes, expires)
		}
	}
	update := func(id string, expires *int64, scopes ...string) {
		t.Helper()
		c := state.UpdateKey{KeyID: id, Actor: fsmtest.Owner("ada"), ExpiresAt: expires}
		if scopes != nil {
			c.Scopes = &scopes
		}
		f.Must(c)
	}
	want("at first", "key_child", 0, "*")
	update("key_top", nil, "api-keys:manage", "triggers:read")
	want("after a scope was lost", "key_child", 0, "api-keys:manage", "triggers:read")
	want("after a scope was lost", "key_low", 0, "triggers:read", "api-keys:manage")
	wide := []string{"events:read"}
	f.Refused(state.CodeForbidden, state.UpdateKey{KeyID: "key_low", Actor: fsmtest.KeyActor("key_child"), Scopes: &wide})
	update("key_low", nil, "events:read", "triggers:read")
	want("after a user gave it a scope", "key_low", 0, "events:read", "triggers:read")
	update("key_top", nil, "api-keys:manage")
	want("after another scope was lost", "key_low", 0, "events:read")
	update("key_top", nil, "*")
	want("after it came back", "key_low", 0, "events:read", "triggers:read")

	soon, later, never := f.Now+1000, f.Now+5000, int64(0)
	update("key_top", &later)
	want("with an end", "key_low", later, "events:read", "triggers:read")
	update("key_low", &never)
	want("after a user let it outlive that", "key_low", 0, "events:read", "triggers:read")
	update("key_top", &soon)
	want("with an earlier end", "key_low", soon, "events:read", "triggers:read")
	update("key_top", &never)
	want("without an end", "key_low", 0, "events:read", "triggers:read")
	want("without an end", "key_child", 0, "*")
}

// An organization's keys have a bound. Keys that end make room, those that ended with the key that made them too.
func TestCreateKey_HasABoundFromLevel3On(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Must(state.RaiseLevel{Level: 3})
	// As if all others had been made.
	f.Must(state.CreateOrg{Organization: state.Organization{ID: "org_many", Name: "many", CreatedAt: f.Now, Keys: 1_000_000 - 5}, OwnerID: "usr_ada"})
	create := func(id, by string) string {
		key := fsmtest.NewKey(id, "org_many", f.Now, "*")
		key.CreatedBy = by
		actor := fsmtest.Owner("ada")
		if by != "usr_ada" {
			actor = fsmtest.KeyActor(by)
		}
		return f.Do(state.CreateKey{Key: key, Actor: actor}).Refused
	}
	want := func(what string, keys int64) {
		t.Helper()
		if org := fsmtest.Get[*state.Organization](t)(f.View.Organization("org_many")); org.Keys != 1_000_000-5+keys {
			t.Errorf("%s: %d keys, want %d", what, org.Keys-(1_000_000-5), keys)
		}
	}
	for _, k := range [][2]string{{"key_1", "usr_ada"}, {"key_2", "key_1"}, {"key_3", "key_2"}, {"key_4", "key_2"}, {"key_5", "usr_ada"}} {
		if code := create(k[0], k[1]); code != "" {
			t.Fatalf("%s: %s", k[0], code)
		}
	}
	if code := create("key_6", "usr_ada"); code != state.CodeKeyLimit {
		t.Errorf("one more than there can be: %q", code)
	}
	f.Must(state.RevokeKeyAlone{KeyID: "key_2", Actor: fsmtest.Owner("ada"), At: f.Now})
	want("after one was revoked alone", 4)
	f.Must(state.RevokeKey{KeyID: "key_4", Actor: fsmtest.Owner("ada"), At: f.Now})
	want("after one that made none", 3)
	f.Must(state.RevokeKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), At: f.Now})
	want("after the first with what goes back to it", 1)
	f.Must(state.RevokeKey{KeyID: "key_3", Actor: fsmtest.Owner("ada"), At: f.Now})
	want("after one that had ended", 1)
	if code := create("key_6", "usr_ada"); code != "" {
		t.Errorf("with room again: %q", code)
	}
}
