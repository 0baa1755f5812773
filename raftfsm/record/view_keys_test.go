package record_test

import (
	"fmt"
	"slices"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestKeys_Views(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Register("bob")
	f.CreateKey("key_b", "bob", "*")
	for i := range 7 {
		f.CreateKey(fmt.Sprint("key_", i), "ada", "events:*")
	}
	f.Must(state.RevokeKey{KeyID: "key_3", Actor: fsmtest.Owner("ada"), At: f.Now})
	var got []string
	for after := ""; ; {
		page := fsmtest.Get[[]state.APIKey](t)(f.View.Keys("org_ada", after, 2))
		for _, key := range page {
			got = append(got, key.ID)
		}
		if len(page) < 2 {
			break
		}
		after = page[1].ID
	}
	if want := []string{"key_0", "key_1", "key_2", "key_4", "key_5", "key_6"}; !slices.Equal(got, want) {
		t.Errorf("listed %v, want %v", got, want)
	}
	if keys := fsmtest.Get[[]state.APIKey](t)(f.View.Keys("org_ada", "", 0)); keys != nil {
		t.Errorf("limit 0: %+v", keys)
	}
	if key := fsmtest.Get[*state.APIKey](t)(f.View.KeyByHash(fsmtest.Hash32("nothing"))); key != nil {
		t.Errorf("unknown hash: %+v", key)
	}
}
