package rules_test

import (
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// A node that lags behind may propose a member's command after the suspension.
func TestDisabledOrganization_OnlyOperatorsChangeIt(t *testing.T) {
	t.Parallel()
	const org = "org_team"
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: state.Level})
	for _, name := range []string{"ada", "bob", "cy"} {
		f.Register(name)
	}
	f.CreateOrg(org, "ada")
	ada, operator := fsmtest.Owner("ada"), state.Actor{Operator: true}
	f.Must(state.CreateKey{Key: fsmtest.NewKey("key_1", org, f.Now, "*"), Actor: ada})
	invited := state.Membership{OrganizationID: org, UserID: "usr_bob", Role: state.RoleAdmin}
	f.Must(state.Invite{Invitation: state.Invitation{OrganizationID: org, UserID: "usr_bob", Role: invited.Role, By: operator, ExpiresAt: f.Now + 1e9}})
	changesBy := func(actor state.Actor) []state.Command {
		return []state.Command{
			state.UpdateOrg{OrganizationID: org, Name: new("renamed"), Actor: actor},
			state.CreateKey{Key: fsmtest.NewKey("key_2", org, f.Now), Actor: actor},
			state.RevokeKey{KeyID: "key_1", Actor: actor, At: f.Now},
			state.UpdateOwner{OrganizationID: org, Owner: "acme", Name: new("Acme"), Actor: actor},
			state.AddMember{Membership: state.Membership{OrganizationID: org, UserID: "usr_cy", Role: state.RoleMember}, Actor: actor},
			state.DeleteOrg{OrganizationID: org, Actor: actor, At: f.Now},
		}
	}
	setDisabled := func(disabled bool) int64 {
		f.Raises(true, func() { f.Must(state.SetOrgTerms{OrganizationID: org, Disabled: &disabled}) })
		return fsmtest.Get[*state.Organization](t)(f.View.Organization(org)).DisabledAt
	}

	if setDisabled(true) == 0 {
		t.Fatal("the organization is not disabled")
	}
	f.Raises(false, func() { f.Must(state.SetOrgTerms{OrganizationID: org, Disabled: new(true)}) })
	for _, c := range append(changesBy(ada), changesBy(fsmtest.KeyActor("key_1"))...) {
		f.Refused(state.CodeForbidden, c)
	}
	f.Refused(state.CodeForbidden, state.AcceptInvitation{Membership: invited})
	hash := fsmtest.Get[*state.User](t)(f.View.User("usr_ada")).PasswordHash
	f.Refused(state.CodeConflict, state.DeleteUser{UserID: "usr_ada", PasswordHash: hash, At: f.Now})

	if at := setDisabled(false); at != 0 {
		t.Fatalf("the organization is still disabled since %d", at)
	}
	f.Must(state.AcceptInvitation{Membership: invited})
	setDisabled(true)
	for _, c := range changesBy(operator) {
		f.Must(c)
	}
	f.Must(state.SetOrgTerms{OrganizationID: "org_ada", Disabled: new(true)})
	f.Must(state.DeleteUser{UserID: "usr_ada", Operator: true, At: f.Now})

	f.Must(state.CreateDefaultOrg{At: f.Now})
	f.Refused(state.CodeConflict, state.SetOrgTerms{OrganizationID: state.DefaultOrgID, Disabled: new(true)})
}
