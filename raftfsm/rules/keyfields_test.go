package rules_test

import (
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// The rules check a key's bounds again, because the proposer may have been behind.
func TestKeyFields_RulesAndSnapshot(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Must(state.RaiseLevel{Level: 4})
	f.CreateKey("key_a", "ada", "*")
	f.CreateKey("key_b", "ada", "*")
	metadata := state.NewMetadata(map[string]string{"plan": "pro"})
	for _, change := range []state.UpdateKey{{Owner: new("cus_0")}, {Owner: new("cus_1")}, {Metadata: &metadata}, {Networks: new(state.Networks("10.0.0.0/8"))}} {
		change.KeyID, change.Actor = "key_a", fsmtest.Owner("ada")
		f.Raises(true, func() { f.Must(change) })
		f.Raises(false, func() { f.Must(change) })
	}
	a := fsmtest.KeyActor("key_a")
	f.Refused(state.CodeForbidden, state.CreateKey{Key: fsmtest.NewKey("key_c", "org_ada", f.Now, "*"), Actor: a})
	f.Refused(state.CodeForbidden, state.UpdateKey{KeyID: "key_a", Actor: a, Networks: new(state.Networks)})
	f.Refused(state.CodeForbidden, state.UpdateKey{KeyID: "key_b", Actor: a, Name: new("n")})
	f.Refused(state.CodeForbidden, state.RotateKey{KeyID: "key_b", Actor: a, OldHash: fsmtest.Hash("secret key_b"), NewHash: fsmtest.Hash("new")})
	f.Refused(state.CodeForbidden, state.RevokeKey{KeyID: "key_b", Actor: a, At: f.Now})
	f.Refused(state.CodeInvalid, state.UpdateKey{KeyID: "key_a", Actor: fsmtest.Owner("ada"), Owner: new("a\x00")})
	f.Must(state.UpdateKey{KeyID: "key_b", Actor: fsmtest.Owner("ada"), Enabled: new(false)})
	f.Refused(state.CodeForbidden, state.UpdateKey{KeyID: "key_b", Actor: fsmtest.KeyActor("key_b"), Enabled: new(true)})

	g := fsmtest.Fresh(t)
	if err := g.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, f.FSM))); err != nil {
		t.Fatal(err)
	}
	of := func(owner string) []state.APIKey {
		return fsmtest.Get[[]state.APIKey](t)(g.View.KeysOfOwner("org_ada", owner, "", 9))
	}
	if keys := of("cus_1"); len(keys) != 1 || keys[0].Metadata != metadata || keys[0].Networks != "10.0.0.0/8" || of("cus_0") != nil {
		t.Errorf("after a snapshot: %+v, and of the previous owner %+v", keys, of("cus_0"))
	}
	if keyAuth(g, "key_a").Key.Metadata != "" {
		t.Error("authentication reads the metadata")
	}
}

// Entries from before level 5 must replay as they were applied.
func TestKeyFields_TestKeyChangesOnlyTestKeys(t *testing.T) {
	t.Parallel()
	for level, want := range map[uint64]string{4: "", 5: state.CodeForbidden} {
		f := fsmtest.Fresh(t)
		f.Register("ada")
		f.Must(state.RaiseLevel{Level: level})
		in := func(environment, id string) state.APIKey {
			key := fsmtest.NewKey(id, "org_ada", f.Now, "*")
			key.Environment = environment
			return key
		}
		f.Must(state.CreateKey{Key: in("live", "key_live"), Actor: fsmtest.Owner("ada")})
		f.Must(state.CreateKey{Key: in("test", "key_test"), Actor: fsmtest.Owner("ada")})
		test := fsmtest.KeyActor("key_test")
		f.Must(state.CreateKey{Key: in("test", "key_child"), Actor: test})
		for _, cmd := range []state.Command{
			state.CreateKey{Key: in("live", "key_new"), Actor: test},
			state.UpdateKey{KeyID: "key_live", Actor: test, Name: new("n")},
			state.RotateKey{KeyID: "key_live", Actor: test, OldHash: fsmtest.Hash("secret key_live"), NewHash: fsmtest.Hash("new")},
			state.RevokeKey{KeyID: "key_live", Actor: test, At: f.Now},
		} {
			if want == "" {
				f.Must(cmd)
			} else {
				f.Refused(want, cmd)
			}
		}
	}
}
