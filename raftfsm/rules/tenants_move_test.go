package rules_test

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"testing"

	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/record"
	"sluice/raftfsm/recordtest"
	"sluice/raftfsm/rules/storage"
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

// If ChangeOf lacked a command, a new owner could use that command to fill the previous owner's room.
func TestChangeOf_KnowsEveryCommandWithAnActor(t *testing.T) {
	t.Parallel()
	leftOut := map[uint16]string{
		state.TypeCreateOrg:    "it chooses the tenant itself",
		state.TypeDeleteOrg:    "an owner must be able to get rid of an organization without paying for it",
		state.TypeTransferOrg:  "an owner must be able to get rid of an organization without paying for it",
		state.TypeRepeatSecret: "it only notes who has seen the secret of an existing key",
	}
	const id = "x" // of every user, key and organization
	store := recordtest.New()
	store.Set(record.APIKey.Key(id), &state.APIKey{ID: id, OrganizationID: id})
	empty, err := state.Encode(state.Envelope{Command: state.Barrier{}}) // its payload decodes as the zero value of any command
	if err != nil {
		t.Fatal(err)
	}
	for _, number := range state.CommandTypes() {
		binary.BigEndian.PutUint16(empty[1:], number)
		zero, err := state.Decode(empty)
		if err != nil {
			t.Fatal(err)
		}
		filled := reflect.New(reflect.TypeOf(zero.Command)).Elem()
		hasActor := fillStrings(filled, id)
		command := filled.Interface().(state.Command)
		if c, ok := command.(state.ChangeBalance); ok {
			c.Change = quota.Encode(quota.BalanceChange{Name: quota.BalanceName{Organization: id}})
			command = c
		}
		var actor state.Actor
		var org string
		store.Edit(func(b *batch.Batch) { actor, org = storage.ChangeOf(b, command) })
		switch reason := leftOut[number]; {
		case reason != "" && org != "":
			t.Errorf("ChangeOf returns an organization for %T, want none: %s", command, reason)
		case reason == "" && hasActor && org != id:
			t.Errorf("ChangeOf returns the organization %q for %T, want %q: add the command there, or a reason to leftOut", org, command, id)
		case org != "" && actor.UserID != id:
			t.Errorf("ChangeOf returns the user %q for %T, want %q", actor.UserID, command, id)
		}
	}
}

// fillStrings sets all strings in v and in the structs below it. It reports whether one of these structs is a state.Actor.
func fillStrings(v reflect.Value, text string) (hasActor bool) {
	if !v.CanSet() {
		return false
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(text)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return fillStrings(v.Elem(), text)
	case reflect.Struct:
		hasActor = v.Type() == reflect.TypeFor[state.Actor]()
		for _, field := range v.Fields() {
			if fillStrings(field, text) {
				hasActor = true
			}
		}
	}
	return hasActor
}
