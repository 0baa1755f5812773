package raftfsm_test

import (
	"testing"

	"sluice/raftfsm/state"
)

func TestInvitations_SurviveSnapshotsAndExpire(t *testing.T) {
	t.Parallel()
	first := fresh(t)
	first.must(state.RaiseLevel{Level: 3})
	for _, name := range []string{"ada", "bob", "cyd"} {
		first.register(name)
	}
	invite := func(user string, life int64) state.Invite {
		return state.Invite{Invitation: state.Invitation{OrganizationID: "org_ada", UserID: user, Role: state.RoleViewer, ExpiresAt: first.now + life, By: owner("ada")}}
	}
	first.must(invite("usr_cyd", 60_000))
	first.must(invite("usr_bob", 60_000))
	first.must(invite("usr_bob", 600_000)) // the earlier expiry must not remove this one

	f := fresh(t)
	if err := f.fsm.Restore(reader(takeSnapshot(t, first.fsm))); err != nil {
		t.Fatal(err)
	}
	f.index, f.now, f.seq = first.index, first.now+120_000, first.seq
	accept := func(user, role string) state.AcceptInvitation {
		return state.AcceptInvitation{Membership: state.Membership{OrganizationID: "org_ada", UserID: user, Role: role}}
	}
	f.refused(state.CodeNotFound, accept("usr_cyd", state.RoleViewer))
	if n := f.must(state.Prune{}).Count; n != 1 {
		t.Errorf("pruned %d, want 1", n)
	}
	f.refused(state.CodeForbidden, state.EndInvitation{OrganizationID: "org_ada", UserID: "usr_bob", Actor: owner("cyd")})
	f.refused(state.CodeConflict, accept("usr_bob", state.RoleAdmin))
	f.raises(true, func() { f.must(accept("usr_bob", state.RoleViewer)) })
	if left := get[[]state.Invitation](t)(f.view.InvitationsTo("org_ada", "", 10)); len(left) > 0 {
		t.Errorf("left: %+v", left)
	}
}
