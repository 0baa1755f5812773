package account_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

func TestDeleteAccount(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, q := e.Register(), e.Register()
	org, alone := e.Team(p), e.Team(p)
	key := e.CreateKey(p.Token, org, "events:read")["key"].(string)
	lost := e.CreateKey(p.Token, alone, "events:read")["key"].(string)
	e.Join(q, org, state.RoleAdmin)
	const me = "/api/v1/auth/me"
	e.Want(e.Send("DELETE", me, p.Token, object{"password": apitest.GoodPassword}), 409, "last_owner")
	e.Want(e.Send("POST", apitest.OrganizationsPath+org+"/transfer", p.Token, object{"user_id": q.ID}), 200, "")
	e.Want(e.Send("DELETE", me, p.Token, object{"password": "wrong-password-1"}), 401, "invalid_credentials")
	for _, body := range []any{nil, object{}, object{"password": ""}} {
		e.Want(e.Send("DELETE", me, p.Token, body), 422, "invalid_input")
	}
	e.Want(e.Send("DELETE", me, key, object{"password": apitest.GoodPassword}), 403, "forbidden")
	e.Want(e.Send("DELETE", me, "", object{"password": apitest.GoodPassword}), 401, "authentication_required")
	e.Want(e.Send("DELETE", me, p.Token, object{"password": apitest.GoodPassword}), 204, "")

	e.Want(e.Send("GET", me, p.Token, nil), 401, "invalid_credential")
	e.Want(e.Refresh(p.Refresh), 401, "session_ended")
	e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": p.Name, "password": apitest.GoodPassword}), 401, "invalid_credentials")
	e.Want(e.Send("GET", me, key, nil), 200, "") // it is the organization's
	e.Want(e.Send("GET", me, lost, nil), 401, "invalid_credential")
	members := e.Send("GET", apitest.OrganizationsPath+org+"/members", q.Token, nil).Object(t)["data"].([]any)
	if len(members) != 1 {
		t.Errorf("members: %v", members)
	}
	events := e.Events(q.Token, "?organization_id="+org+"&event=member.removed")
	if len(events) != 1 || events[0]["subject"].(object)["id"] != p.ID || events[0]["detail"].(object)["reason"] != "account_deleted" {
		t.Errorf("events = %v", events)
	}
	if u, err := e.Server.Operator.FindUser(p.ID); err != nil || u.Username != "" || u.Email != "" || u.DeletedAt == nil || u.HasPassword {
		t.Errorf("record: %+v, %v", u, err)
	}
	var got []string
	for _, ev := range e.EveryEvent(map[string]string{"actor": p.ID, "since": e.Clock.Now().Add(-time.Millisecond).Format(time.RFC3339)}).Data {
		if ev.Event == "organization.deleted" || ev.Event == "user.deleted" {
			got = append(got, ev.Event)
		}
	}
	if !slices.Equal(got, []string{"organization.deleted", "organization.deleted", "user.deleted"}) {
		t.Errorf("events = %q", got)
	}
	// The name stays taken, and the address is free.
	e.Want(e.Send("POST", "/api/v1/auth/register", "", object{"username": p.Name, "email": p.Email, "password": apitest.GoodPassword}), 409, "username_taken")
	e.Want(e.Send("POST", "/api/v1/auth/register", "", object{"username": p.Name + "2", "email": p.Email, "password": apitest.GoodPassword}), 201, "")
}

// An account without a password is ended by a fresh sign-in.
func TestDeleteAccount_WithoutPassword(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, q := e.Register(), e.Register()
	for _, who := range []apitest.Person{p, q} {
		u, _ := e.Cluster.User(who.ID)
		u.PasswordHash = ""
		e.Cluster.PutUser(*u)
	}
	e.Clock.Advance(9 * time.Minute)
	e.Want(e.Send("DELETE", "/api/v1/auth/me", p.Token, nil), 204, "")
	e.Clock.Advance(2 * time.Minute)
	e.Want(e.Send("DELETE", "/api/v1/auth/me", q.Token, object{}), 403, "reauthentication_required")
	// Refreshing is no sign-in.
	token := e.Refresh(q.Refresh).Object(t)["token"].(string)
	e.Want(e.Send("DELETE", "/api/v1/auth/me", token, nil), 403, "reauthentication_required")
}

// What ends many memberships is told in every organization, in more entries than one.
func TestDeleteAccount_ManyOrganizations(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, q := e.Register(), e.Register()
	const orgs = 250
	for i := range orgs {
		id := fmt.Sprintf("org_many%03d", i)
		e.PutOrganization(id, "")
		e.Join(q, id, state.RoleOwner)
		e.Join(p, id, state.RoleMember)
	}
	before := e.Cluster.Index()
	e.Want(e.Send("DELETE", "/api/v1/auth/me", p.Token, object{"password": apitest.GoodPassword}), 204, "")
	if n := e.Cluster.Index() - before; n != 3 {
		t.Errorf("%d entries", n)
	}
	count := 0
	query := map[string]string{"event": "member.removed", "limit": "200"}
	for range 3 {
		page := e.EveryEvent(query)
		count += len(page.Data)
		if page.NextCursor == nil {
			break
		}
		query["cursor"] = *page.NextCursor
	}
	if count != orgs {
		t.Errorf("%d events, want %d", count, orgs)
	}
}

// Guessing the password of a session that was found open is slowed like signing in.
func TestDeleteAccount_GuessesAreCounted(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	for i := range 11 {
		a := e.Send("DELETE", "/api/v1/auth/me", p.Token, object{"password": fmt.Sprint("wrong-password-", i)})
		if want := map[bool]int{true: 401, false: 429}[i < 10]; a.Status != want {
			t.Fatalf("guess %d: status %d, want %d", i, a.Status, want)
		}
	}
}
