package membership

import (
	"testing"

	"sluice/raftfsm/state"
)

func TestNarrows(t *testing.T) {
	t.Parallel()
	for _, cmd := range []state.Command{
		state.SetKeyLimit{}, state.RevokeKeyAlone{}, state.SecureAccount{}, state.UnlinkIdentity{}, state.EndExchanged{},
		state.RegisterIdentity{TakeEmailFrom: "usr_1"},
	} {
		if !Narrows(cmd, state.Result{Count: 1}) || Narrows(cmd, state.Result{Refused: state.CodeNotFound}) {
			t.Errorf("%T must narrow unless it is refused", cmd)
		}
	}
	for _, cmd := range []state.Command{state.EndExchanged{}, state.RegisterIdentity{}, state.CreateKey{}} {
		if Narrows(cmd, state.Result{}) {
			t.Errorf("%T narrows although it ended nothing", cmd)
		}
	}
}
