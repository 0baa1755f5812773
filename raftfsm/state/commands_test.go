package state_test

import (
	"slices"
	"testing"

	"sluice/raftfsm/state"
)

// What a released version knows never changes. Any other command has the newest level.
func TestLevelOf(t *testing.T) {
	t.Parallel()
	released := map[uint64][]uint16{
		1: {
			1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38,
			39, 40, 41, 44, 45, 46,
		},
		2:  {42, 47, 48, 49, 53},
		3:  {61, 62, 63, 64, 70, 71, 72, 80, 90},
		4:  {105, 125, 126},
		5:  {127, 140, 150, 151, 152, 160, 161, 165, 170, 171, 172, 173, 180, 185, 190, 191, 192, 193, 200, 201, 202, 210, 211, 212},
		6:  {166, 176, 194, 203, 230, 231, 280},
		7:  {310, 311},
		8:  {320, 321, 330, 331},
		9:  {322, 323},
		10: {334, 387, 390},
		15: {400, 401},
	}
	for _, number := range append(state.CommandTypes(), 65535) {
		want := state.Level
		for level, numbers := range released {
			if slices.Contains(numbers, number) {
				want = level
			}
		}
		if got := state.LevelOf(number); got != want {
			t.Errorf("command %d is of level %d, want %d", number, got, want)
		}
	}
}

func TestNarrows(t *testing.T) {
	t.Parallel()
	for _, cmd := range []state.Command{
		state.SetKeyLimit{}, state.RevokeKeyAlone{}, state.SecureAccount{}, state.UnlinkIdentity{}, state.EndExchanged{},
		state.RegisterIdentity{TakeEmailFrom: "usr_1"},
	} {
		if !state.Narrows(cmd, state.Result{Count: 1}) || state.Narrows(cmd, state.Result{Refused: state.CodeNotFound}) {
			t.Errorf("%T must narrow unless it is refused", cmd)
		}
	}
	for _, cmd := range []state.Command{state.EndExchanged{}, state.RegisterIdentity{}, state.RefreshSession{}, state.CreateKey{}} {
		if state.Narrows(cmd, state.Result{}) {
			t.Errorf("%T narrows although it ended nothing", cmd)
		}
	}
}

// A nearly full disk must not keep a credential alive. Signing in is the exception: it ends old sessions only to make room.
func TestEssential_IsWhateverEndsACredential(t *testing.T) {
	t.Parallel()
	ended := state.Result{Count: 1, Outcome: state.OutcomeReused}
	for _, cmd := range samples {
		switch cmd.CommandType() {
		case state.TypeStartSession, state.TypeCreateSession, state.TypeSignInByIdentity, state.TypeRegisterIdentity,
			state.TypeRegisterUser, state.TypeCreateKey, state.TypeImportAccounts, state.TypeAddUsage, state.TypeAddKeyUses, state.TypeUpdateOwner:
			if state.Essential(cmd) {
				t.Errorf("%T is essential, although it makes the state grow", cmd)
			}
		default:
			if state.Narrows(cmd, ended) && !state.Essential(cmd) {
				t.Errorf("%T can end or restrict a credential, and is not essential", cmd)
			}
		}
	}
}

func TestEssential_OnlyDisablesAnOwner(t *testing.T) {
	t.Parallel()
	on, off, name := true, false, "Acme"
	if !state.Essential(state.UpdateOwner{Enabled: &off}) {
		t.Error("disabling an owner is not essential")
	}
	for i, c := range []state.UpdateOwner{{}, {Enabled: &on}, {Name: &name}, {Enabled: &off, Name: &name}, {Enabled: &off, Metadata: new(state.Metadata)}} {
		if state.Essential(c) {
			t.Errorf("change %d is essential", i)
		}
	}
}
