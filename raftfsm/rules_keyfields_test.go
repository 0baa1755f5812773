package raftfsm_test

import (
	"testing"

	"sluice/raftfsm/state"
)

// The rules check a key's bounds again, because the proposer may have been behind.
func TestKeyFields_RulesAndSnapshot(t *testing.T) {
	t.Parallel()
	f := fresh(t)
	f.register("ada")
	f.must(state.RaiseLevel{Level: 4})
	f.key("key_a", "ada", "*")
	f.key("key_b", "ada", "*")
	metadata := state.NewMetadata(map[string]string{"plan": "pro"})
	for _, change := range []state.UpdateKey{{Owner: new("cus_0")}, {Owner: new("cus_1")}, {Metadata: &metadata}, {Networks: new(state.Networks("10.0.0.0/8"))}} {
		change.KeyID, change.Actor = "key_a", owner("ada")
		f.raises(true, func() { f.must(change) })
		f.raises(false, func() { f.must(change) })
	}
	a := keyActor("key_a")
	f.refused(state.CodeForbidden, state.CreateKey{Key: newKey("key_c", "org_ada", f.now, "*"), Actor: a})
	f.refused(state.CodeForbidden, state.UpdateKey{KeyID: "key_a", Actor: a, Networks: new(state.Networks)})
	f.refused(state.CodeForbidden, state.UpdateKey{KeyID: "key_b", Actor: a, Name: new("n")})
	f.refused(state.CodeForbidden, state.RotateKey{KeyID: "key_b", Actor: a, OldHash: hash("secret key_b"), NewHash: hash("new")})
	f.refused(state.CodeForbidden, state.RevokeKey{KeyID: "key_b", Actor: a, At: f.now})
	f.refused(state.CodeInvalid, state.UpdateKey{KeyID: "key_a", Actor: owner("ada"), Owner: new("a\x00")})
	f.must(state.UpdateKey{KeyID: "key_b", Actor: owner("ada"), Enabled: new(false)})
	f.refused(state.CodeForbidden, state.UpdateKey{KeyID: "key_b", Actor: keyActor("key_b"), Enabled: new(true)})

	g := fresh(t)
	if err := g.fsm.Restore(reader(takeSnapshot(t, f.fsm))); err != nil {
		t.Fatal(err)
	}
	of := func(owner string) []state.APIKey {
		return get[[]state.APIKey](t)(g.view.KeysOfOwner("org_ada", owner, "", 9))
	}
	if keys := of("cus_1"); len(keys) != 1 || keys[0].Metadata != metadata || keys[0].Networks != "10.0.0.0/8" || of("cus_0") != nil {
		t.Errorf("after a snapshot: %+v, and of the previous owner %+v", keys, of("cus_0"))
	}
	if g.auth("key_a").Key.Metadata != "" {
		t.Error("authentication reads the metadata")
	}
}

// Entries from before level 5 must replay as they were applied.
func TestKeyFields_TestKeyChangesOnlyTestKeys(t *testing.T) {
	t.Parallel()
	for level, want := range map[uint64]string{4: "", 5: state.CodeForbidden} {
		f := fresh(t)
		f.register("ada")
		f.must(state.RaiseLevel{Level: level})
		in := func(environment, id string) state.APIKey {
			key := newKey(id, "org_ada", f.now, "*")
			key.Environment = environment
			return key
		}
		f.must(state.CreateKey{Key: in("live", "key_live"), Actor: owner("ada")})
		f.must(state.CreateKey{Key: in("test", "key_test"), Actor: owner("ada")})
		test := keyActor("key_test")
		f.must(state.CreateKey{Key: in("test", "key_child"), Actor: test})
		for _, cmd := range []state.Command{
			state.CreateKey{Key: in("live", "key_new"), Actor: test},
			state.UpdateKey{KeyID: "key_live", Actor: test, Name: new("n")},
			state.RotateKey{KeyID: "key_live", Actor: test, OldHash: hash("secret key_live"), NewHash: hash("new")},
			state.RevokeKey{KeyID: "key_live", Actor: test, At: f.now},
		} {
			if want == "" {
				f.must(cmd)
			} else {
				f.refused(want, cmd)
			}
		}
	}
}
