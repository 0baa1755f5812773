package rules_test

import (
	"fmt"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// addB returns the command with which a makes b a member.
func addB(org, role string) state.AddMember {
	return state.AddMember{Membership: state.Membership{OrganizationID: org, UserID: "usr_b", Role: role}, Actor: fsmtest.Owner("a")}
}

// orgForB returns the command with which key_a creates an organization for b.
func orgForB(id string) state.CreateOrg {
	return state.CreateOrg{Organization: state.Organization{ID: id, Name: id, CreatedBy: "usr_b"}, OwnerID: "usr_b", Actor: new(fsmtest.KeyActor("key_a"))}
}

func (f *tenants) transferToB() {
	f.Must(addB("org_2", state.RoleViewer))
	f.Must(state.TransferOrg{OrganizationID: "org_2", ToUserID: "usr_b", Actor: fsmtest.Owner("a")})
}

func (f *tenants) rename(org, by string) {
	f.Must(state.UpdateOrg{OrganizationID: org, Name: new("x"), Actor: fsmtest.Owner(by)})
}

func (f *tenants) wantTenant(org, want string) {
	f.T.Helper()
	if got := fsmtest.Get[*state.Organization](f.T)(f.View.Organization(org)).Tenant(); got != want {
		f.T.Errorf("%s counts for %s, want %s", org, got, want)
	}
}

func TestTenant_AKeyPaysForTheOrganizationsThatItMakes(t *testing.T) {
	f := newTenants(t, state.Level6)
	f.CreateKey("key_a", "a", "*")
	f.Must(addB("org_a", state.RoleViewer))
	f.Must(orgForB("org_earlier"))
	f.Must(state.RaiseLevel{Level: state.Level7})
	f.wantTenant("org_earlier", "usr_b")
	for i := range 20 {
		c := orgForB(fmt.Sprint("org_large", i))
		c.Organization.Metadata = longMetadata
		f.Must(c)
	}
	f.wantRoom(30, "org_a", "", fsmtest.Owner("a"))
	f.Must(state.DeleteOrg{OrganizationID: "org_large0", Actor: fsmtest.Owner("b")})
	f.wantTenant("org_large0", "usr_a")
	f.rename("org_large1", "b")
	f.wantTenant("org_large1", "usr_b")
	f.wantRoom(49, "org_b", "", fsmtest.Owner("b"))
}

func TestTenant_MovesWithTheNewOwnersFirstChange(t *testing.T) {
	b := fsmtest.Owner("b")
	for _, change := range []state.Command{
		state.RemoveMember{OrganizationID: "org_2", UserID: "usr_a", Actor: b},
		state.RevokeKey{KeyID: "key_001", Actor: b},
		state.CreateKey{Key: fsmtest.NewKey("key_b", "org_2", 1), Actor: b},
	} {
		t.Run(fmt.Sprintf("%T", change), func(t *testing.T) {
			f := newTenants(t, state.Level7)
			for range 10 {
				f.Must(f.key("org_2", "", fsmtest.Owner("a")))
			}
			f.transferToB()
			f.rename("org_2", "a")
			f.wantRoom(40, "org_a", "", fsmtest.Owner("a"))
			f.Raises(true, func() { f.Must(change) })
			f.wantRoom(10, "org_a", "", fsmtest.Owner("a"))
			f.wantRoom(40, "org_2", "", b)
		})
	}
}

func TestTenant_Stays(t *testing.T) {
	for name, test := range map[string]struct {
		level   uint64
		prepare func(*tenants)
	}{
		"below level 7":      {state.Level6, (*tenants).transferToB},
		"for a second owner": {state.Level7, func(f *tenants) { f.Must(addB("org_2", state.RoleOwner)) }},
		"without room": {state.Level7, func(f *tenants) {
			f.wantRoom(50, "org_b", "", fsmtest.Owner("b"))
			f.transferToB()
			f.wantRoom(0, "org_2", "", fsmtest.Owner("b"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTenants(t, test.level)
			f.Must(f.key("org_2", "", fsmtest.Owner("a")))
			test.prepare(f)
			f.Must(state.RevokeKey{KeyID: "key_001", Actor: fsmtest.Owner("b")})
			f.wantTenant("org_2", "usr_a")
		})
	}
}

func TestTenant_CannotTakeAllMembershipsOfAUser(t *testing.T) {
	f := newTenants(t, state.Level7)
	f.CreateKey("key_a", "a", "*")
	f.Must(addB("org_a", state.RoleViewer))
	for i := range 499 {
		f.Must(orgForB(fmt.Sprint("org_unwanted", i)))
	}
	f.Refused(state.CodeMembershipLimit, orgForB("org_more"))
	add := addB("org_2", state.RoleViewer)
	f.Refused(state.CodeMembershipLimit, add)

	f.Must(state.Invite{Invitation: state.Invitation{OrganizationID: "org_2", UserID: "usr_b", Role: state.RoleViewer, ExpiresAt: f.Now + 60_000, By: add.Actor}})
	f.Must(state.AcceptInvitation{Membership: add.Membership})
	f.Register("c")
	add.Membership.OrganizationID, add.Actor = "org_c", fsmtest.Owner("c")
	f.Must(add)
}
