package organization_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

// wantColumn compares one field of a list's entries with want, by another field. A missing field is nil.
func wantColumn(e *apitest.API, path, credential, by, field string, want object) {
	e.T.Helper()
	a := e.Send("GET", path, credential, nil)
	e.Want(a, 200, "")
	got := object{}
	for _, entry := range a.Object(e.T)["data"].([]any) {
		got[entry.(object)[by].(string)] = entry.(object)[field]
	}
	if !maps.Equal(got, want) {
		e.T.Fatalf("%s has %s = %v, want %v", path, field, got, want)
	}
}

func TestInvitations_NameTheSendersVerifiedAddress(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, withInvitations)
	owner, unverified, guest := verifiedUser(e), e.Register(), verifiedUser(e)
	byName, byAddress, byKey := e.Team(owner), e.Team(owner), e.Team(owner)
	e.Want(invite(e, owner, byName, guest, "viewer"), 201, "")
	e.Want(invite(e, unverified, unverified.Org, guest, "viewer"), 201, "")
	e.Want(inviteAddress(e, owner.Token, byAddress, guest.Email), 201, "")
	e.Want(inviteAddress(e, apitest.SecretOf(e.CreateKey(owner.Token, byKey, "*")), byKey, guest.Email), 201, "")
	wantColumn(e, ownInvitations, guest.Token, "organization_id", "sender_email",
		object{byName: owner.Email, byAddress: owner.Email, byKey: nil, unverified.Org: nil})
}

func TestInviteAddress_TheMailNamesTheSender(t *testing.T) {
	t.Parallel()
	e, inbox := startInviting(t)
	owner := verify(e, e.Register(), "ann.lee@example.com")
	key := apitest.SecretOf(e.CreateKey(owner.Token, owner.Org, "*"))
	for credential, want := range map[string]string{owner.Token: "<ann.lee@example.com>", key: "names no sender"} {
		e.Want(inviteAddress(e, credential, owner.Org, "jo@example.com"), 201, "")
		text := inbox.Next("jo@example.com").Text
		if !strings.Contains(text, want) {
			t.Errorf("the mail is %q, want %q in it", text, want)
		}
		if strings.Contains(text, owner.Name) { // a personal organization is named after its user
			t.Errorf("the mail is %q, want no username in it", text)
		}
	}
}

// A user and a key invite and replace their secrets, while days pass. Both lists must agree with a model after each step.
func TestInvitations_ShowWhyTheyEndedUntilTheyExpire(t *testing.T) {
	t.Parallel()
	type invitation struct {
		endsWith string
		reason   any
		day      int
	}
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			e := apitest.StartAccounts(t, nil)
			owner := verifiedUser(e)
			key := e.CreateKey(owner.Token, owner.Org, "*")
			path := apitest.OrganizationsPath + owner.Org + "/invitations"
			model, today, password := map[string]*invitation{}, 0, apitest.GoodPassword
			for step := range 50 {
				address, ending := fmt.Sprintf("guest%d@example.com", random.IntN(6)), ""
				switch random.IntN(5) {
				case 0:
					e.Want(inviteAddress(e, owner.Token, owner.Org, address), 201, "")
					model[address] = &invitation{endsWith: "password_changed", day: today}
				case 1:
					e.Want(inviteAddress(e, apitest.SecretOf(key), owner.Org, address), 201, "")
					model[address] = &invitation{endsWith: "key_rotated", day: today}
				case 2:
					next := fmt.Sprint(ownersPassword, step)
					e.Want(e.Send("POST", "/api/v1/auth/password", owner.Token, object{"current_password": password, "new_password": next}), 204, "")
					password, ending = next, "password_changed"
				case 3:
					key, ending = rotated(e, owner.Token, key, 0), "key_rotated"
				case 4:
					days := 1 + random.IntN(4)
					today += days
					e.Clock.Advance(time.Duration(days) * 24 * time.Hour)
					owner.Token, _ = e.SpeaksFor(e.Send("POST", "/api/v1/auth/login", "", object{"email": owner.Email, "password": password}), owner.Org)
				}
				maps.DeleteFunc(model, func(_ string, i *invitation) bool { return today >= i.day+7 })
				all, open := object{}, object{}
				for address, i := range model {
					if i.endsWith == ending {
						i.reason = ending
					}
					all[address] = i.reason
					if i.reason == nil {
						open[address] = nil
					}
				}
				wantColumn(e, path, owner.Token, "email", "ended_reason", open)
				wantColumn(e, path+"?include_ended=true", owner.Token, "email", "ended_reason", all)
			}
			e.Want(e.Send("GET", path+"?include_ended=yes", owner.Token, nil), 422, "invalid_input")
		})
	}
}

func TestInvitations_StayEndedIfTheSenderIsDeleted(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, admin := e.Register(), verifiedUser(e)
	e.Join(admin, owner.Org, state.RoleAdmin)
	e.Want(inviteAddress(e, admin.Token, owner.Org, "jo@example.com"), 201, "")
	e.Want(e.Send("POST", "/api/v1/auth/password", admin.Token, object{"current_password": apitest.GoodPassword, "new_password": ownersPassword}), 204, "")
	e.Want(e.Send("DELETE", "/api/v1/auth/me", admin.Token, object{"password": ownersPassword}), 204, "")
	path := apitest.OrganizationsPath + owner.Org + "/invitations"
	wantListed(e, path, owner.Token, 0)
	wantColumn(e, path+"?include_ended=true", owner.Token, "email", "ended_reason", object{"jo@example.com": "sender_deleted"})
}

func TestMembers_ShowTheInvitedAddressToManagers(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, guest, colleague := verifiedUser(e), verifiedUser(e), e.Register()
	team := e.Team(owner)
	path := apitest.OrganizationsPath + team + "/members"
	e.Want(inviteAddress(e, owner.Token, team, guest.Email), 201, "")
	e.Want(accept(e, guest, team), 200, "")
	verify(e, guest, "private@example.com")
	e.Want(e.Send("PATCH", path+"/"+guest.ID, owner.Token, object{"role": "viewer"}), 200, "")
	wantSeen := func(credential string, want any) {
		t.Helper()
		wantColumn(e, path, credential, "user_id", "invited_email", object{owner.ID: nil, colleague.ID: nil, guest.ID: want})
		got := e.Send("GET", path+"/"+guest.ID, credential, nil).Object(t)["invited_email"]
		if got != want {
			t.Errorf("the member's invited_email is %v, want %v", got, want)
		}
	}
	for role, want := range (object{"owner": guest.Email, "admin": guest.Email, "member": nil, "viewer": nil}) {
		e.Join(colleague, team, role)
		wantSeen(colleague.Token, want)
	}
	for scope, want := range (object{"organizations:*": guest.Email, "organizations:read": nil}) {
		wantSeen(apitest.SecretOf(e.CreateKey(owner.Token, team, scope)), want)
	}
}

func TestMembers_ImportTheInvitedAddress(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, guest := e.Register(), e.Register()
	importRows(e, state.BackupRow{Member: &state.Membership{OrganizationID: owner.Org, UserID: guest.ID, Role: "member", InvitedEmail: "jo@example.com"}})
	wantColumn(e, apitest.OrganizationsPath+owner.Org+"/members", owner.Token, "user_id", "invited_email", object{owner.ID: nil, guest.ID: "jo@example.com"})
	report := e.Import(object{"type": "member", "invited_email": "jo@example.com"})
	if report.LeftOut != 1 {
		t.Errorf("the report of an export's line is %+v, want it left out like every member", report)
	}
}

func TestInvitations_HideTheAddressOfAFormerMember(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, admin := verifiedUser(e), verifiedUser(e)
	team := e.Team(owner)
	path := apitest.OrganizationsPath + team
	e.Want(e.Send("POST", path+"/members", owner.Token, object{"username": admin.Name, "role": "admin"}), 201, "")
	e.Want(inviteAddress(e, admin.Token, team, "jo@example.com"), 201, "")
	e.Want(e.Send("DELETE", path+"/members/"+admin.ID, owner.Token, nil), 204, "")
	wantColumn(e, path+"/invitations?include_ended=true", owner.Token, "email", "sender_email", object{"jo@example.com": nil})
}

func TestInvitations_AreListedOnlyIfTheyCanBeAccepted(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	for _, byKey := range []bool{false, true} {
		for _, change := range []string{"none", "removed", "demoted", "disabled", "key disabled", "key narrowed"} {
			owner, admin, guest := e.Register(), verifiedUser(e), verifiedUser(e)
			org := e.Team(owner)
			e.Join(admin, org, state.RoleAdmin)
			key, credential := e.CreateKey(admin.Token, org, "*"), admin.Token
			if byKey {
				credential = apitest.SecretOf(key)
			}
			e.Want(inviteAddress(e, credential, org, guest.Email), 201, "")
			path, ends := apitest.OrganizationsPath+org, false
			switch change {
			case "removed":
				e.Want(e.Send("DELETE", path+"/members/"+admin.ID, owner.Token, nil), 204, "")
				ends = !byKey
			case "demoted":
				e.Want(e.Send("PATCH", path+"/members/"+admin.ID, owner.Token, object{"role": "member"}), 200, "")
				ends = !byKey
			case "disabled":
				if _, err := e.Server.Operator.SetUserDisabled(t.Context(), apitest.Operator, admin.ID, true, ""); err != nil {
					t.Fatal(err)
				}
				ends = true
			case "key disabled":
				e.PatchKey(owner.Token, key, object{"enabled": false})
				ends = byKey
			case "key narrowed":
				e.PatchKey(owner.Token, key, object{"scopes": []string{"events:read"}})
				ends = byKey
			}
			reason, listed, status := any(nil), 1, 200
			if ends {
				reason, listed, status = "sender_not_allowed", 0, 409
			}
			wantColumn(e, path+"/invitations?include_ended=true", owner.Token, "email", "ended_reason", object{guest.Email: reason})
			wantListed(e, ownInvitations, guest.Token, listed)
			if got := accept(e, guest, org).Status; got != status {
				t.Errorf("%s, by a key %v: accepting got %d, want %d", change, byKey, got, status)
			}
		}
	}
}

func TestInviteAddress_TheMailOffersSignUpOnlyIfRegistrationIsOpen(t *testing.T) {
	t.Parallel()
	e, inbox := startInviting(t)
	owner := verifiedUser(e)
	for closed, want := range map[bool]string{false: "sign in or sign up", true: "ask the site's operators"} {
		if err := e.Server.SetLive(authapi.LiveConfig{RegistrationClosed: &closed}); err != nil {
			t.Fatal(err)
		}
		e.Want(inviteAddress(e, owner.Token, owner.Org, "jo@example.com"), 201, "")
		if text := inbox.Next("jo@example.com").Text; !strings.Contains(text, want) {
			t.Errorf("closed %v: want %q in\n%s", closed, want, text)
		}
	}
}
