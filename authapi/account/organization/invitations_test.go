package organization_test

import (
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

const ownInvitations = "/api/v1/auth/me/invitations"

// ownersPassword replaces a stolen one.
const ownersPassword = "nine lamps by the tide"

func withInvitations(cfg *authapi.Config) { cfg.Auth.Invitations = new(true) }

func invite(e *apitest.API, by apitest.Person, org string, p apitest.Person, role string) apitest.Answer {
	e.T.Helper()
	return e.Send("POST", apitest.OrganizationsPath+org+"/members", by.Token, object{"username": p.Name, "role": role})
}

// wantListed reads a list one element at a time, and checks its length.
func wantListed(e *apitest.API, path, token string, want int) {
	e.T.Helper()
	got := 0
	for query := "?limit=1"; got <= want; {
		page := e.Send("GET", path+query, token, nil).Object(e.T)
		got += len(page["data"].([]any))
		next, more := page["next_cursor"].(string)
		if !more {
			break
		}
		query = "?limit=1&cursor=" + next
	}
	if got != want {
		e.T.Errorf("%s lists %d, want %d", path, got, want)
	}
}

func TestInvitations_AcceptRefuseExpire(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, withInvitations)
	owner, p := e.Register(), e.Register()
	accepted, refused, deleted, expired := e.Team(owner), e.Team(owner), e.Team(owner), e.Team(owner)
	for _, org := range []string{accepted, refused, deleted, expired} {
		if a := invite(e, owner, org, p, "viewer"); a.Status != 201 || a.Object(t)["status"] != "invited" {
			t.Fatalf("invited: %d %s", a.Status, a.Body)
		}
	}
	wantListed(e, ownInvitations, p.Token, 4)
	wantListed(e, apitest.OrganizationsPath+accepted+"/invitations", owner.Token, 1)
	wantListed(e, "/api/v1/organizations", p.Token, 1)
	e.Want(e.LoginFor(p, accepted), 404, "not_found")

	if o := e.Send("POST", ownInvitations+"/"+accepted+"/accept", p.Token, nil).Object(t); o["status"] != "active" || o["role"] != "viewer" {
		t.Errorf("accepted: %v", o)
	}
	e.SpeaksFor(e.LoginFor(p, accepted), accepted)
	e.Want(invite(e, owner, accepted, p, "admin"), 409, "already_member")
	e.Want(e.Send("DELETE", apitest.OrganizationsPath+accepted+"/members/"+p.ID, owner.Token, nil), 204, "")
	e.Want(e.Send("DELETE", ownInvitations+"/"+refused, p.Token, nil), 204, "")
	if events := e.OperatorEvents("invitation.refused"); len(events) != 1 || events[0].IP != "" {
		t.Errorf("events = %+v", events)
	}
	e.Want(e.Send("DELETE", apitest.OrganizationsPath+deleted, owner.Token, nil), 204, "")
	wantListed(e, ownInvitations, p.Token, 1)
	for _, org := range []string{accepted, refused, deleted, owner.Org} {
		e.Want(e.Send("POST", ownInvitations+"/"+org+"/accept", p.Token, nil), 404, "not_found")
	}
	e.Clock.Advance(7 * 24 * time.Hour)
	token := e.Login(p)["token"].(string)
	wantListed(e, ownInvitations, token, 0)
	e.Want(e.Send("POST", ownInvitations+"/"+expired+"/accept", token, nil), 404, "not_found")
}

func TestInvitations_Permissions(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, withInvitations)
	owner, admin, p := e.Register(), e.Register(), e.Register()
	org := e.Team(owner)
	e.Join(admin, org, state.RoleAdmin)
	one := apitest.OrganizationsPath + org + "/invitations/" + p.ID
	e.Want(invite(e, owner, owner.Org, p, "owner"), 409, "personal_organization")
	e.Want(invite(e, owner, org, p, "owner"), 201, "")
	e.Want(invite(e, admin, org, p, "viewer"), 403, "forbidden")
	e.Want(e.Send("DELETE", one, admin.Token, nil), 403, "forbidden")
	e.Want(e.Send("DELETE", one, owner.Token, nil), 204, "")
	e.Want(invite(e, admin, org, p, "admin"), 201, "")
	e.Want(e.Send("DELETE", apitest.OrganizationsPath+org+"/members/"+admin.ID, owner.Token, nil), 204, "")
	e.Want(e.Send("POST", ownInvitations+"/"+org+"/accept", p.Token, nil), 409, "conflict")
}

func TestInvitations_EndWithTheSendersSecret(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, withInvitations)
	owner, thief, colleague := e.Register(), e.Register(), e.Register()
	org := e.Team(owner)
	key, otherKey := e.CreateKey(owner.Token, org, "*"), e.CreateKey(owner.Token, org, "*")
	send := func(credential string, to apitest.Person) {
		t.Helper()
		e.Want(invite(e, apitest.Person{Token: credential}, org, to, "admin"), 201, "")
	}
	accept := ownInvitations + "/" + org + "/accept"
	wantEnded := func() {
		t.Helper()
		wantListed(e, ownInvitations, thief.Token, 0)
		e.Want(e.Send("POST", accept, thief.Token, nil), 404, "not_found")
	}
	send(apitest.SecretOf(otherKey), colleague)

	send(apitest.SecretOf(key), thief)
	rotated(e, owner.Token, key, 60)
	wantEnded()

	send(apitest.SecretOf(key), thief) // during the grace period
	e.Clock.Advance(time.Minute)
	wantEnded()

	previous := rotated(e, owner.Token, key, 0)
	rotated(e, owner.Token, key, 60)
	send(apitest.SecretOf(previous), thief)
	e.Want(e.Revoke("", apitest.SecretOf(previous)), 200, "")
	wantEnded()

	send(owner.Token, thief)
	e.Want(e.Send("POST", "/api/v1/auth/password", owner.Token, object{"current_password": apitest.GoodPassword, "new_password": ownersPassword}), 204, "")
	wantEnded()

	e.Want(e.Send("POST", accept, colleague.Token, nil), 200, "")
	send(owner.Token, thief)
	e.Want(e.Send("POST", accept, thief.Token, nil), 200, "")
}

func TestInvitations_OnlySellersAddMembersDirectly(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		setting        *bool
		seller, others string
	}{"left out": {nil, "active", "invited"}, "true": {new(true), "invited", "invited"}, "false": {new(false), "active", "active"}} {
		e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Auth.Invitations = tt.setting })
		owner, p := e.Register(), e.Register()
		shop := e.Team(owner)
		e.MakeSeller(shop)
		for org, want := range map[string]string{shop: tt.seller, e.Team(owner): tt.others, owner.Org: tt.others} {
			got := invite(e, owner, org, p, "viewer").Object(t)["status"]
			signedIn := e.LoginFor(p, org).Status == 200
			if got != want || signedIn != (want == "active") {
				t.Errorf("%s: got the status %v, and a session: %t; want %s", name, got, signedIn, want)
			}
		}
	}
}
