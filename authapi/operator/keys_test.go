package operator_test

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/authapi/web"
)

// collect reads a whole list, two at a time.
func collect[T any](t *testing.T, list func(query func(string) string) (operator.Page[T], error), filter map[string]string) []T {
	t.Helper()
	query := map[string]string{"limit": "2"}
	for name, value := range filter {
		query[name] = value
	}
	var all []T
	for range 100 {
		page, err := list(func(name string) string { return query[name] })
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, page.Data...)
		if page.NextCursor == nil {
			return all
		}
		query["cursor"] = *page.NextCursor
	}
	t.Fatal("the list has no end")
	return nil
}

func wantCode(t *testing.T, err error, code string) {
	t.Helper()
	var p *web.Problem
	if !errors.As(err, &p) || p.Code != code {
		t.Errorf("error %v, want %s", err, code)
	}
}

func TestOperator_RevokesKeys(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, q := e.Register(), e.Register()
	works := func(key string, want int) {
		t.Helper()
		e.Want(e.Send("GET", "/api/v1/auth/me", key, nil), want, "")
	}
	maker := e.CreateKey(p.Token, p.Org, "*")
	child := e.CreateKey(maker["key"].(string), p.Org, "events:read")
	expiring := e.Send("POST", "/api/v1/api-keys", p.Token, object{"name": "k", "organization_id": p.Org, "scopes": []string{"*"},
		"expires_at": apitest.Epoch.Add(time.Minute).Format(time.RFC3339)}).Object(t)
	others := e.CreateKey(q.Token, q.Org, "*")
	kept := []string{e.CreateKey(p.Token, p.Org, "*")["key"].(string), e.CreateKey(p.Token, p.Org, "*")["key"].(string)}
	e.Clock.Advance(2 * time.Minute)

	keys := collect(t, e.Server.Operator.ListKeys, nil)
	if len(keys) != 6 || len(collect(t, e.Server.Operator.ListKeys, map[string]string{"organization_id": q.Org})) != 1 {
		t.Errorf("%d keys are listed", len(keys))
	}
	_, err := e.Server.Operator.ListKeys(func(name string) string { return map[string]string{"organization_id": "org_none"}[name] })
	wantCode(t, err, "not_found")

	sum := sha256.Sum256([]byte(maker["key"].(string)))
	found, err := e.Server.Operator.FindKey(hex.EncodeToString(sum[:]))
	if err != nil || found.ID != maker["id"] || found.UsageCount == 0 && found.Key != "" {
		t.Errorf("by its SHA-256: %+v, %v", found, err)
	}
	revoked, err := e.Server.Operator.RevokeKey(t.Context(), apitest.Operator, found.ID, "leaked")
	if err != nil || revoked.RevokedAt == nil {
		t.Fatalf("revoke: %+v, %v", revoked, err)
	}
	works(maker["key"].(string), 401)
	works(child["key"].(string), 401)
	works(kept[0], 200)
	if event := e.EveryEvent(map[string]string{"event": "api_key.revoked"}).Data[0]; event.Actor.Type != "operator" || event.Detail["note"] != "leaked" {
		t.Errorf("event %v", event)
	}
	if _, err := e.Server.Operator.RevokeKey(t.Context(), apitest.Operator, expiring["id"].(string), ""); err != nil {
		t.Errorf("a key that has expired: %v", err)
	}
	for name, code := range map[string]string{found.ID: "conflict", "key_none": "not_found", "x/y": "not_found"} {
		_, err := e.Server.Operator.RevokeKey(t.Context(), apitest.Operator, name, "")
		wantCode(t, err, code)
	}
	_, err = e.Server.Operator.RevokeKey(t.Context(), apitest.Operator, found.ID, strings.Repeat("x", 501))
	wantCode(t, err, "invalid_input")

	done, err := e.Server.Operator.RevokeKeys(t.Context(), apitest.Operator, p.Org, "")
	if err != nil || done.Revoked != 2 {
		t.Errorf("all keys: %+v, %v", done, err)
	}
	works(kept[0], 401)
	works(kept[1], 401)
	works(others["key"].(string), 200)
}

func TestOperator_ListsAndEndsSessions(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	var all []apitest.Person
	for range 5 {
		all = append(all, e.Register())
	}
	users, organizations := collect(t, e.Server.Operator.ListUsers, nil), collect(t, e.Server.Operator.ListOrganizations, nil)
	if len(users) != 5 || len(organizations) != 6 {
		t.Fatalf("%d users and %d organizations are listed, want 5, and theirs after default", len(users), len(organizations))
	}
	for i, p := range all {
		if users[i].ID != p.ID || users[i].Organizations[0].ID != p.Org || organizations[i+1].ID != p.Org {
			t.Errorf("%d: %+v, %+v, want %+v", i, users[i], organizations[i+1], p)
		}
	}
	p := all[0]
	second := e.Login(p)["token"].(string)
	page, err := e.Server.Operator.ListSessions(p.Name)
	if err != nil || len(page.Data) != 2 || page.Data[0].ID != p.Session {
		t.Fatalf("sessions %+v, %v", page, err)
	}
	if err := e.Server.Operator.EndSession(t.Context(), apitest.Operator, p.Session, "lost phone"); err != nil {
		t.Fatal(err)
	}
	e.Want(e.Send("GET", "/api/v1/auth/me", p.Token, nil), 401, "")
	e.Want(e.Send("GET", "/api/v1/auth/me", second, nil), 200, "")
	if event := e.Events(second, "?event=session.ended")[0]; event["actor"].(object)["type"] != "operator" || event["subject"].(object)["id"] != p.Session {
		t.Errorf("event %v", event)
	}
	wantCode(t, e.Server.Operator.EndSession(t.Context(), apitest.Operator, p.Session, ""), "not_found")
}

func TestOperator_SearchesKeys(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	e.CreateKey(p.Token, p.Org, "*")
	key := e.CreateKey(p.Token, p.Org, "*")
	query := map[string]string{"search": key["prefix"].(string)}
	if page, err := e.Server.Operator.ListKeys(func(name string) string { return query[name] }); err != nil || len(page.Data) != 1 || page.Data[0].ID != key["id"] {
		t.Errorf("found %+v, %v", page, err)
	}
}

func TestOperator_KeysShowTheStateThatARequestMeets(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	stays, disabled, deleted := e.Register(), e.Register(), e.Register()
	idOf := func(p apitest.Person, fields object) string { return e.KeyWith(p.Token, p.Org, fields)["id"].(string) }
	suspended, gone := idOf(stays, object{"owner": "acme"}), idOf(deleted, nil)
	want := map[string]string{idOf(stays, nil): "null", suspended: `"owner"`, idOf(disabled, nil): `"user"`}
	e.Want(e.Send("PATCH", "/api/v1/organizations/"+stays.Org+"/owners/acme", stays.Token, object{"enabled": false}), 200, "")
	e.Want(e.Send("DELETE", "/api/v1/auth/me", deleted.Token, object{"password": apitest.GoodPassword}), 204, "")
	if _, err := e.Server.Operator.SetUserDisabled(t.Context(), apitest.Operator, disabled.ID, true, ""); err != nil {
		t.Fatal(err)
	}

	got := map[string]string{}
	for _, key := range collect(t, e.Server.Operator.ListKeys, nil) {
		got[key.ID] = apitest.Encode(key.DisabledBy)
	}
	if !maps.Equal(got, want) {
		t.Errorf("the keys are disabled by %v, want %v", got, want)
	}
	if enabled := collect(t, e.Server.Operator.ListKeys, map[string]string{"enabled": "true"}); len(enabled) != 1 {
		t.Errorf("%d keys are listed as enabled, want 1", len(enabled))
	}
	if key, err := e.Server.Operator.FindKey(gone); err != nil || key.RevokedAt == nil {
		t.Errorf("the key of a deleted organization is not shown as revoked: %+v, %v", key, err)
	}
	users, organizations := collect(t, e.Server.Operator.ListUsers, nil), collect(t, e.Server.Operator.ListOrganizations, nil)
	if len(users) != 2 || len(organizations) != 3 {
		t.Errorf("%d users and %d organizations are listed, want 2, and theirs with default", len(users), len(organizations))
	}
	apitest.WantFields(t, e.Send("GET", "/api/v1/api-keys/"+suspended, stays.Token, nil).Object(t), object{"enabled": false})
	if list := e.Send("GET", "/api/v1/api-keys?disabled_by=owner", stays.Token, nil); len(list.Object(t)["data"].([]any)) != 1 {
		t.Errorf("got %s, want the key of acme", list.Body)
	}
}
