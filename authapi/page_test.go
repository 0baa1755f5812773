package authapi_test

import (
	"strings"
	"testing"

	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

// TestCursor_OnlyFromItsList takes the cursor of each list to all others.
func TestCursor_OnlyFromItsList(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, other := e.Register(), e.Register()
	e.Join(other, p.Org, state.RoleOwner)
	e.Login(p)
	team := e.Send("POST", "/api/v1/organizations", p.Token, object{"name": "team"}).Object(t)["id"].(string)
	for i, provider := range []string{"github", "google"} {
		e.CreateKey(p.Token, p.Org, "events:read")
		e.CreateKey(p.Token, team, "events:read")
		link := state.LinkIdentity{Identity: state.Identity{Provider: provider, Subject: "1", UserID: p.ID, CreatedAt: 1}, SessionID: p.Session}
		if _, err := e.Cluster.Propose(t.Context(), [16]byte{byte(i + 1)}, link); err != nil {
			t.Fatal(err)
		}
	}
	lists := []string{
		"/api/v1/auth/sessions", "/api/v1/auth/identities", "/api/v1/organizations", "/api/v1/organizations/" + p.Org + "/members",
		"/api/v1/api-keys?organization_id=" + p.Org, "/api/v1/api-keys?organization_id=" + team, "/api/v1/api-keys?environment=live",
		"/api/v1/audit-logs?organization_id=" + p.Org, "/api/v1/audit-logs?event=api_key.created",
	}
	get := func(token, list, more string) apitest.Answer {
		t.Helper()
		if !strings.Contains(list, "?") {
			more = strings.Replace(more, "&", "?", 1)
		}
		return e.Send("GET", list+more, token, nil)
	}
	cursors := map[string]string{}
	for _, list := range lists {
		next, ok := get(p.Token, list, "&limit=1").Object(t)["next_cursor"].(string)
		if !ok {
			t.Fatalf("%s has no second page", list)
		}
		cursors[list] = next
		e.Want(get(p.Token, list, "&limit=2&cursor="+next), 200, "")
		for n := range next {
			if a := get(p.Token, list, "&cursor="+next[:n]); (n > 0) != (a.Status == 422) {
				t.Errorf("%s with %d characters of its cursor: %d", list, n, a.Status)
			}
		}
	}
	for from, cursor := range cursors {
		for _, list := range lists {
			if a := get(p.Token, list, "&cursor="+cursor); (from == list) != (a.Status == 200) {
				t.Errorf("the cursor of %s at %s: %d", from, list, a.Status)
			}
		}
	}
	// What is the same list by another name, or of another reader, goes on.
	keys := "/api/v1/api-keys?organization_id=" + p.Org
	e.Want(get(p.Token, "/api/v1/api-keys", "&cursor="+cursors[keys]), 200, "")
	e.Want(get(other.Token, keys, "&cursor="+cursors[keys]), 200, "")
	// The lists of two users are two lists.
	e.Fields(get(other.Token, "/api/v1/auth/sessions", "&cursor="+cursors["/api/v1/auth/sessions"]))
	for _, made := range []string{"YQ", "a2V5XzE", strings.Repeat("QUFB", 200)} {
		e.Fields(get(p.Token, keys, "&cursor="+made))
	}
}
