package authapi_test

import (
	"testing"
	"time"

	"sluice/authapi"
	"sluice/raftfsm/state"
)

const ownInvitations = "/api/v1/auth/me/invitations"

func withInvitations(cfg *authapi.Config) { cfg.Auth.Invitations = true }

func (e *edge) invite(by person, org string, p person, role string) answer {
	e.t.Helper()
	return e.send("POST", organizationsPath+org+"/members", by.token, object{"username": p.name, "role": role})
}

// wantListed reads a list one element at a time, and checks its length.
func (e *edge) wantListed(path, token string, want int) {
	e.t.Helper()
	got := 0
	for query := "?limit=1"; got <= want; {
		page := e.send("GET", path+query, token, nil).object(e.t)
		got += len(page["data"].([]any))
		next, more := page["next_cursor"].(string)
		if !more {
			break
		}
		query = "?limit=1&cursor=" + next
	}
	if got != want {
		e.t.Errorf("%s lists %d, want %d", path, got, want)
	}
}

func TestInvitations_AcceptRefuseExpire(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, withInvitations)
	owner, p := e.register(), e.register()
	accepted, refused, deleted, expired := e.team(owner), e.team(owner), e.team(owner), e.team(owner)
	for _, org := range []string{accepted, refused, deleted, expired} {
		if a := e.invite(owner, org, p, "viewer"); a.status != 201 || a.object(t)["status"] != "invited" {
			t.Fatalf("invited: %d %s", a.status, a.body)
		}
	}
	e.wantListed(ownInvitations, p.token, 4)
	e.wantListed(organizationsPath+accepted+"/invitations", owner.token, 1)
	e.wantListed("/api/v1/organizations", p.token, 1)
	e.want(e.loginFor(p, accepted), 404, "not_found")

	if o := e.send("POST", ownInvitations+"/"+accepted+"/accept", p.token, nil).object(t); o["status"] != "active" || o["role"] != "viewer" {
		t.Errorf("accepted: %v", o)
	}
	e.speaksFor(e.loginFor(p, accepted), accepted)
	e.want(e.invite(owner, accepted, p, "admin"), 409, "already_member")
	e.want(e.send("DELETE", organizationsPath+accepted+"/members/"+p.id, owner.token, nil), 204, "")
	e.want(e.send("DELETE", ownInvitations+"/"+refused, p.token, nil), 204, "")
	if events := e.operatorEvents("invitation.refused"); len(events) != 1 || events[0].IP != "" {
		t.Errorf("events = %+v", events)
	}
	e.want(e.send("DELETE", organizationsPath+deleted, owner.token, nil), 204, "")
	e.wantListed(ownInvitations, p.token, 1)
	for _, org := range []string{accepted, refused, deleted, owner.org} {
		e.want(e.send("POST", ownInvitations+"/"+org+"/accept", p.token, nil), 404, "not_found")
	}
	e.clock.Advance(7 * 24 * time.Hour)
	token := e.login(p)["token"].(string)
	e.wantListed(ownInvitations, token, 0)
	e.want(e.send("POST", ownInvitations+"/"+expired+"/accept", token, nil), 404, "not_found")
}

func TestInvitations_Permissions(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, withInvitations)
	owner, admin, p := e.register(), e.register(), e.register()
	org := e.team(owner)
	e.join(admin, org, state.RoleAdmin)
	one := organizationsPath + org + "/invitations/" + p.id
	e.want(e.invite(owner, owner.org, p, "owner"), 409, "personal_organization")
	e.want(e.invite(owner, org, p, "owner"), 201, "")
	e.want(e.invite(admin, org, p, "viewer"), 403, "forbidden")
	e.want(e.send("DELETE", one, admin.token, nil), 403, "forbidden")
	e.want(e.send("DELETE", one, owner.token, nil), 204, "")
	e.want(e.invite(admin, org, p, "admin"), 201, "")
	e.want(e.send("DELETE", organizationsPath+org+"/members/"+admin.id, owner.token, nil), 204, "")
	e.want(e.send("POST", ownInvitations+"/"+org+"/accept", p.token, nil), 409, "conflict")
	e.cluster.SetLevel(2)
	e.want(e.invite(owner, org, p, "viewer"), 409, "conflict")
}
