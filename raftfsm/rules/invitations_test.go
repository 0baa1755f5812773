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
