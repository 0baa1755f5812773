package oauth_test

import (
	"fmt"
	"slices"
	"testing"

	"sluice/authapi/account"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

// standing lists what an answer names: providers, then ids of keys.
func standing(t *testing.T, o object) (list []string) {
	t.Helper()
	for _, i := range o["identities"].([]any) {
		list = append(list, i.(object)["provider"].(string))
	}
	for _, k := range o["api_keys"].([]any) {
		list = append(list, k.(object)["id"].(string))
	}
	return list
}

// TestPassword_NamesWhatStays: somebody who had a session may have left a way in, which a new password does not close.
func TestPassword_NamesWhatStays(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	p, other := x.Register(), x.Register()
	password := apitest.GoodPassword
	change := func(more object) apitest.Answer {
		t.Helper()
		body := object{"current_password": password, "new_password": password + "x"}
		password += "x"
		for name, value := range more {
			body[name] = value
		}
		return x.Send("POST", "/api/v1/auth/password", p.Token, body)
	}
	x.Want(change(nil), 204, "")
	if a := change(object{"revoke_api_keys": false}); a.Status != 200 || len(standing(t, a.Object(t))) != 0 {
		t.Errorf("nothing stays, and %v is named", a)
	}

	b := x.Browser()
	a := b.Post("/api/v1/auth/identities/google/link", p.Token, object{"password": password})
	x.Want(a, 200, "")
	x.Want(b.Get(apitest.CallbackPath(t, x.IDP.Authorize(t, a.Object(t)["authorization_url"].(string)))), 200, "")
	key := x.CreateKey(p.Token, p.Org, "*")
	child := x.CreateKey(key["key"].(string), p.Org, "*")
	x.Join(p, other.Org, state.RoleAdmin)
	theirs := x.CreateKey(other.Token, other.Org, "*")
	mine := x.CreateKey(p.Token, other.Org, "*")
	lost := x.CreateKey(p.Token, other.Org, "*") // of an organization whose keys are not the user's to manage any more, see below

	x.Want(change(nil), 204, "") // who does not ask gets what a password's change always answered
	a = change(object{"unlink_identities": false})
	x.Want(a, 200, "")
	want := []string{"google", key["id"].(string), child["id"].(string), mine["id"].(string), lost["id"].(string)}
	slices.Sort(want[1:])
	got := standing(t, a.Object(t))
	slices.Sort(got[1:])
	if !slices.Equal(got, want) {
		t.Errorf("named %v, want %v", got, want)
	}
	x.Want(x.SignIn(x.Browser(), "google", ""), 200, "")

	x.Join(p, other.Org, state.RoleMember)
	a = change(object{"unlink_identities": true})
	x.Want(a, 200, "")
	if got := standing(t, a.Object(t)); !slices.Equal(got, want[1:]) { // a thief must not hide keys by giving up a role
		t.Errorf("named %v after the identities had gone, want %v", got, want[1:])
	}
	if got := identities(x.API, p.Token); len(got) != 0 {
		t.Errorf("identities %v", got)
	}
	if a := change(object{"revoke_api_keys": true}); a.Status != 200 || len(standing(t, a.Object(t))) != 0 {
		t.Errorf("%v is named after all had gone", a)
	}
	for name, c := range map[string]struct {
		key    object
		status int
	}{"a key": {key, 401}, "its key": {child, 401}, "another's": {theirs, 200}, "one of another's organization": {mine, 401}} {
		if a := x.Send("GET", "/api/v1/auth/me", c.key["key"].(string), nil); a.Status != c.status {
			t.Errorf("%s: %d, want %d", name, a.Status, c.status)
		}
	}
	events := apitest.EventNames(x.Events(p.Token, "?event=api_key.revoked"))
	if len(events) != 2 || len(x.Events(p.Token, "?event=identity.unlinked")) != 1 {
		t.Errorf("events %v", events)
	}
}

// TestResetPassword_TakesAway does the same as an operator, who may revoke every key, however many there are.
func TestResetPassword_TakesAway(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	p, other := x.Register(), x.Register()
	b := x.Browser()
	x.Want(b.Get(beginLink(x, b, p.Token, "google", nil)), 200, "")
	x.Join(p, other.Org, state.RoleAdmin)
	mine := x.CreateKey(p.Token, other.Org, "*")
	x.Join(p, other.Org, state.RoleViewer)
	for i := range 250 {
		x.Cluster.PutKey(state.APIKey{ID: fmt.Sprintf("key_%026d", i), OrganizationID: p.Org, CreatedBy: p.ID, Hash: fmt.Append(nil, i), CreatedAt: 1})
	}
	by := operator.Operator{Address: "192.0.2.1"}
	made, err := x.Server.Operator.ResetPassword(t.Context(), by, p.Name, account.Cleanup{})
	if err != nil || len(made.Stays.Identities) != 1 || len(made.Stays.APIKeys) != 251 || made.Stays.More {
		t.Fatalf("%d identities, %d keys, more %v; %v", len(made.Stays.Identities), len(made.Stays.APIKeys), made.Stays.More, err)
	}
	made, err = x.Server.Operator.ResetPassword(t.Context(), by, p.Name, account.Cleanup{Identities: true, APIKeys: true})
	if err != nil || len(made.Stays.Identities) != 0 || len(made.Stays.APIKeys) != 0 || made.Stays.More {
		t.Fatalf("stays %+v, %v", made.Stays, err)
	}
	x.Want(x.Send("GET", "/api/v1/auth/me", mine["key"].(string), nil), 401, "invalid_credential")
	x.Want(x.Send("POST", "/api/v1/auth/login", "", object{"username": p.Name, "password": made.Password, "new_password": apitest.GoodPassword}), 200, "")
}
