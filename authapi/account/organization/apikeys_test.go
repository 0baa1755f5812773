package organization_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

func TestCreateKey_Invalid(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	good := object{"name": "k", "organization_id": p.Org, "scopes": []string{"events:read"}}
	for _, c := range []struct {
		change object
		want   string
	}{
		{object{"name": ""}, "name"},
		{object{"name": "   "}, "name"},
		{object{"name": nil}, "name"},
		{object{"name": strings.Repeat("x", 101)}, "name"},
		{object{"name": "a\u0000b"}, "name"},
		{object{"organization_id": nil}, "organization_id"},
		{object{"scopes": []string{"events:read", ""}}, "scopes"},
		{object{"scopes": []string{"nothing:read"}}, "scopes"},
		{object{"scopes": []string{"events"}}, "scopes"},
		{object{"scopes": []string{"events:"}}, "scopes"},
		{object{"scopes": []string{"events:Read"}}, "scopes"},
		{object{"scopes": []string{"events:re ad"}}, "scopes"},
		{object{"scopes": []string{"*:read"}}, "scopes"},
		{object{"scopes": []string{"**"}}, "scopes"},
		{object{"scopes": []string{"events:" + strings.Repeat("a", 100)}}, "scopes"},
		{object{"scopes": slices.Repeat([]string{"events:read"}, 101)}, "scopes"},
		{object{"environment": "prod"}, "environment"},
		{object{"environment": ""}, "environment"},
		{object{"expires_at": "tomorrow"}, "expires_at"},
		{object{"expires_at": ""}, "expires_at"},
		{object{"expires_at": apitest.Epoch.Format(time.RFC3339)}, "expires_at"},
		{object{"expires_at": apitest.Epoch.Add(-time.Hour).Format(time.RFC3339)}, "expires_at"},
		{object{"expires_at": "9999-01-01T00:00:00Z"}, "expires_at"},
		{object{"rate_limit": object{"limit": 0, "window_seconds": 60}}, "rate_limit.limit"},
		{object{"rate_limit": object{"limit": -1, "window_seconds": 60}}, "rate_limit.limit"},
		{object{"rate_limit": object{"limit": 10, "window": "32d"}}, "rate_limit.window"},
		{object{"rate_limit": object{"limit": 10, "window": "1m", "time_zone": "UTC"}}, "rate_limit.window"},
		{object{"rate_limit": object{"limit": 10}}, "rate_limit.window_seconds"},
		{object{"rate_limit": object{"limit": 10, "window_seconds": 2678401}}, "rate_limit.window_seconds"},
		{object{"rate_limit": object{"limit": 1000000000001, "window_seconds": 60}}, "rate_limit.limit"},
		{object{"name": "", "scopes": []string{"x"}, "environment": "x", "expires_at": "x"}, "environment,expires_at,name,scopes"},
	} {
		body := object{}
		for _, from := range []object{good, c.change} {
			for k, v := range from {
				body[k] = v
			}
		}
		var got []string
		for f := range e.Fields(e.Send("POST", "/api/v1/api-keys", p.Token, body)) {
			got = append(got, f)
		}
		slices.Sort(got)
		if strings.Join(got, ",") != c.want {
			t.Errorf("%v: errors in %q, want %q", c.change, got, c.want)
		}
	}
}

func TestCreateKey_Full(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	a := e.Send("POST", "/api/v1/api-keys", p.Token, object{
		"name": " Büro ", "organization_id": p.Org, "scopes": []string{"events:*", "triggers:read", "events:*"}, "environment": "test",
		"expires_at": "2026-03-04T07:06:07.5+01:00", "rate_limit": object{"limit": 5, "window_seconds": 10},
	})
	e.Want(a, 201, "")
	k := a.Object(t)
	gotKey := object{
		"name": k["name"], "scopes": apitest.Encode(k["scopes"]), "environment": k["environment"],
		"expires_at": k["expires_at"], "rate_limit": apitest.Encode(k["rate_limit"]), "created_by": k["created_by"],
	}
	wantKey := object{
		"name": "Büro", "scopes": `["events:*","triggers:read"]`, "environment": "test",
		"expires_at": "2026-03-04T06:06:07Z", "rate_limit": `{"limit":5,"window_seconds":10}`, "created_by": p.ID,
	}
	if diff := cmp.Diff(wantKey, gotKey); diff != "" {
		t.Errorf("created key (-want +got):\n%s", diff)
	}
	if !strings.HasPrefix(k["key"].(string), "sk_test_") {
		t.Errorf("created key: key is %v, want the prefix sk_test_", k["key"])
	}
	me := e.Send("GET", "/api/v1/auth/me", k["key"].(string), nil)
	e.Want(me, 200, "")
	if me.Header.Get("X-RateLimit-Limit") != "5" || me.Header.Get("X-RateLimit-Window") != "10" {
		t.Errorf("a key with a limit of its own: %v", me.Header)
	}
	e.Clock.Advance(time.Hour)
	e.Want(e.Send("GET", "/api/v1/auth/me", k["key"].(string), nil), 401, "invalid_credential")
}

func TestKeys_WindowAsInFiles(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	key := e.KeyWith(p.Token, p.Org, object{"rate_limit": object{"limit": 5, "window": "2m"}})
	if got, want := apitest.Encode(key["rate_limit"]), `{"limit":5,"window_seconds":120}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestKeys_WithoutScopes(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	missing := e.Send("POST", "/api/v1/api-keys", p.Token, object{"name": "k", "organization_id": p.Org})
	e.Want(missing, 201, "")
	none := object{"scopes": []string{}}
	maker, emptied := e.CreateKey(p.Token, p.Org, "*"), e.CreateKey(p.Token, p.Org, "*")
	emptied["scopes"] = e.PatchKey(p.Token, emptied, none)["scopes"]
	for _, key := range []object{missing.Object(t), e.KeyWith(apitest.SecretOf(maker), p.Org, none), emptied} {
		if got := apitest.Encode(key["scopes"]); got != "[]" {
			t.Errorf("got the scopes %s, want []", got)
		}
		for _, credential := range []string{apitest.SecretOf(key), e.KeyToken(key, "")} {
			e.Want(e.Send("GET", "/api/v1/auth/verify?anonymous=deny", credential, nil), 200, "")
			e.Want(e.Send("GET", "/api/v1/auth/verify?scope=events:read", credential, nil), 403, "insufficient_scope")
			e.Want(e.Send("GET", "/api/v1/api-keys?organization_id="+p.Org, credential, nil), 403, "insufficient_scope")
			e.Want(e.Send("DELETE", "/api/v1/api-keys/"+maker["id"].(string), credential, nil), 403, "insufficient_scope")
			e.Want(e.PostKey(credential, p.Org, none), 403, "insufficient_scope")
		}
	}
}

// Every endpoint of keys and audit log, for every kind of caller.
func TestKeys_WhoMay(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, admin, member, viewer, stranger := e.Register(), e.Register(), e.Register(), e.Register(), e.Register()
	e.Join(admin, owner.Org, state.RoleAdmin)
	e.Join(member, owner.Org, state.RoleMember)
	e.Join(viewer, owner.Org, state.RoleViewer)
	managing := e.CreateKey(owner.Token, owner.Org, "api-keys:manage", "events:read", "audit-logs:read")["key"].(string)
	reading := e.CreateKey(owner.Token, owner.Org, "events:read")["key"].(string)
	foreign := e.CreateKey(stranger.Token, stranger.Org, "*")["key"].(string)
	callers := []struct {
		name, credential string
		status           int
	}{
		{"owner", owner.Token, 200}, {"admin", admin.Token, 200}, {"key that manages", managing, 200},
		{"member", member.Token, 403}, {"viewer", viewer.Token, 403}, {"key without the scope", reading, 403},
		{"stranger", stranger.Token, 404}, {"key of strangers", foreign, 404}, {"anonymous", "", 401},
	}
	for _, c := range callers {
		target := e.CreateKey(owner.Token, owner.Org, "events:read")["id"].(string)
		path := "/api/v1/api-keys/" + target
		for _, r := range []struct {
			method, path string
			body         any
			good         int
		}{
			{"POST", "/api/v1/api-keys", object{"name": "k", "organization_id": owner.Org, "scopes": []string{"events:read"}}, 201},
			{"GET", "/api/v1/api-keys?organization_id=" + owner.Org, nil, 200},
			{"GET", path, nil, 200},
			{"PATCH", path, object{"name": "n"}, 200},
			{"POST", path + "/rotate", nil, 200},
			{"GET", "/api/v1/audit-logs?organization_id=" + owner.Org, nil, 200},
			{"DELETE", path, nil, 204},
		} {
			want := c.status
			if want == 200 {
				want = r.good
			}
			if a := e.Send(r.method, r.path, c.credential, r.body); a.Status != want {
				t.Errorf("%s: %s %s: status %d, want %d: %s", c.name, r.method, r.path, a.Status, want, a.Body)
			}
		}
	}
	// Organizations are read by every member, and by a key with the scope.
	path := "/api/v1/organizations/" + owner.Org
	for credential, want := range map[string]int{
		owner.Token: 200, viewer.Token: 200, stranger.Token: 404, foreign: 404, reading: 403,
		e.CreateKey(owner.Token, owner.Org, "organizations:*")["key"].(string): 200,
	} {
		if a := e.Send("GET", path, credential, nil); a.Status != want {
			t.Errorf("GET organization: status %d, want %d: %s", a.Status, want, a.Body)
		}
	}
	for _, id := range []string{"org_none", "org_01kjvktcgrkn81sjjj0m346f8a", "x", "%22"} {
		e.Want(e.Send("GET", "/api/v1/organizations/"+id, owner.Token, nil), 404, "not_found")
		e.Want(e.Send("GET", "/api/v1/api-keys?organization_id="+id, owner.Token, nil), 404, "not_found")
		e.Want(e.Send("GET", "/api/v1/audit-logs?organization_id="+id, owner.Token, nil), 404, "not_found")
		e.Want(e.Send("GET", "/api/v1/api-keys/"+id, owner.Token, nil), 404, "not_found")
	}
	e.Want(e.Send("POST", "/api/v1/api-keys", owner.Token, object{"name": "k", "organization_id": "org_none", "scopes": []string{"*"}}), 404, "not_found")
}

func TestKeys_NeverGrantMoreThanTheirMaker(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	maker := e.CreateKey(p.Token, p.Org, "api-keys:manage", "events:*")
	secret := maker["key"].(string)
	create := func(scopes ...string) apitest.Answer {
		return e.Send("POST", "/api/v1/api-keys", secret, object{"name": "k", "organization_id": p.Org, "scopes": scopes})
	}
	for _, ok := range [][]string{{"events:read"}, {"events:*"}, {"api-keys:manage", "events:write"}} {
		a := create(ok...)
		e.Want(a, 201, "")
		if a.Object(t)["created_by"] != maker["id"] {
			t.Errorf("created_by = %v", a.Object(t)["created_by"])
		}
	}
	for _, no := range [][]string{{"*"}, {"triggers:read"}, {"api-keys:*"}, {"events:read", "tokens:introspect"}} {
		e.Want(create(no...), 403, "forbidden")
	}
	// Nor take over a stronger one: not its secret, not its scopes, not its life.
	strong := "/api/v1/api-keys/" + e.CreateKey(p.Token, p.Org, "*")["id"].(string)
	e.Want(e.Send("POST", strong+"/rotate", secret, nil), 403, "forbidden")
	e.Want(e.Send("PATCH", strong, secret, object{"name": "mine"}), 403, "forbidden")
	e.Want(e.Send("PATCH", strong, secret, object{"scopes": []string{"events:read"}}), 403, "forbidden")
	own := "/api/v1/api-keys/" + maker["id"].(string)
	e.Want(e.Send("PATCH", own, secret, object{"scopes": []string{"*"}}), 403, "forbidden")
	e.Want(e.Send("PATCH", own, secret, object{"name": "renamed"}), 200, "")

	// A key's key does not outlive it.
	a := e.Send("POST", "/api/v1/api-keys", p.Token, object{"name": "short", "organization_id": p.Org, "scopes": []string{"api-keys:manage", "events:read"},
		"expires_at": "2026-03-05T00:00:00Z"})
	e.Want(a, 201, "")
	short := a.Object(t)["key"].(string)
	a = e.Send("POST", "/api/v1/api-keys", short, object{"name": "k", "organization_id": p.Org, "scopes": []string{"events:read"}})
	e.Want(a, 201, "")
	if a.Object(t)["expires_at"] != "2026-03-05T00:00:00Z" {
		t.Errorf("expires_at = %v", a.Object(t)["expires_at"])
	}
	child := "/api/v1/api-keys/" + a.Object(t)["id"].(string)
	for _, expires := range []any{nil, "2027-01-01T00:00:00Z"} {
		e.Want(e.Send("PATCH", child, short, object{"expires_at": expires}), 403, "forbidden")
	}
	e.Want(e.Send("POST", "/api/v1/api-keys", short, object{"name": "k", "organization_id": p.Org, "scopes": []string{"events:read"},
		"expires_at": "2027-01-01T00:00:00Z"}), 403, "forbidden")
	e.Want(e.Send("PATCH", child, short, object{"expires_at": "2026-03-04T23:00:00Z"}), 200, "")
}

func TestUpdateKey(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	k := e.CreateKey(p.Token, p.Org, "events:read")
	path, secret := "/api/v1/api-keys/"+k["id"].(string), k["key"].(string)
	patch := func(body any) object {
		t.Helper()
		a := e.Send("PATCH", path, p.Token, body)
		e.Want(a, 200, "")
		return a.Object(t)
	}
	got := patch(object{"name": "new", "scopes": []string{"triggers:*"}, "expires_at": "2026-04-01T00:00:00Z", "rate_limit": object{"limit": 7, "window_seconds": 30}})
	if got["name"] != "new" || apitest.Encode(got["scopes"]) != `["triggers:*"]` || got["expires_at"] != "2026-04-01T00:00:00Z" ||
		apitest.Encode(got["rate_limit"]) != `{"limit":7,"window_seconds":30}` || got["key"] != nil {
		t.Errorf("patched: %v", got)
	}
	me := e.Send("GET", "/api/v1/auth/me", secret, nil)
	if me.Header.Get("X-RateLimit-Limit") != "7" || apitest.Encode(me.Object(t)["auth"].(object)["scopes"]) != `["triggers:*"]` {
		t.Errorf("after the change: %s %v", me.Body, me.Header)
	}
	got = patch(object{"expires_at": nil, "rate_limit": nil})
	if got["expires_at"] != nil || got["rate_limit"] != nil || got["name"] != "new" {
		t.Errorf("patched with null: %v", got)
	}
	before := e.Cluster.Changes()
	patch(object{})
	if e.Cluster.Changes() != before {
		t.Error("an empty change made a log entry")
	}
	for _, c := range []struct {
		body  any
		field string
	}{
		{object{"name": nil}, "name"}, {object{"name": ""}, "name"}, {object{"name": 5}, "name"}, {object{"scopes": nil}, "scopes"},
		{object{"scopes": "events:read"}, "scopes"}, {object{"scopes": []any{1}}, "scopes"},
		{object{"expires_at": "2020-01-01T00:00:00Z"}, "expires_at"}, {object{"expires_at": 5}, "expires_at"},
		{object{"rate_limit": object{"limit": 0, "window_seconds": 1}}, "rate_limit.limit"}, {object{"rate_limit": object{"limits": 1}}, "rate_limit"},
		{object{"rate_limit": 5}, "rate_limit"},
	} {
		if f := e.Fields(e.Send("PATCH", path, p.Token, c.body)); !f[c.field] {
			t.Errorf("%v: errors in %v, want %s", c.body, f, c.field)
		}
	}
	e.Want(e.Send("PATCH", path, p.Token, object{"environment": "test"}), 400, "invalid_json")
	e.Want(e.Send("PATCH", path, p.Token, object{"key": "x"}), 400, "invalid_json")
}

func TestRotateKey_Invalid(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	path := "/api/v1/api-keys/" + e.CreateKey(p.Token, p.Org, "events:read")["id"].(string) + "/rotate"
	for _, grace := range []int{-1, 604801} {
		if f := e.Fields(e.Send("POST", path, p.Token, object{"grace_period_seconds": grace})); !f["grace_period_seconds"] {
			t.Errorf("grace of %d: errors in %v", grace, f)
		}
	}
	e.Want(e.Send("POST", path, p.Token, object{"grace_period_seconds": 1.5}), 400, "invalid_json")
	e.Want(e.Send("POST", path, p.Token, object{"grace_period_seconds": 604800}), 200, "")
	e.Want(e.Send("POST", path, p.Token, object{}), 200, "")
}

// Of rotations at the same time, each that succeeds replaced the one before, and the last secret is the key's.
func TestRotateKey_ManyAtOnce(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	k := e.CreateKey(p.Token, p.Org, "events:read")
	path := "/api/v1/api-keys/" + k["id"].(string) + "/rotate"
	var wg sync.WaitGroup
	answers := make([]apitest.Answer, 8)
	for i := range answers {
		wg.Go(func() {
			answers[i] = e.Send("POST", path, p.Token, nil)
		})
	}
	wg.Wait()
	alive := 0
	for _, a := range answers {
		switch a.Status {
		case 200:
			if e.Send("GET", "/api/v1/auth/me", a.Object(t)["key"].(string), nil).Status == 200 {
				alive++
			}
		case 409:
		default:
			t.Errorf("status %d: %s", a.Status, a.Body)
		}
	}
	if alive != 1 {
		t.Errorf("%d secrets are alive, want 1", alive)
	}
}

func TestListKeys_Pages(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	var want, got []string
	for range 5 {
		want = append(want, e.CreateKey(p.Token, p.Org, "events:read")["id"].(string))
	}
	e.Want(e.Send("DELETE", "/api/v1/api-keys/"+want[2], p.Token, nil), 204, "")
	want = slices.Delete(want, 2, 3)
	cursor := ""
	for range 5 {
		a := e.Send("GET", "/api/v1/api-keys?limit=2&organization_id="+p.Org+cursor, p.Token, nil)
		e.Want(a, 200, "")
		for _, k := range a.Object(t)["data"].([]any) {
			got = append(got, k.(object)["id"].(string))
			if k.(object)["key"] != nil {
				t.Errorf("a list shows a secret: %v", k)
			}
		}
		next, ok := a.Object(t)["next_cursor"].(string)
		if !ok {
			break
		}
		cursor = "&cursor=" + next
	}
	if !slices.Equal(got, want) {
		t.Errorf("listed %q, want %q", got, want)
	}
	e.Want(e.Send("GET", "/api/v1/api-keys?cursor=***", p.Token, nil), 422, "invalid_input")
}
