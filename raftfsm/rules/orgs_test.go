package rules_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// A user can make as many organizations as there can be memberships. Entries of before level 3 knew no such bound.
func TestCreateOrg_HasABoundFromLevel3On(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	for i := range 1001 {
		if r := f.CreateOrg(fmt.Sprint("org_", i), "ada"); r.Refused != "" {
			t.Fatalf("organization %d at level 1: %s", i, r.Refused)
		}
	}
	f.Must(state.RaiseLevel{Level: 3})
	if r := f.CreateOrg("org_more", "ada"); r.Refused != state.CodeMembershipLimit {
		t.Errorf("one more at level 3: %q", r.Refused)
	}
	for i := range 2 {
		f.Must(state.DeleteOrg{OrganizationID: fmt.Sprint("org_", i), Actor: fsmtest.Owner("ada"), At: f.Now})
	}
	if r := f.CreateOrg("org_last", "ada"); r.Refused != state.CodeMembershipLimit {
		t.Errorf("with 1,000 memberships: %q", r.Refused)
	}
	f.Must(state.DeleteOrg{OrganizationID: "org_2", Actor: fsmtest.Owner("ada"), At: f.Now})
	if r := f.CreateOrg("org_last", "ada"); r.Refused != "" {
		t.Errorf("the 1,000th membership: %q", r.Refused)
	}
}

// anyone is the actor of who leaves: every role will do.
func anyone(name string) state.Actor {
	return state.Actor{UserID: "usr_" + name, Roles: []string{state.RoleOwner, state.RoleAdmin, state.RoleMember, state.RoleViewer}}
}

func orgKeyActor(id string) state.Actor {
	return state.Actor{KeyID: id, Scopes: []string{"organizations:manage"}}
}

// team makes organization org_team: owned by ann, with the admin adam, the member mia and the viewer vic; sue is a stranger.
func team(t *testing.T) *fsmtest.Fixture {
	t.Helper()
	f := fsmtest.Fresh(t)
	for _, name := range []string{"ann", "adam", "mia", "vic", "sue"} {
		f.Register(name)
	}
	f.Must(state.CreateOrg{Organization: state.Organization{ID: "org_team", Name: "Team", CreatedAt: f.Now}, OwnerID: "usr_ann"})
	for name, role := range map[string]string{"adam": state.RoleAdmin, "mia": state.RoleMember, "vic": state.RoleViewer} {
		f.Must(addMember(f, "org_team", name, role, "ann"))
	}
	return f
}

func addMember(f *fsmtest.Fixture, org, name, role, by string) state.AddMember {
	return state.AddMember{Membership: state.Membership{OrganizationID: org, UserID: "usr_" + name, Role: role, CreatedAt: f.Now}, Actor: fsmtest.Owner(by)}
}

func teamKey(f *fsmtest.Fixture, id string, scopes ...string) {
	f.T.Helper()
	f.Must(state.CreateKey{Key: fsmtest.NewKey(id, "org_team", f.Now, scopes...), Actor: fsmtest.Owner("ann")})
}

// roleOf is a user's role in org_team, "" for none.
func roleOf(f *fsmtest.Fixture, name string) string {
	f.T.Helper()
	m := fsmtest.Get[*state.Membership](f.T)(f.View.Membership("org_team", "usr_"+name))
	if m == nil {
		return ""
	}
	return m.Role
}

func TestMembers_WhoMayGiveWhat(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		actor        string // a user's name, or a key's scopes
		role         string
		want         string // of adding somebody with the role
		of           string // the member who is then changed to role, or removed where it is ""
		change, drop string
	}{
		{"ann", state.RoleOwner, "", "adam", "", ""},
		{"ann", state.RoleAdmin, "", "mia", "", ""},
		{"adam", state.RoleOwner, state.CodeForbidden, "mia", state.CodeForbidden, ""},
		{"adam", state.RoleAdmin, "", "vic", "", ""},
		{"adam", state.RoleMember, "", "ann", state.CodeForbidden, state.CodeForbidden},
		{"mia", state.RoleViewer, state.CodeForbidden, "vic", state.CodeForbidden, state.CodeForbidden},
		{"vic", state.RoleViewer, state.CodeForbidden, "mia", state.CodeForbidden, state.CodeForbidden},
		{"sue", state.RoleViewer, state.CodeForbidden, "mia", state.CodeForbidden, state.CodeForbidden},
		{"organizations:manage", state.RoleMember, "", "vic", "", ""},
		{"organizations:manage", state.RoleAdmin, state.CodeForbidden, "mia", state.CodeForbidden, ""},
		{"organizations:manage", state.RoleViewer, "", "adam", state.CodeForbidden, state.CodeForbidden},
		{"organizations:manage", state.RoleViewer, "", "ann", state.CodeForbidden, state.CodeForbidden},
		{"organizations:*", state.RoleOwner, state.CodeForbidden, "mia", state.CodeForbidden, ""},
		{"*", state.RoleAdmin, "", "mia", "", ""},
		{"*", state.RoleOwner, state.CodeForbidden, "ann", "", state.CodeForbidden}, // to what she is: nothing to do
		{"events:*", state.RoleViewer, state.CodeForbidden, "mia", state.CodeForbidden, state.CodeForbidden},
	} {
		f := team(t)
		f.Register("new")
		actor := fsmtest.Owner(test.actor)
		if strings.Contains(test.actor, "*") || strings.Contains(test.actor, ":") {
			teamKey(f, "key_actor", test.actor)
			actor = orgKeyActor("key_actor")
		}
		name := test.actor + " gives " + test.role
		if got := f.Do(state.AddMember{Membership: state.Membership{OrganizationID: "org_team", UserID: "usr_new", Role: test.role}, Actor: actor}).Refused; got != test.want {
			t.Errorf("%s: added with %q, want %q", name, got, test.want)
		}
		if test.actor == "*" && test.role == state.RoleOwner {
			test.change = state.CodeForbidden
		}
		if got := f.Do(state.UpdateMember{OrganizationID: "org_team", UserID: "usr_" + test.of, Role: test.role, Actor: actor, At: f.Now}).Refused; got != test.change {
			t.Errorf("%s: changed %s with %q, want %q", name, test.of, got, test.change)
		}
		if test.of == "adam" || test.change == "" && test.role == state.RoleAdmin && strings.Contains(test.actor, "organizations") {
			continue
		}
		if got := f.Do(state.RemoveMember{OrganizationID: "org_team", UserID: "usr_" + test.of, Actor: actor, At: f.Now}).Refused; got != test.drop {
			t.Errorf("%s: removed %s with %q, want %q", name, test.of, got, test.drop)
		}
	}
}

func TestAddMember(t *testing.T) {
	t.Parallel()
	f := team(t)
	f.Refused(state.CodeAlreadyMember, addMember(f, "org_team", "mia", state.RoleViewer, "ann"))
	f.Refused(state.CodeNotFound, addMember(f, "org_team", "nobody", state.RoleViewer, "ann"))
	f.Refused(state.CodeNotFound, addMember(f, "org_none", "sue", state.RoleViewer, "ann"))
	f.Refused(state.CodeInvalid, addMember(f, "org_team", "sue", "king", "ann"))
	f.Refused(state.CodePersonalOrganization, addMember(f, "org_ann", "sue", state.RoleOwner, "ann"))
	f.Must(state.SetUserDisabled{UserID: "usr_sue", Disabled: true, At: f.Now})
	f.Refused(state.CodeNotFound, addMember(f, "org_team", "sue", state.RoleViewer, "ann"))
	f.Must(state.SetUserDisabled{UserID: "usr_sue", At: f.Now})
	add := addMember(f, "org_team", "sue", state.RoleViewer, "ann")
	add.Idempotency = fsmtest.Idempotency("add", "sue", f.Now)
	f.Raises(true, func() { f.Must(add) })
	if result := f.Must(add); result.Replay == nil {
		t.Error("no replay of an addition")
	}
	// Pages.
	var got []string
	for after := ""; ; {
		page := fsmtest.Get[[]state.Membership](t)(f.View.MembersOf("org_team", after, 2))
		for _, m := range page {
			got = append(got, m.UserID+" "+m.Role)
		}
		if len(page) < 2 {
			break
		}
		after = page[1].UserID
	}
	if want := []string{"usr_adam admin", "usr_ann owner", "usr_mia member", "usr_sue viewer", "usr_vic viewer"}; !slices.Equal(got, want) {
		t.Errorf("members: %q, want %q", got, want)
	}
}

func TestMembers_AreBounded(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ann")
	f.Must(state.CreateOrg{Organization: state.Organization{ID: "org_team", Name: "Team"}, OwnerID: "usr_ann"})
	for i := range 1000 {
		name := fmt.Sprint("m", i)
		r := fsmtest.Registration(name, f.Now)
		r.Session, r.Audit = state.Session{}, nil
		f.Must(r)
		add := addMember(f, "org_team", name, state.RoleViewer, "ann")
		if i == 999 {
			f.Refused(state.CodeMembershipLimit, add)
			break
		}
		f.Must(add)
	}
	f.Must(state.DeleteOrg{OrganizationID: "org_team", Actor: fsmtest.Owner("ann"), At: f.Now})
	if list := fsmtest.Get[[]state.Membership](t)(f.View.MembersOf("org_team", "", 5)); len(list) != 0 {
		t.Errorf("members of a deleted organization: %+v", list)
	}
	// Of one user: what others added, and what the user made.
	for i := range 999 {
		f.Must(state.CreateOrg{Organization: state.Organization{ID: fmt.Sprint("org_x", i), Name: "x"}, OwnerID: "usr_m1"})
		if i == 400 {
			f.Refused(state.CodeMembershipLimit, state.DeleteUser{UserID: "usr_m1", PasswordHash: "hash of m1", At: f.Now})
		}
	}
	f.Refused(state.CodeMembershipLimit, addMember(f, "org_ann", "m1", state.RoleViewer, "ann"))
	f.Must(state.CreateOrg{Organization: state.Organization{ID: "org_more", Name: "x"}, OwnerID: "usr_m1"})
	f.Refused(state.CodeMembershipLimit, state.DeleteUser{UserID: "usr_m1", PasswordHash: "hash of m1", At: f.Now})
	f.Must(state.DeleteOrg{OrganizationID: "org_more", Actor: fsmtest.Owner("m1"), At: f.Now})
	for i := range 700 {
		f.Must(state.DeleteOrg{OrganizationID: fmt.Sprint("org_x", i), Actor: fsmtest.Owner("m1"), At: f.Now})
	}
	f.Must(state.DeleteUser{UserID: "usr_m1", PasswordHash: "hash of m1", At: f.Now})
}

func TestLastOwner(t *testing.T) {
	t.Parallel()
	f := team(t)
	demote := state.UpdateMember{OrganizationID: "org_team", UserID: "usr_ann", Role: state.RoleAdmin, Actor: fsmtest.Owner("ann"), At: f.Now}
	leave := state.RemoveMember{OrganizationID: "org_team", UserID: "usr_ann", Actor: anyone("ann"), At: f.Now}
	end := state.DeleteUser{UserID: "usr_ann", PasswordHash: "hash of ann", At: f.Now}
	all := func(code string) {
		t.Helper()
		for _, c := range []state.Command{demote, leave, end} {
			f.Refused(code, c)
		}
	}
	all(state.CodeLastOwner)
	// A second owner who cannot act is none.
	f.Must(state.UpdateMember{OrganizationID: "org_team", UserID: "usr_adam", Role: state.RoleOwner, Actor: fsmtest.Owner("ann"), At: f.Now})
	f.Must(state.SetUserDisabled{UserID: "usr_adam", Disabled: true, At: f.Now})
	all(state.CodeLastOwner)
	f.Must(state.SetUserDisabled{UserID: "usr_adam", At: f.Now})
	f.Raises(true, func() { f.Must(demote) })
	if roleOf(f, "ann") != state.RoleAdmin {
		t.Errorf("ann is %q", roleOf(f, "ann"))
	}
	f.Raises(true, func() { f.Must(leave) })
	f.Refused(state.CodeForbidden, leave)
	// Everybody else leaves without asking.
	for _, name := range []string{"mia", "vic"} {
		f.Refused(state.CodeForbidden, state.RemoveMember{OrganizationID: "org_team", UserID: "usr_adam", Actor: anyone(name), At: f.Now})
		f.Must(state.RemoveMember{OrganizationID: "org_team", UserID: "usr_" + name, Actor: anyone(name), At: f.Now})
		if roleOf(f, name) != "" {
			t.Errorf("%s left and is %q", name, roleOf(f, name))
		}
	}
	f.Raises(false, func() {
		f.Must(state.UpdateMember{OrganizationID: "org_team", UserID: "usr_adam", Role: state.RoleOwner, Actor: fsmtest.Owner("adam"), At: f.Now})
	})
}

func TestPersonalOrganization(t *testing.T) {
	t.Parallel()
	f := team(t)
	f.Must(addMember(f, "org_ann", "mia", state.RoleAdmin, "ann"))
	for _, c := range []state.Command{
		state.DeleteOrg{OrganizationID: "org_ann", Actor: fsmtest.Owner("ann"), At: f.Now},
		state.TransferOrg{OrganizationID: "org_ann", ToUserID: "usr_mia", Actor: fsmtest.Owner("ann"), At: f.Now},
		state.UpdateMember{OrganizationID: "org_ann", UserID: "usr_mia", Role: state.RoleOwner, Actor: fsmtest.Owner("ann"), At: f.Now},
		state.UpdateMember{OrganizationID: "org_ann", UserID: "usr_ann", Role: state.RoleAdmin, Actor: fsmtest.Owner("ann"), At: f.Now},
		state.RemoveMember{OrganizationID: "org_ann", UserID: "usr_ann", Actor: anyone("ann"), At: f.Now},
	} {
		f.Refused(state.CodePersonalOrganization, c)
	}
}

func TestUpdateAndDeleteOrg(t *testing.T) {
	t.Parallel()
	f := team(t)
	name := "Renamed"
	rename := func(actor state.Actor) state.UpdateOrg {
		return state.UpdateOrg{OrganizationID: "org_team", Actor: actor, Name: &name, At: f.Now}
	}
	teamKey(f, "key_org", "organizations:manage")
	teamKey(f, "key_all", "*")
	for _, actor := range []state.Actor{fsmtest.Owner("ann"), fsmtest.Owner("adam"), orgKeyActor("key_org")} {
		f.Raises(false, func() { f.Must(rename(actor)) })
	}
	for _, actor := range []state.Actor{fsmtest.Owner("mia"), fsmtest.Owner("vic"), fsmtest.Owner("sue"), fsmtest.KeyActor("key_org"), {}} {
		f.Refused(state.CodeForbidden, rename(actor))
	}
	if org := fsmtest.Get[*state.Organization](t)(f.View.Organization("org_team")); org.Name != name {
		t.Errorf("organization: %+v", org)
	}
	f.Refused(state.CodeInvalid, state.UpdateOrg{OrganizationID: "org_team", Actor: fsmtest.Owner("ann")})

	plan := state.SetPlan{OrganizationID: "org_team", Plan: "gold", At: f.Now}
	f.Raises(true, func() { f.Must(plan) })
	f.Raises(false, func() { f.Must(plan) })
	f.Refused(state.CodeNotFound, state.SetPlan{OrganizationID: "org_none", Plan: "gold"})

	remove := func(actor state.Actor) state.DeleteOrg {
		return state.DeleteOrg{OrganizationID: "org_team", Actor: actor, At: f.Now, Audit: []state.AuditEvent{fsmtest.Event("del", "org_team", "organization.deleted", f.Now)}}
	}
	for _, actor := range []state.Actor{fsmtest.Owner("adam"), fsmtest.Owner("mia"), fsmtest.Owner("sue"), {KeyID: "key_all", Scopes: []string{"*"}}} {
		f.Refused(state.CodeForbidden, remove(actor))
	}
	f.Raises(true, func() { f.Must(remove(fsmtest.Owner("ann"))) })
	org := fsmtest.Get[*state.Organization](t)(f.View.Organization("org_team"))
	if org == nil || org.DeletedAt == 0 || org.Plan != "gold" {
		t.Errorf("deleted: %+v", org)
	}
	if members := fsmtest.Get[[]state.Membership](t)(f.View.MembershipsOf("usr_mia")); len(members) != 1 {
		t.Errorf("mia's memberships: %+v", members)
	}
	// Nothing can be done in it any more, by a key of it neither.
	f.Refused(state.CodeNotFound, remove(fsmtest.Owner("ann")))
	f.Refused(state.CodeNotFound, rename(fsmtest.Owner("ann")))
	f.Refused(state.CodeNotFound, addMember(f, "org_team", "sue", state.RoleViewer, "ann"))
	f.Refused(state.CodeNotFound, plan)
	f.Refused(state.CodeNotFound, state.CreateKey{Key: fsmtest.NewKey("key_late", "org_team", f.Now, "*"), Actor: fsmtest.Owner("ann")})
	f.Refused(state.CodeForbidden, state.RevokeKey{KeyID: "key_org", Actor: state.Actor{KeyID: "key_all", Scopes: []string{"*"}}, At: f.Now})
	if auth := fsmtest.Get[*state.KeyAuth](t)(f.View.KeyAuth(fsmtest.Hash32("secret key_all"))); auth == nil || auth.Organization == nil || auth.Organization.DeletedAt == 0 {
		t.Errorf("a key of it: %+v", auth)
	}
}

func TestTransferOrg(t *testing.T) {
	t.Parallel()
	f := team(t)
	transfer := func(to string, actor state.Actor) state.TransferOrg {
		return state.TransferOrg{OrganizationID: "org_team", ToUserID: "usr_" + to, Actor: actor, At: f.Now}
	}
	teamKey(f, "key_all", "*")
	for _, actor := range []state.Actor{fsmtest.Owner("adam"), anyone("mia"), fsmtest.Owner("sue"), {KeyID: "key_all", Scopes: []string{"*"}}} {
		f.Refused(state.CodeForbidden, transfer("vic", actor))
	}
	f.Refused(state.CodeNotFound, transfer("sue", fsmtest.Owner("ann")))
	f.Refused(state.CodeConflict, transfer("ann", fsmtest.Owner("ann")))
	f.Must(state.SetUserDisabled{UserID: "usr_mia", Disabled: true, At: f.Now})
	f.Refused(state.CodeNotFound, transfer("mia", fsmtest.Owner("ann")))
	c := transfer("vic", fsmtest.Owner("ann"))
	c.Idempotency = fsmtest.Idempotency("transfer", "vic", f.Now)
	f.Raises(true, func() { f.Must(c) })
	if roleOf(f, "ann") != state.RoleAdmin || roleOf(f, "vic") != state.RoleOwner {
		t.Errorf("ann is %q, vic is %q", roleOf(f, "ann"), roleOf(f, "vic"))
	}
	if result := f.Must(c); result.Replay == nil {
		t.Error("no replay for who is no owner any more")
	}
	f.Refused(state.CodeForbidden, transfer("adam", fsmtest.Owner("ann")))
}

func TestDeleteUser(t *testing.T) {
	t.Parallel()
	f := team(t)
	f.Must(state.CreateOrg{Organization: state.Organization{ID: "org_alone", Name: "Alone"}, OwnerID: "usr_mia"})
	f.CreateKey("key_mia", "mia", "*")
	teamKey(f, "key_team", "*")
	end := state.DeleteUser{UserID: "usr_mia", PasswordHash: "other", At: f.Now, Audit: []state.AuditEvent{fsmtest.Event("gone", "org_mia", "user.deleted", f.Now)}}
	f.Refused(state.CodeConflict, end)
	f.Refused(state.CodeNotFound, state.DeleteUser{UserID: "usr_nobody", PasswordHash: "x"})
	end.PasswordHash = "hash of mia"
	// Others in the personal organization keep it and the account alive.
	f.Must(addMember(f, "org_mia", "vic", state.RoleViewer, "mia"))
	f.Refused(state.CodeLastOwner, end)
	if roleOf(f, "mia") != state.RoleMember {
		t.Error("a refused deletion took something away")
	}
	f.Must(state.RemoveMember{OrganizationID: "org_mia", UserID: "usr_vic", Actor: fsmtest.Owner("mia"), At: f.Now})
	f.Raises(true, func() {
		if result := f.Must(end); result.Count != 2 {
			t.Errorf("%d organizations went, want 2", result.Count)
		}
	})
	user := fsmtest.Get[*state.User](t)(f.View.User("usr_mia"))
	if user == nil || *user != (state.User{ID: "usr_mia", CreatedAt: user.CreatedAt, DeletedAt: end.At, PersonalOrg: "org_mia"}) {
		t.Errorf("record: %+v", user)
	}
	for what, left := range map[string]bool{
		"name":          fsmtest.Get[*state.User](t)(f.View.UserByName("mia")) != nil,
		"e-mail":        fsmtest.Get[*state.User](t)(f.View.UserByEmail("mia@example.org")) != nil,
		"membership":    roleOf(f, "mia") != "",
		"session":       fsmtest.Get[*state.Session](t)(f.View.Session("ses_mia")).EndReason != "account_deleted",
		"organization":  fsmtest.Get[*state.Organization](t)(f.View.Organization("org_alone")).DeletedAt == 0,
		"personal name": fsmtest.Get[*state.Organization](t)(f.View.Organization("org_mia")).Name != "",
		"a team":        fsmtest.Get[*state.Organization](t)(f.View.Organization("org_team")).DeletedAt != 0,
	} {
		if left {
			t.Errorf("%s is not as it should be", what)
		}
	}
	f.Refused(state.CodeNotFound, end)
	f.Refused(state.CodeNotFound, state.SetUserDisabled{UserID: "usr_mia", Disabled: true})
	f.Refused(state.CodeNotFound, state.CreateSession{Session: fsmtest.Session("ses_late", "usr_mia", f.Now)})
	// Below level 3 the name can be taken again, and makes another account.
	again := fsmtest.Registration("mia", f.Now)
	again.User.ID, again.Organization.ID, again.User.PersonalOrg = "usr_mia2", "org_mia2", "org_mia2"
	again.Session.ID, again.Session.UserID = "ses_mia2", "usr_mia2"
	f.Must(again)
}

func TestDisabledUser_KeysAreDeadMeanwhile(t *testing.T) {
	t.Parallel()
	f := team(t)
	byAdam := func(id, maker string, actor state.Actor) {
		t.Helper()
		key := fsmtest.NewKey(id, "org_team", f.Now, "*")
		key.CreatedBy = maker
		f.Must(state.CreateKey{Key: key, Actor: actor})
	}
	byAdam("key_1", "usr_adam", fsmtest.Owner("adam"))
	for i := 2; i <= 17; i++ {
		byAdam(fmt.Sprint("key_", i), fmt.Sprint("key_", i-1), fsmtest.KeyActor(fmt.Sprint("key_", i-1)))
	}
	byAdam("key_ann", "usr_ann", fsmtest.Owner("ann"))
	dead := func(id string) bool {
		t.Helper()
		auth := fsmtest.Get[*state.KeyAuth](t)(f.View.KeyAuth(fsmtest.Hash32("secret " + id)))
		if auth == nil || auth.Key.ID != id || auth.Organization == nil || auth.Organization.ID != "org_team" {
			t.Fatalf("%s: %+v", id, auth)
		}
		return auth.Disabled
	}
	for id, want := range map[string]bool{"key_1": false, "key_16": false, "key_17": true, "key_ann": false} {
		if dead(id) != want {
			t.Errorf("%s dead: %v, want %v", id, !want, want)
		}
	}
	disable := state.SetUserDisabled{UserID: "usr_adam", Disabled: true, At: f.Now, Reason: "disabled", Audit: []state.AuditEvent{fsmtest.Event("dis", "org_adam", "user.disabled", f.Now)}}
	f.Raises(true, func() {
		if result := f.Must(disable); result.Count != 1 {
			t.Errorf("disabled: %+v", result)
		}
	})
	f.Raises(false, func() {
		if result := f.Must(disable); result.Count != 0 {
			t.Errorf("disabled again: %+v", result)
		}
	})
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_adam")); s.EndedAt == 0 || s.EndReason != "disabled" {
		t.Errorf("session: %+v", s)
	}
	for id, want := range map[string]bool{"key_1": true, "key_2": true, "key_16": true, "key_ann": false} {
		if dead(id) != want {
			t.Errorf("%s dead: %v, want %v", id, !want, want)
		}
	}
	// Neither the user nor the keys change anything, wherever the request was let in.
	name := "x"
	for _, actor := range []state.Actor{fsmtest.Owner("adam"), orgKeyActor("key_1"), orgKeyActor("key_5")} {
		f.Refused(state.CodeForbidden, state.UpdateOrg{OrganizationID: "org_team", Actor: actor, Name: &name})
	}
	f.Refused(state.CodeForbidden, state.RevokeKey{KeyID: "key_ann", Actor: fsmtest.KeyActor("key_1"), At: f.Now})
	f.Refused(state.CodeNotFound, state.DeleteUser{UserID: "usr_adam", PasswordHash: "hash of adam"})

	disable.Disabled = false
	f.Must(disable)
	if dead("key_1") || dead("key_16") {
		t.Error("keys stay dead after the user was enabled")
	}
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_adam")); s.EndedAt == 0 {
		t.Error("a session came back")
	}
	// The keys are the organization's: they outlive the account.
	f.Must(state.DeleteUser{UserID: "usr_adam", PasswordHash: "hash of adam", At: f.Now})
	if dead("key_1") || dead("key_16") {
		t.Error("keys died with their maker's account")
	}
	if auth := fsmtest.Get[*state.KeyAuth](t)(f.View.KeyAuth(fsmtest.Hash32("nothing"))); auth != nil {
		t.Errorf("unknown hash: %+v", auth)
	}
	f.Refused(state.CodeNotFound, state.SetUserDisabled{UserID: "usr_nobody", Disabled: true})
}
