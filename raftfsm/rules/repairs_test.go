package rules_test

import (
	"fmt"
	"strings"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

var repairer = state.Actor{Operator: true}

func addedByOperator(org, name, role string) state.AddMember {
	return state.AddMember{Membership: state.Membership{OrganizationID: org, UserID: "usr_" + name, Role: role}, Actor: repairer}
}

func (f *tenants) wantMembers(org, want string) {
	f.T.Helper()
	var got []string
	for _, m := range fsmtest.Get[[]state.Membership](f.T)(f.View.MembersOf(org, "", 10)) {
		got = append(got, m.UserID+"="+m.Role)
	}
	if strings.Join(got, " ") != want {
		f.T.Errorf("%s has the members %q, want %q", org, got, want)
	}
}

func TestOperator_HasAnOwnersRightsFromLevel7(t *testing.T) {
	f := newTenants(t, state.Level6)
	transfer := state.TransferOrg{OrganizationID: "org_2", ToUserID: "usr_b", Actor: repairer}
	create := state.CreateOrg{Organization: state.Organization{ID: "org_3", Name: "three"}, Actor: &repairer}
	remove := state.DeleteOrg{OrganizationID: "org_2", Actor: repairer}
	for _, c := range []state.Command{transfer, create, remove, addedByOperator("org_2", "b", state.RoleOwner)} {
		f.Refused(state.CodeForbidden, c)
	}

	f.Must(state.RaiseLevel{Level: state.Level7})
	f.Raises(true, func() { f.Must(transfer) })
	f.wantMembers("org_2", "usr_a=admin usr_b=owner")
	transfer.ToUserID = "usr_a"
	f.Raises(true, func() { f.Must(transfer) })
	f.wantMembers("org_2", "usr_a=owner usr_b=admin")
	f.Must(create)
	f.wantMembers("org_3", "")
	f.Must(remove)
	f.wantMembers("org_2", "")
}

func TestOperator_DeletesNoSeller(t *testing.T) {
	f := newTenants(t, state.Level7)
	for _, org := range []string{"org_a", "org_2"} {
		f.Must(state.SetOrgTerms{OrganizationID: org, Seller: new(true)})
		f.Refused(state.CodeConflict, state.DeleteUser{UserID: "usr_a", Operator: true})
		if org == "org_2" {
			f.Refused(state.CodeConflict, state.DeleteOrg{OrganizationID: org, Actor: repairer})
		}
		f.Must(state.SetOrgTerms{OrganizationID: org, Seller: new(false)})
	}
	f.Must(state.DeleteUser{UserID: "usr_a", Operator: true})
}

func TestOwner_DeletesNoSellerFromLevel8(t *testing.T) {
	t.Parallel()
	account := state.DeleteUser{UserID: "usr_a", PasswordHash: "hash of a", At: 1}
	for _, test := range []struct {
		seller  string
		command state.Command
	}{{"org_a", account}, {"org_2", account}, {"org_2", state.DeleteOrg{OrganizationID: "org_2", Actor: fsmtest.Owner("a"), At: 1}}} {
		for _, level := range []uint64{state.Level7, state.Level8} {
			t.Run(fmt.Sprintf("%T with the seller %s at level %d", test.command, test.seller, level), func(t *testing.T) {
				f := newTenants(t, level)
				f.Must(state.SetOrgTerms{OrganizationID: test.seller, Seller: new(true)})
				if level == state.Level8 {
					f.Refused(state.CodeConflict, test.command)
					f.Must(state.SetOrgTerms{OrganizationID: test.seller, Seller: new(false)})
				}
				f.Must(test.command)
			})
		}
	}
}

func TestDefaultOrg_CannotEnd(t *testing.T) {
	f := newTenants(t, state.Level7)
	const id = state.DefaultOrgID
	f.Must(state.CreateDefaultOrg{At: f.Now})
	f.Must(state.SetOrgTerms{OrganizationID: id, Seller: new(false)})
	f.Refused(state.CodeForbidden, state.DeleteOrg{OrganizationID: id, Actor: repairer})
	f.Refused(state.CodeForbidden, state.TransferOrg{OrganizationID: id, ToUserID: "usr_b", Actor: repairer})
	f.Refused(state.CodeForbidden, addedByOperator(id, "b", state.RoleOwner))
	f.Must(addedByOperator(id, "b", state.RoleAdmin))
	f.Must(state.DeleteUser{UserID: "usr_b", PasswordHash: "hash of b", At: f.Now})
	if at := fsmtest.Get[*state.Organization](t)(f.View.Organization(id)).DeletedAt; at != 0 {
		t.Errorf("the default organization was deleted at %d, want it to outlive its only member", at)
	}
}

func TestTenant_EnablingAndRotatingUseTheReserveFromLevel7(t *testing.T) {
	f := newTenants(t, state.Level6)
	f.CreateKey("key_backend", "a", "*")
	f.wantRoom(50, "org_a", "", fsmtest.Owner("a"))
	backend := fsmtest.KeyActor("key_backend")
	event := func(n int) []state.AuditEvent {
		return []state.AuditEvent{fsmtest.Event(fmt.Sprint(n), "org_a", "changed", f.Now)}
	}
	f.Must(state.UpdateKey{KeyID: "key_001", Actor: backend, Enabled: new(false)})
	f.Must(state.UpdateOwner{OrganizationID: "org_a", Owner: "acme", Actor: backend, Enabled: new(false)})
	commands := []state.Command{
		state.UpdateKey{KeyID: "key_001", Actor: backend, Enabled: new(true), Audit: event(1)},
		state.UpdateOwner{OrganizationID: "org_a", Owner: "acme", Actor: backend, Enabled: new(true), Audit: event(2)},
		state.RotateKey{KeyID: "key_001", Actor: backend, OldHash: fsmtest.Hash("secret key_001"), NewHash: fsmtest.Hash("new"), Audit: event(3)},
	}
	for _, c := range commands {
		f.Refused(state.CodeStorageLimit, c)
	}
	f.Must(state.RaiseLevel{Level: state.Level7})
	for _, c := range commands {
		f.Must(c)
	}
	f.Refused(state.CodeStorageLimit, state.UpdateKey{KeyID: "key_backend", Actor: backend, Enabled: new(true), Metadata: &longMetadata})
}

func TestOperator_CreatesAKeyAboveItsPlanFromLevel8(t *testing.T) {
	f := newTenants(t, state.Level7)
	wantCapped := func(id string, by state.Actor, want bool) {
		t.Helper()
		key := fsmtest.NewKey(id, "org_a", f.Now)
		key.RateLimit, key.RateWindow = 1000, 60
		f.Must(state.CreateKey{Key: key, Actor: by})
		if got := fsmtest.Get[*state.APIKey](t)(f.View.Key(id)).RateCapped; got != want {
			t.Errorf("%s: RateCapped is %t, want %t", id, got, want)
		}
	}
	wantCapped("key_level7", repairer, true)
	f.Must(state.RaiseLevel{Level: state.Level8})
	wantCapped("key_operator", repairer, false)
	wantCapped("key_owner", fsmtest.Owner("a"), true)
}
