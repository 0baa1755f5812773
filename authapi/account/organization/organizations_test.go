package organization_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

func TestOrganization_RenameAndDelete(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, viewer := e.Register(), e.Register()
	org := e.Team(owner)
	path := apitest.OrganizationsPath + org
	e.Join(viewer, org, state.RoleViewer)
	a := e.Send("PATCH", path, owner.Token, object{"name": " Büro "})
	e.Want(a, 200, "")
	if o := a.Object(t); o["name"] != "Büro" || o["role"] != "owner" || o["id"] != org {
		t.Errorf("renamed: %s", a.Body)
	}
	if got := e.Send("GET", path, viewer.Token, nil).Object(t)["name"]; got != "Büro" {
		t.Errorf("name = %v", got)
	}
	before := e.Cluster.Changes()
	e.Want(e.Send("PATCH", path, owner.Token, object{}), 200, "")
	if e.Cluster.Changes() != before {
		t.Error("an empty change made a log entry")
	}
	for _, bad := range []any{nil, "", " ", 5, strings.Repeat("x", 101), "a\nb"} {
		if f := e.Fields(e.Send("PATCH", path, owner.Token, object{"name": bad})); !f["name"] {
			t.Errorf("%v: errors in %v", bad, f)
		}
	}
	for _, plan := range []any{"gold", nil, 5} {
		e.Want(e.Send("PATCH", path, owner.Token, object{"name": "x", "plan": plan}), 403, "forbidden")
	}
	key := e.CreateKey(owner.Token, org, "organizations:*")["key"].(string)
	e.Want(e.Send("PATCH", path, key, object{"name": "By key"}), 200, "")
	got := apitest.EventNames(e.Events(owner.Token, "?organization_id="+org+"&event=organization.*"))
	if !slices.Equal(got, []string{"organization.updated", "organization.updated", "organization.created"}) {
		t.Errorf("events = %q", got)
	}

	e.Want(e.Send("DELETE", apitest.OrganizationsPath+owner.Org, owner.Token, nil), 409, "personal_organization")
	e.Want(e.Send("DELETE", path, owner.Token, nil), 204, "")
	e.Want(e.Send("DELETE", path, owner.Token, nil), 404, "not_found")
	e.Want(e.Send("GET", path, viewer.Token, nil), 404, "not_found")
	e.Want(e.Send("GET", "/api/v1/auth/me", key, nil), 401, "invalid_credential")
	if d := e.Send("GET", "/api/v1/organizations", owner.Token, nil).Object(t)["data"].([]any); len(d) != 1 {
		t.Errorf("lists %v", d)
	}
	all := e.EveryEvent(map[string]string{"organization_id": org, "event": "organization.deleted"})
	if len(all.Data) != 1 || *all.Data[0].Actor.ID != owner.ID {
		t.Errorf("events = %+v", all.Data)
	}
}

func TestMembers(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, p, q := e.Register(), e.Register(), e.Register()
	org := e.Team(owner)
	path := apitest.OrganizationsPath + org + "/members"
	a := e.Send("POST", path, owner.Token, object{"username": strings.ToUpper(p.Name), "role": "admin"}, "Idempotency-Key", "one")
	e.Want(a, 201, "")
	added := a.Object(t)
	gotMember := object{"user_id": added["user_id"], "username": added["username"], "role": added["role"], "status": added["status"]}
	wantMember := object{"user_id": p.ID, "username": p.Name, "role": "admin", "status": "active"}
	if diff := cmp.Diff(wantMember, gotMember); diff != "" {
		t.Errorf("added member (-want +got):\n%s", diff)
	}
	if added["created_at"] == nil {
		t.Error("added member: got no created_at, want a time")
	}
	if len(added) != 6 {
		t.Errorf("added member: got %v, want 6 fields", added)
	}
	again := e.Send("POST", path, owner.Token, object{"username": strings.ToUpper(p.Name), "role": "admin"}, "Idempotency-Key", "one")
	if again.Status != 201 || again.Body != a.Body || again.Header.Get("Idempotency-Replayed") != "true" {
		t.Errorf("again: %d %s", again.Status, again.Body)
	}
	e.Want(e.Send("POST", path, owner.Token, object{"user_id": p.ID, "role": "viewer"}), 409, "already_member")
	e.Want(e.Send("POST", path, p.Token, object{"user_id": q.ID, "role": "viewer"}), 201, "")
	e.Want(e.Send("PATCH", path+"/"+q.ID, p.Token, object{"role": "member"}), 200, "")
	e.Want(e.Send("PATCH", path+"/"+q.ID, p.Token, object{"role": "member"}), 200, "") // nothing to do
	for _, c := range []struct {
		body object
		want string
	}{
		{object{"role": "viewer"}, "username"}, {object{"username": q.Name, "user_id": q.ID, "role": "viewer"}, "username"},
		{object{"username": q.Name}, "role"}, {object{"username": q.Name, "role": "king"}, "role"}, {object{"username": q.Name, "role": "Owner"}, "role"},
	} {
		if f := e.Fields(e.Send("POST", path, owner.Token, c.body)); !f[c.want] {
			t.Errorf("%v: errors in %v", c.body, f)
		}
	}
	for _, nobody := range []object{{"username": "nobody-here"}, {"username": "no name"}, {"user_id": "usr_none"}, {"user_id": "no id"}, {"username": p.Email}} {
		nobody["role"] = "viewer"
		e.Want(e.Send("POST", path, owner.Token, nobody), 404, "not_found")
	}
	if f := e.Fields(e.Send("PATCH", path+"/"+q.ID, owner.Token, object{})); !f["role"] {
		t.Errorf("errors in %v", f)
	}
	e.Want(e.Send("PATCH", path+"/"+q.ID, owner.Token, object{"role": nil}), 422, "invalid_input")
	stranger := e.Register()
	e.Want(e.Send("PATCH", path+"/"+stranger.ID, owner.Token, object{"role": "viewer"}), 404, "not_found")
	e.Want(e.Send("GET", path+"/"+stranger.ID, owner.Token, nil), 404, "not_found")
	e.Want(e.Send("DELETE", path+"/"+stranger.ID, owner.Token, nil), 404, "not_found")

	// Pages, by user id.
	want := []string{owner.ID + " owner", p.ID + " admin", q.ID + " member"}
	slices.Sort(want)
	var got []string
	cursor := ""
	for range 4 {
		a := e.Send("GET", path+"?limit=2"+cursor, q.Token, nil)
		e.Want(a, 200, "")
		for _, v := range a.Object(t)["data"].([]any) {
			got = append(got, v.(object)["user_id"].(string)+" "+v.(object)["role"].(string))
			if strings.Contains(apitest.Encode(v), "@") {
				t.Errorf("a member's address is shown: %v", v)
			}
		}
		next, ok := a.Object(t)["next_cursor"].(string)
		if !ok {
			break
		}
		cursor = "&cursor=" + next
	}
	if !slices.Equal(got, want) {
		t.Errorf("members %q, want %q", got, want)
	}

	e.Want(e.Send("DELETE", path+"/"+q.ID, p.Token, nil), 204, "")
	e.Want(e.Send("GET", apitest.OrganizationsPath+org, q.Token, nil), 404, "not_found")
	events := e.Events(owner.Token, "?organization_id="+org+"&event=member.*")
	if got := apitest.EventNames(events); !slices.Equal(got, []string{"member.removed", "member.updated", "member.added", "member.added"}) {
		t.Errorf("events = %q", got)
	}
	if ev := events[1]; ev["actor"].(object)["id"] != p.ID || ev["subject"].(object)["id"] != q.ID || apitest.Encode(ev["detail"]) != `{"from":"viewer","role":"member"}` {
		t.Errorf("event = %v", ev)
	}
}

// Nobody but an owner makes, changes or removes one, and no key below everything an admin.
func TestMembers_Escalation(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, admin, member, extra := e.Register(), e.Register(), e.Register(), e.Register()
	org := e.Team(owner)
	path := apitest.OrganizationsPath + org + "/members"
	e.Join(admin, org, state.RoleAdmin)
	e.Join(member, org, state.RoleMember)
	managing := e.CreateKey(owner.Token, org, "organizations:*", "api-keys:*")["key"].(string)
	all := e.CreateKey(owner.Token, org, "*")["key"].(string)
	before := e.Cluster.Changes()
	for who, credential := range map[string]string{"admin": admin.Token, "key": managing, "key with *": all} {
		for _, r := range []struct {
			method, path string
			body         any
		}{
			{"POST", path, object{"user_id": extra.ID, "role": "owner"}},
			{"PATCH", path + "/" + member.ID, object{"role": "owner"}},
			{"PATCH", path + "/" + owner.ID, object{"role": "viewer"}},
			{"DELETE", path + "/" + owner.ID, nil},
		} {
			if a := e.Send(r.method, r.path, credential, r.body); a.Status != 403 {
				t.Errorf("%s: %s %s: %d %s", who, r.method, r.path, a.Status, a.Body)
			}
		}
	}
	e.Want(e.Send("PATCH", path+"/"+admin.ID, admin.Token, object{"role": "owner"}), 403, "forbidden")
	e.Want(e.Send("POST", path, managing, object{"user_id": extra.ID, "role": "admin"}), 403, "insufficient_scope")
	e.Want(e.Send("PATCH", path+"/"+member.ID, managing, object{"role": "admin"}), 403, "insufficient_scope")
	e.Want(e.Send("PATCH", path+"/"+admin.ID, managing, object{"role": "viewer"}), 403, "insufficient_scope")
	e.Want(e.Send("DELETE", path+"/"+admin.ID, managing, nil), 403, "insufficient_scope")
	if e.Cluster.Changes() != before {
		t.Error("a refusal made a log entry")
	}
	e.Want(e.Send("POST", path, all, object{"user_id": extra.ID, "role": "admin"}), 201, "")
	e.Want(e.Send("DELETE", path+"/"+extra.ID, all, nil), 204, "")
	e.Want(e.Send("POST", path, managing, object{"user_id": extra.ID, "role": "member"}), 201, "")
}

// A role that is lost while the request is on its way is lost: the log decides.
func TestMembers_RoleLostMeanwhile(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, admin, extra := e.Register(), e.Register(), e.Register()
	org := e.Team(owner)
	path := apitest.OrganizationsPath + org
	for _, r := range []struct {
		method, path string
		body         any
	}{
		{"PATCH", path, object{"name": "x"}},
		{"POST", path + "/members", object{"user_id": extra.ID, "role": "viewer"}},
		{"POST", "/api/v1/api-keys", object{"name": "k", "organization_id": org, "scopes": []string{"*"}}},
	} {
		e.Join(admin, org, state.RoleAdmin)
		e.Cluster.SetOnPropose(func(state.Command) (bool, error) {
			e.Cluster.ChangeRoleLocked(org, admin.ID, state.RoleViewer)
			return true, nil
		})
		a := e.Send(r.method, r.path, admin.Token, r.body)
		e.Cluster.SetOnPropose(nil)
		e.Want(a, 403, "forbidden")
	}
}

func TestMembers_Leave(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner := e.Register()
	org := e.Team(owner)
	path := apitest.OrganizationsPath + org + "/members/"
	for _, role := range []string{state.RoleAdmin, state.RoleMember, state.RoleViewer} {
		p := e.Register()
		e.Join(p, org, role)
		e.Want(e.Send("DELETE", path+p.ID, p.Token, nil), 204, "")
		e.Want(e.Send("DELETE", path+p.ID, p.Token, nil), 404, "not_found")
		e.Want(e.Send("GET", apitest.OrganizationsPath+org, p.Token, nil), 404, "not_found")
	}
	e.Want(e.Send("DELETE", path+owner.ID, owner.Token, nil), 409, "last_owner")
	e.Want(e.Send("PATCH", path+owner.ID, owner.Token, object{"role": "admin"}), 409, "last_owner")
	e.Want(e.Send("DELETE", apitest.OrganizationsPath+owner.Org+"/members/"+owner.ID, owner.Token, nil), 409, "personal_organization")
	second := e.Register()
	e.Want(e.Send("POST", apitest.OrganizationsPath+owner.Org+"/members", owner.Token, object{"user_id": second.ID, "role": "owner"}), 409, "personal_organization")
	e.Want(e.Send("POST", apitest.OrganizationsPath+org+"/members", owner.Token, object{"user_id": second.ID, "role": "owner"}), 201, "")
	e.Want(e.Send("DELETE", path+owner.ID, owner.Token, nil), 204, "")
	e.Want(e.Send("DELETE", path+second.ID, second.Token, nil), 409, "last_owner")
}

func TestTransfer(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, p, stranger := e.Register(), e.Register(), e.Register()
	org := e.Team(owner)
	e.Join(p, org, state.RoleViewer)
	path := apitest.OrganizationsPath + org + "/transfer"
	e.Want(e.Send("POST", path, owner.Token, object{"user_id": stranger.ID}), 404, "not_found")
	e.Want(e.Send("POST", path, owner.Token, object{"username": "nobody-here"}), 404, "not_found")
	for _, bad := range []object{{}, {"user_id": owner.ID}, {"user_id": p.ID, "username": p.Name}} {
		e.Want(e.Send("POST", path, owner.Token, bad), 422, "invalid_input")
	}
	e.Want(e.Send("POST", apitest.OrganizationsPath+owner.Org+"/transfer", owner.Token, object{"user_id": p.ID}), 409, "personal_organization")
	e.Join(p, owner.Org, state.RoleAdmin)
	e.Want(e.Send("POST", apitest.OrganizationsPath+owner.Org+"/transfer", owner.Token, object{"user_id": p.ID}), 409, "personal_organization")

	a := e.Send("POST", path, owner.Token, object{"username": p.Name}, "Idempotency-Key", "t")
	e.Want(a, 200, "")
	if o := a.Object(t); o["role"] != "admin" || o["id"] != org {
		t.Errorf("transferred: %s", a.Body)
	}
	role := func(who apitest.Person) any {
		return e.Send("GET", apitest.OrganizationsPath+org, who.Token, nil).Object(t)["role"]
	}
	if role(owner) != "admin" || role(p) != "owner" {
		t.Errorf("roles %v and %v", role(owner), role(p))
	}
	e.Want(e.Send("POST", path, owner.Token, object{"username": p.Name}), 403, "forbidden")
	again := e.Send("POST", path, owner.Token, object{"username": p.Name}, "Idempotency-Key", "t")
	if again.Status != 200 || again.Body != a.Body || again.Header.Get("Idempotency-Replayed") != "true" {
		t.Errorf("again: %d %s", again.Status, again.Body)
	}
	e.Want(e.Send("POST", path, owner.Token, object{"username": p.Name}, "Idempotency-Key", "other"), 403, "forbidden")
	if ev := e.Events(p.Token, "?organization_id="+org+"&event=organization.transferred"); len(ev) != 1 || ev[0]["detail"].(object)["to"] != p.ID {
		t.Errorf("events = %v", ev)
	}
}

// A key of a chain that is too deep would be dead from the start: it is not made.
func TestCreateKey_ChainIsBounded(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	secret := e.CreateKey(p.Token, p.Org, "api-keys:manage")["key"].(string)
	for range state.MaxKeyChain - 1 {
		secret = e.CreateKey(secret, p.Org, "api-keys:manage")["key"].(string)
	}
	e.Want(e.Send("GET", "/api/v1/auth/me", secret, nil), 200, "")
	a := e.Send("POST", "/api/v1/api-keys", secret, object{"name": "k", "organization_id": p.Org, "scopes": []string{"api-keys:manage"}})
	e.Want(a, 403, "forbidden")
}

func TestOrganizations(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	for _, bad := range []any{object{"name": ""}, object{"name": strings.Repeat("x", 101)}, object{"name": "a\nb"}, object{}} {
		if f := e.Fields(e.Send("POST", "/api/v1/organizations", p.Token, bad)); !f["name"] {
			t.Errorf("%v: errors in %v", bad, f)
		}
	}
	want := []string{p.Org}
	for i := range 4 {
		a := e.Send("POST", "/api/v1/organizations", p.Token, object{"name": fmt.Sprintf(" Org %d ", i)})
		e.Want(a, 201, "")
		o := a.Object(t)
		if o["name"] != fmt.Sprintf("Org %d", i) || o["personal"] != false || o["role"] != "owner" {
			t.Errorf("created %s", a.Body)
		}
		want = append(want, o["id"].(string))
		got := e.Send("GET", "/api/v1/organizations/"+o["id"].(string), p.Token, nil)
		if got.Body != a.Body {
			t.Errorf("read %s, created %s", got.Body, a.Body)
		}
	}
	var got []string
	cursor := ""
	for range 5 {
		a := e.Send("GET", "/api/v1/organizations?limit=2"+cursor, p.Token, nil)
		for _, o := range a.Object(t)["data"].([]any) {
			got = append(got, o.(object)["id"].(string))
		}
		next, ok := a.Object(t)["next_cursor"].(string)
		if !ok {
			break
		}
		cursor = "&cursor=" + next
	}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("listed %q, want %q", got, want)
	}
	key := e.CreateKey(p.Token, p.Org, "organizations:read")["key"].(string)
	a := e.Send("GET", "/api/v1/organizations", key, nil)
	if d := a.Object(t)["data"].([]any); len(d) != 1 || d[0].(object)["id"] != p.Org || d[0].(object)["role"] != nil {
		t.Errorf("a key lists %s", a.Body)
	}
}
