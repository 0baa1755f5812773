package rules_test

import (
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestInvitations_SurviveSnapshotsAndExpire(t *testing.T) {
	t.Parallel()
	first := fsmtest.Fresh(t)
	first.Must(state.RaiseLevel{Level: 3})
	for _, name := range []string{"ada", "bob", "cyd"} {
		first.Register(name)
	}
	invite := func(user string, life int64) state.Invite {
		return state.Invite{Invitation: state.Invitation{OrganizationID: "org_ada", UserID: user, Role: state.RoleViewer, ExpiresAt: first.Now + life, By: fsmtest.Owner("ada")}}
	}
	first.Must(invite("usr_cyd", 60_000))
	first.Must(invite("usr_bob", 60_000))
	first.Must(invite("usr_bob", 600_000)) // the earlier expiry must not remove this one

	f := fsmtest.Fresh(t)
	if err := f.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, first.FSM))); err != nil {
		t.Fatal(err)
	}
	f.Index, f.Now, f.Seq = first.Index, first.Now+120_000, first.Seq
	accept := func(user, role string) state.AcceptInvitation {
		return state.AcceptInvitation{Membership: state.Membership{OrganizationID: "org_ada", UserID: user, Role: role}}
	}
	f.Refused(state.CodeNotFound, accept("usr_cyd", state.RoleViewer))
	if n := f.Must(state.Prune{}).Count; n != 1 {
		t.Errorf("pruned %d, want 1", n)
	}
	f.Refused(state.CodeForbidden, state.EndInvitation{OrganizationID: "org_ada", UserID: "usr_bob", Actor: fsmtest.Owner("cyd")})
	f.Refused(state.CodeConflict, accept("usr_bob", state.RoleAdmin))
	f.Raises(true, func() { f.Must(accept("usr_bob", state.RoleViewer)) })
	if left := fsmtest.Get[[]state.Invitation](t)(f.View.InvitationsTo("org_ada", "", 10)); len(left) > 0 {
		t.Errorf("left: %+v", left)
	}
}

func TestInvitations_EndWithTheSendersSecretFromLevel7(t *testing.T) {
	t.Parallel()
	for level, want := range map[uint64]string{state.Level6: "", state.Level7: state.CodeNotFound} {
		f := fsmtest.Fresh(t)
		f.Must(state.RaiseLevel{Level: state.Level6})
		f.Register("ada")
		f.CreateKey("key_1", "ada", "*")
		senders := map[string]state.Actor{"bob": fsmtest.Owner("ada"), "cyd": fsmtest.KeyActor("key_1")}
		for name, by := range senders {
			f.Register(name)
			f.Must(state.Invite{Invitation: state.Invitation{OrganizationID: "org_ada", UserID: "usr_" + name, Role: state.RoleViewer, ExpiresAt: f.Now + 600_000, By: by}})
		}
		f.Must(state.RaiseLevel{Level: level})
		user := fsmtest.Get[*state.User](t)(f.View.User("usr_ada"))
		f.Must(state.SetPassword{UserID: user.ID, OldHash: user.PasswordHash, NewHash: "new"})
		key := fsmtest.Get[*state.APIKey](t)(f.View.Key("key_1"))
		f.Must(state.RotateKey{KeyID: key.ID, OldHash: key.Hash, NewHash: fsmtest.Hash("new"), Actor: fsmtest.Owner("ada")})
		for name := range senders {
			accept := state.AcceptInvitation{Membership: state.Membership{OrganizationID: "org_ada", UserID: "usr_" + name, Role: state.RoleViewer}}
			if got := f.Do(accept).Refused; got != want {
				t.Errorf("at level %d, %s is refused with %q, want %q", level, name, got, want)
			}
		}
	}
}

func TestInvitations_LeaveTheirAddressAndReasonFromLevel11(t *testing.T) {
	t.Parallel()
	type kept struct {
		address string
		ended   bool
	}
	for level, want := range map[uint64]kept{state.Level10: {}, state.Level11: {"jo@example.com", true}} {
		f := fsmtest.Fresh(t)
		f.Must(state.RaiseLevel{Level: level})
		f.Register("ada")
		f.Register("bob")
		f.CreateKey("key_1", "ada", "*")
		for _, address := range []string{"jo@example.com", "late@example.com"} {
			f.Must(state.Invite{Invitation: state.Invitation{
				OrganizationID: "org_ada", Email: address, Role: state.RoleViewer, ExpiresAt: f.Now + 600_000, By: fsmtest.KeyActor("key_1"),
			}})
		}
		bob := fsmtest.Get[*state.User](t)(f.View.User("usr_bob"))
		f.Must(state.VerifyEmail{UserID: bob.ID, OldEmail: bob.Email, NewEmail: "jo@example.com"})
		f.Must(state.AcceptInvitation{Membership: state.Membership{OrganizationID: "org_ada", UserID: bob.ID, Role: state.RoleViewer}, ByAddress: true})
		key := fsmtest.Get[*state.APIKey](t)(f.View.Key("key_1"))
		f.Must(state.RotateKey{KeyID: key.ID, OldHash: key.Hash, NewHash: fsmtest.Hash("new"), Actor: fsmtest.Owner("ada")})

		restored := fsmtest.Fresh(t)
		if err := restored.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, f.FSM))); err != nil {
			t.Fatal(err)
		}
		member := fsmtest.Get[*state.Membership](t)(restored.View.Membership("org_ada", bob.ID))
		late := fsmtest.Get[*state.Invitation](t)(restored.View.Invitation("org_ada", state.AddressID("late@example.com")))
		got := kept{member.InvitedEmail, late != nil}
		if got != want {
			t.Errorf("level %d keeps %+v, want %+v", level, got, want)
		}
		if late != nil && late.Open(nil, f.Now) {
			t.Errorf("at level %d, the rotated key's invitation is open, want it ended", level)
		}
	}
}
