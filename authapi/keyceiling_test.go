package authapi_test

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"slices"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// newCeilings returns an edge whose keys have 5 requests a minute, or 3 on the plan "free", and an owner of org_1.
func newCeilings(t *testing.T, plan string, exempt authapi.KeyCeiling) (*edge, person) {
	t.Helper()
	e := newAccounts(t, func(c *authapi.Config) {
		c.Limit.APIKey, c.Limit.KeyCeiling = rule(5), exempt
		c.Limit.Plans = map[string]limiter.Rule{"free": rule(3), "fixed": {Limit: 4, Window: 60, Algorithm: limiter.FixedWindow}}
		c.Limit.Policies = manyPolicies(authapi.MaxCharges - 1) // the ceiling needs room besides these
		for i := range c.Limit.Policies {
			c.Limit.Policies[i].Rule = rule(1e6)
		}
	})
	p := e.register()
	e.organization("org_1", plan)
	e.join(p, "org_1", state.RoleOwner)
	return e, p
}

func (e *edge) limitedKey(maker string, limit, window int64) (id, secret string) {
	e.t.Helper()
	a := e.send("POST", "/api/v1/api-keys", maker, object{
		"name": "k", "organization_id": "org_1", "scopes": []string{"*"}, "rate_limit": object{"limit": limit, "window_seconds": window},
	})
	e.want(a, 201, "")
	return a.object(e.t)["id"].(string), a.object(e.t)["key"].(string)
}

func (e *edge) patchLimit(p person, id string, limit, window int64) {
	e.t.Helper()
	e.want(e.send("PATCH", "/api/v1/api-keys/"+id, p.token, object{"rate_limit": object{"limit": limit, "window_seconds": window}}), 200, "")
}

// wantPass checks how many of 12 requests pass once earlier ones have left the window.
func (e *edge) wantPass(what, key string, want int) {
	e.t.Helper()
	e.clock.Advance(2 * time.Minute)
	got := 0
	for range 12 {
		a := e.verify("X-API-Key", key)
		if left(e.t, a); a.status == 200 {
			got++
		}
	}
	if got != want {
		e.t.Errorf("%s: %d of 12 requests pass, want %d", what, got, want)
	}
}

func TestKeyCeiling(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		plan, exempt  string
		limit, window int64
		want          int
	}{
		{"free", "", 1e6, 60, 3}, {"free", "", 1e6, 1, 3}, {"free", "", 100, 86_400, 3}, {"free", "", 2, 60, 2}, {"free", "", 2, 30, 2},
		{"fixed", "", 1e6, 60, 4}, {"", "", 1e6, 60, 5}, {"removed", "", 1e6, 1, 5},
		{"", "live", 9, 60, 9}, {"", "test", 9, 60, 5}, {"free", "live", 9, 60, 3}, {"free", "org_1", 9, 60, 9}, {"free", "org_2", 9, 60, 3},
	} {
		e, p := newCeilings(t, tt.plan, authapi.KeyCeiling{ExemptEnvironments: []string{tt.exempt}, ExemptOrganizations: []string{tt.exempt}})
		_, key := e.limitedKey(p.token, tt.limit, tt.window)
		e.wantPass(fmt.Sprintf("%+v", tt), key, tt.want)
		for _, n := range e.srv.Decisions() {
			if n.Policy == "api_key" && (int(n.Admitted) != tt.want || n.Admitted+n.Refused != 12) {
				t.Errorf("%+v: the metrics count %+v", tt, n)
			}
		}
	}
}

func TestKeyCeiling_LaterChanges(t *testing.T) {
	t.Parallel()
	e, p := newCeilings(t, "", authapi.KeyCeiling{})
	id, key := e.limitedKey(p.token, 4, 60)
	e.wantPass("below the ceiling", key, 4)
	e.organization("org_1", "free")
	e.wantPass("after the plan was lowered", key, 3)
	e.patchLimit(p, id, 3, 61)
	e.want(e.verify("X-API-Key", key), 429, "rate_limit_exceeded") // another window is no fresh start

	setLimit := func(limit, window int64) error {
		_, err := e.srv.SetKeyLimit(t.Context(), authapi.Operator{}, id, authapi.KeyLimit{Limit: limit, WindowSeconds: window}, "")
		return err
	}
	if setLimit(9, 0) == nil || setLimit(-1, 60) == nil {
		t.Error("an impossible limit was accepted")
	}
	if err := setLimit(9, 60); err != nil {
		t.Fatal(err)
	}
	_, child := e.limitedKey(key, 9, 60)
	e.wantPass("raised by an operator", key, 9)
	e.wantPass("made by a raised key", child, 3)
	e.patchLimit(p, id, 8, 60)
	e.wantPass("lowered by the customer", key, 8)
	for _, more := range []object{perWindow(8, 1), perWindow(9, 60)} {
		e.want(e.send("PATCH", "/api/v1/api-keys/"+id, p.token, object{"rate_limit": more}), 403, "forbidden")
	}
	e.wantPass("after the customer asked for more", key, 8)
	e.patchLimit(p, id, 100, 86_400)
	e.wantPass("with another window", key, 3)
}

func TestKeyCeiling_Imported(t *testing.T) {
	t.Parallel()
	e, _ := newCeilings(t, "free", authapi.KeyCeiling{})
	secret, _ := newKey()
	e.imports(object{
		"type": "api_key", "name": "k", "organization_id": "org_1", "scopes": []string{"*"}, "sha256": fmt.Sprintf("%x", sha256.Sum256([]byte(secret))),
		"rate_limit": object{"limit": 9, "window_seconds": 60},
	})
	e.wantPass("imported", secret, 3)
}

func TestKeyCeiling_OldKeysKeepTheirLimit(t *testing.T) {
	t.Parallel()
	e, p := newCeilings(t, "free", authapi.KeyCeiling{})
	e.cluster.SetLevel(2)
	e.limitedKey(p.token, 2, 60)
	id, key := e.limitedKey(p.token, 9, 60)
	daily, _ := e.limitedKey(p.token, 100, 86_400)
	e.cluster.SetLevel(3)
	e.limitedKey(p.token, 9, 1)
	e.patchLimit(p, id, 9, 60)
	e.wantPass("from level 2", key, 9)

	var listed []string
	query := url.Values{"above_plan": {"true"}, "limit": {"1"}}
	for range 5 {
		page, err := e.srv.ListKeys(query.Get)
		if err != nil {
			t.Fatal(err)
		}
		for _, k := range page.Data {
			listed = append(listed, k.ID)
		}
		if page.NextCursor == nil {
			break
		}
		query.Set("cursor", *page.NextCursor)
	}
	if want := []string{id, daily}; !slices.Equal(listed, want) {
		t.Errorf("above the plan: %v, want %v", listed, want)
	}
	e.want(e.send("PATCH", "/api/v1/api-keys/"+id, p.token, object{"rate_limit": perWindow(10, 60)}), 403, "forbidden")
	e.wantPass("after the customer asked for more", key, 9)
}
