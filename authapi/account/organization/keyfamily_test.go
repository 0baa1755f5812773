package organization_test

import (
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

// Whatever ends a key ends the keys that go back to it: whoever found it may have made others.
func TestRevokedKey_EndsTheKeysThatItMade(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	path := func(k object) string { return "/api/v1/api-keys/" + k["id"].(string) }
	for _, c := range []struct {
		name string
		end  func(f apitest.Family) apitest.Answer
		want int
	}{
		{"by the owner", func(f apitest.Family) apitest.Answer { return e.Send("DELETE", path(f.Key), p.Token, nil) }, 204},
		{"by itself", func(f apitest.Family) apitest.Answer {
			return e.Send("DELETE", path(f.Key), f.Key["key"].(string), nil)
		}, 204},
		{"by the owner, in so many words", func(f apitest.Family) apitest.Answer {
			return e.Send("DELETE", path(f.Key)+"?keep_children=false", p.Token, nil)
		}, 204},
		{"by its secret", func(f apitest.Family) apitest.Answer {
			return e.Do("POST", "/oauth2/revoke", "token="+f.Key["key"].(string), "Content-Type", "application/x-www-form-urlencoded")
		}, 200},
		{"by its end", func(f apitest.Family) apitest.Answer {
			a := e.Send("PATCH", path(f.Key), p.Token, object{"expires_at": e.Clock.Now().Add(time.Minute).UTC().Format(time.RFC3339)})
			e.WantKeys("before the end", 200, f.Key, f.Child, f.Grandchild)
			e.Clock.Advance(time.Minute) // and nothing else happens
			return a
		}, 200},
	} {
		f := e.Family(p)
		if a := c.end(f); a.Status != c.want {
			t.Errorf("%s: %d %s", c.name, a.Status, a.Body)
		}
		e.WantKeys(c.name, 401, f.Key, f.Child, f.Grandchild)
	}
	f := e.Family(p)
	e.Want(e.Send("DELETE", path(f.Key), p.Token, nil), 204, "")
	e.Want(e.Send("GET", path(f.Child), p.Token, nil), 404, "not_found")
	e.Want(e.Send("PATCH", path(f.Child), p.Token, object{"name": "x"}), 404, "not_found")
	e.Want(e.Send("POST", path(f.Child)+"/rotate", p.Token, nil), 404, "not_found")
	list := e.Send("GET", "/api/v1/api-keys?created_by="+f.Key["id"].(string), p.Token, nil)
	if e.Want(list, 200, ""); len(list.Object(t)["data"].([]any)) != 0 {
		t.Errorf("keys that have ended are listed: %s", list.Body)
	}
}

// A backend that made its customers' keys can be given another key without ending them. Only a user may ask for it.
func TestRevokedKey_CanLeaveTheKeysThatItMade(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	f := e.Family(p)
	path := "/api/v1/api-keys/" + f.Key["id"].(string) + "?keep_children="
	e.Want(e.Send("DELETE", path+"true", f.Key["key"].(string), nil), 403, "forbidden")
	e.Want(e.Send("DELETE", path+"true", f.Child["key"].(string), nil), 403, "forbidden")
	for _, value := range []string{"yes", ""} {
		if wrong := e.Fields(e.Send("DELETE", path+value, p.Token, nil)); !wrong["keep_children"] {
			t.Errorf("keep_children=%s has errors in %v, want one in keep_children", value, wrong)
		}
	}
	e.WantKeys("after refusals", 200, f.Key, f.Child, f.Grandchild)
	e.Want(e.Send("DELETE", path+"true", p.Token, nil), 204, "")
	e.WantKeys("the key", 401, f.Key)
	e.WantKeys("what it made", 200, f.Child, f.Grandchild)
	if ev := e.Events(p.Token, "?event=api_key.revoked")[0]; ev["detail"].(object)["keep_children"] != "true" {
		t.Errorf("the event does not tell: %v", ev)
	}
}

// A scope that a key loses is lost to the keys that it made, unless a user gives it to them.
func TestNarrowedKey_NarrowsTheKeysThatItMade(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { apitest.AddRoutes(cfg) })
	p := e.Register()
	f := e.Family(p)
	reads := func(k object) int {
		return e.Send("GET", "/api/v1/auth/verify?scope=events:read", k["key"].(string), nil).Status
	}
	if got := reads(f.Grandchild); got != 200 {
		t.Fatalf("at first: %d", got)
	}
	e.Want(e.Send("PATCH", "/api/v1/api-keys/"+f.Key["id"].(string), p.Token, object{"scopes": []string{"api-keys:manage"}}), 200, "")
	for i, k := range []object{f.Key, f.Child, f.Grandchild} {
		if got := reads(k); got != 403 {
			t.Errorf("key %d after the loss: %d, want 403", i, got)
		}
	}
	a := e.Send("GET", "/api/v1/api-keys/"+f.Child["id"].(string), p.Token, nil)
	if got := apitest.Encode(a.Object(t)["scopes"]); got != `["api-keys:manage"]` {
		t.Errorf("the child is shown with %s", got)
	}
	e.Want(e.Send("PATCH", "/api/v1/api-keys/"+f.Grandchild["id"].(string), p.Token, object{"scopes": []string{"events:read"}}), 200, "")
	if got := reads(f.Grandchild); got != 200 {
		t.Errorf("after a user gave the scope back: %d", got)
	}
}
