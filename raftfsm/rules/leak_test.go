package rules_test

import (
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestDisableKey(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.CreateKey("older", "ada", state.ScopeRotateSelf)
	f.Must(state.RaiseLevel{Level: 5})
	f.CreateKey("newer", "ada", state.ScopeRotateSelf)
	key := func(id string) *state.APIKey { return fsmtest.Get[*state.APIKey](t)(f.View.Key(id)) }
	rotate := func(id string) (report state.DisableLeakedKey) {
		old := key(id).Hash
		f.Must(state.RotateKey{KeyID: id, Actor: fsmtest.Owner("ada"), OldHash: old, NewHash: fsmtest.Hash("+" + string(old))})
		return state.DisableLeakedKey{Hash: old}
	}
	f.Refused(state.CodeNotFound, rotate("older")) // its scope is only a name
	first, second := rotate("newer"), rotate("newer")
	if err := f.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, f.FSM))); err != nil {
		t.Fatal(err)
	}
	f.Must(state.UpdateKey{KeyID: "newer", Actor: state.Actor{Operator: true}, Enabled: new(false)})
	f.Must(first)
	if by := key("newer").DisabledBy; by != state.ByOperator {
		t.Errorf("a report has replaced an operator's decision by %q", by)
	}
	rotate("newer")
	f.Refused(state.CodeNotFound, second)
}

func TestRecipients_GoWithTheOrganization(t *testing.T) {
	f := newTenants(t, state.Level7)
	f.Must(f.key("org_a", "", fsmtest.Owner("a")))
	f.Must(f.key("org_2", "", fsmtest.Owner("a")))
	wantAfterPruning := func(want int) {
		t.Helper()
		f.Must(state.PruneEnded{})
		if got := fsmtest.Get[[]string](t)(f.View.SecretsShownIn("usr_a")); len(got) != want {
			t.Errorf("secrets were shown in %v, want %d organizations", got, want)
		}
	}
	wantAfterPruning(1)
	f.Must(state.DeleteOrg{OrganizationID: "org_2", Actor: fsmtest.Owner("a")})
	wantAfterPruning(0)
}
