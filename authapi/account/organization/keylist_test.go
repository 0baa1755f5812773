package organization_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

func TestListKeys_Filters(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	create := func(credential string, body object) object {
		t.Helper()
		body["organization_id"] = p.Org
		a := e.Send("POST", "/api/v1/api-keys", credential, body)
		e.Want(a, 201, "")
		return a.Object(t)
	}
	maker := create(p.Token, object{"name": "Maker", "scopes": []string{"*"}})
	create(p.Token, object{"name": "reader", "scopes": []string{"events:read"}, "environment": "test"})
	create(p.Token, object{"name": "Short reader", "scopes": []string{"events:*", "triggers:read"}, "expires_at": "2026-03-04T05:10:00Z"})
	create(maker["key"].(string), object{"name": "made", "scopes": []string{"triggers:write"}})
	e.Clock.Advance(10 * time.Minute)
	list := func(query string) string {
		t.Helper()
		a := e.Send("GET", "/api/v1/api-keys?organization_id="+p.Org+query, p.Token, nil)
		e.Want(a, 200, "")
		var got []string
		for _, k := range a.Object(t)["data"].([]any) {
			got = append(got, k.(object)["name"].(string))
		}
		return strings.Join(got, ",")
	}
	for query, want := range map[string]string{
		"":                                      "Maker,reader,Short reader,made",
		"&environment=test":                     "reader",
		"&environment=live":                     "Maker,Short reader,made",
		"&name=READER":                          "reader,Short reader",
		"&name=m":                               "Maker,made",
		"&created_by=" + p.ID:                   "Maker,reader,Short reader",
		"&created_by=" + maker["id"].(string):   "made",
		"&created_by=usr_none":                  "",
		"&scope=events:read":                    "Maker,reader,Short reader",
		"&scope=events:*":                       "Maker,Short reader",
		"&scope=*":                              "Maker",
		"&expired=true":                         "Short reader",
		"&expired=false":                        "Maker,reader,made",
		"&expired=false&scope=triggers:write":   "Maker,made",
		"&name=reader&environment=test&limit=1": "reader",
	} {
		if got := list(query); got != want {
			t.Errorf("%s: %q, want %q", query, got, want)
		}
	}
	for query, field := range map[string]string{
		"&environment=prod": "environment", "&expired=yes": "expired", "&expired=1": "expired", "&scope=nothing:read": "scope", "&scope=x": "scope",
		"&created_by=a%20b": "created_by", "&name=" + strings.Repeat("x", 401): "name",
	} {
		if f := e.Fields(e.Send("GET", "/api/v1/api-keys?organization_id="+p.Org+query, p.Token, nil)); !f[field] {
			t.Errorf("%s: errors in %v", query, f)
		}
	}
	// A stranger learns nothing from what is wrong with a filter.
	e.Want(e.Send("GET", "/api/v1/api-keys?organization_id="+p.Org+"&expired=yes", e.Register().Token, nil), 404, "not_found")
	// Pages of a filtered list leave nothing out and repeat nothing.
	for i := range 230 {
		create(p.Token, object{"name": fmt.Sprintf("page %d", i), "scopes": []string{[]string{"events:read", "limits:check"}[i%2]}})
	}
	var got []string
	cursor := ""
	for range 100 {
		a := e.Send("GET", "/api/v1/api-keys?name=page&scope=limits:check&limit=9&organization_id="+p.Org+cursor, p.Token, nil)
		e.Want(a, 200, "")
		for _, k := range a.Object(t)["data"].([]any) {
			got = append(got, k.(object)["id"].(string))
		}
		next, ok := a.Object(t)["next_cursor"].(string)
		if !ok {
			break
		}
		cursor = "&cursor=" + next
	}
	if !slices.IsSorted(got) || len(slices.Compact(slices.Clone(got))) != 115 || len(got) != 115 {
		t.Errorf("pages gave %d keys, want 115", len(got))
	}
}

func TestKeyStats(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	for i := range 205 {
		k := state.APIKey{ID: fmt.Sprintf("key_%03d", i), OrganizationID: p.Org, Hash: []byte{byte(i), byte(i >> 8)}, Environment: []string{"live", "test"}[i%2], CreatedAt: 1}
		if i < 3 {
			k.ExpiresAt = apitest.Epoch.UnixMilli()
		}
		e.Cluster.PutKey(k)
	}
	if _, err := e.Cluster.Propose(t.Context(), [16]byte{9}, state.RecordKeyUse{Keys: []state.KeyUses{
		{KeyID: "key_001", At: apitest.Epoch.Add(-48 * time.Hour).UnixMilli(), Count: 5}, {KeyID: "key_204", At: apitest.Epoch.Add(-time.Hour).UnixMilli(), Count: 7},
	}}); err != nil {
		t.Fatal(err)
	}
	path := "/api/v1/organizations/" + p.Org + "/api-keys/stats"
	a := e.Send("GET", path, p.Token, nil)
	e.Want(a, 200, "")
	want := `{"organization_id":"` + p.Org + `","keys":205,"live":103,"test":102,"expired":3,"never_used":203,"used_last_day":1,"usage_count":12,` +
		`"last_used_at":"2026-03-04T04:06:07Z","complete":true}`
	if a.Body != want {
		t.Errorf("stats %s, want %s", a.Body, want)
	}
	member, stranger := e.Register(), e.Register()
	e.Join(member, p.Org, state.RoleMember)
	e.Want(e.Send("GET", path, member.Token, nil), 403, "forbidden")
	e.Want(e.Send("GET", path, stranger.Token, nil), 404, "not_found")
	e.Want(e.Send("GET", path, "", nil), 401, "authentication_required")
	e.Want(e.Send("GET", path, e.CreateKey(p.Token, p.Org, "events:read")["key"].(string), nil), 403, "insufficient_scope")
	e.Want(e.Send("GET", path, e.CreateKey(p.Token, p.Org, "api-keys:manage")["key"].(string), nil), 200, "")
}
