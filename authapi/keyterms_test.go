package authapi_test

import (
	"maps"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/limiter"
)

func perWindow(limit, seconds int) object { return object{"limit": limit, "window_seconds": seconds} }
func perMonth(limit int) object           { return object{"limit": limit, "window": "month"} }

// inForce returns an entry of effective_limits. more are names and values.
func inForce(limit object, source string, more ...any) object {
	entry := object{"source": source, "plan": nil, "shared_with": nil}
	maps.Copy(entry, limit)
	for i := 0; i < len(more); i += 2 {
		entry[more[i].(string)] = more[i+1]
	}
	return entry
}

// wantPassTogether checks how many requests pass if each key sends 12.
func (e *edge) wantPassTogether(what string, want int, keys ...object) {
	e.t.Helper()
	got := 0
	for _, k := range keys {
		for range 12 {
			if e.verify("X-API-Key", secretOf(k)).status == 200 {
				got++
			}
		}
	}
	if got != want {
		e.t.Errorf("%s: %d requests pass, want %d", what, got, want)
	}
}

func TestCustomersKeys_ShareTheirMakersLimit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		own    any
		config func(*authapi.Config)
	}{
		"own limit": {perMonth(10), nil},
		"default":   {nil, func(c *authapi.Config) { c.Limit.APIKey = rule(10) }},
		"ceiling":   {perMonth(1000), func(c *authapi.Config) { c.Limit.APIKey = rule(10) }},
		"policy": {nil, func(c *authapi.Config) {
			c.Limit.Policies = []authapi.Policy{{Name: "key", By: []authapi.Dimension{authapi.ByKey}, Rule: rule(10)}}
		}},
	} {
		e := newAccounts(t, c.config)
		p := e.register()
		key := e.keyWith(p.token, p.org, object{"owner": "a", "rate_limit": c.own})
		child := e.keyWith(secretOf(key), p.org, nil)
		grandchild := e.keyWith(secretOf(child), p.org, nil)
		e.clock.Advance(2 * time.Minute)
		e.wantPassTogether(name, 10, grandchild, object{"key": e.keyToken(child, "")}, child, key)
		// What the family has spent must not keep its first key from revoking the others.
		e.want(e.send("DELETE", pathOf(child), secretOf(key), nil), 204, "")
	}
}

func TestCustomersKeys_NarrowerLimitsAreSharedToo(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) { c.Limit.Policies = manyPolicies(authapi.MaxCharges - 1) })
	p := e.register()
	chain := []object{e.keyWith(p.token, p.org, object{"owner": "a", "rate_limit": perMonth(20)})}
	for limit := 19; limit >= 5; limit-- { // as long as a chain can be
		chain = append(chain, e.keyWith(secretOf(chain[len(chain)-1]), p.org, object{"rate_limit": perMonth(limit)}))
	}
	e.wantPassTogether("the last key", 5, chain[15])
	e.wantPassTogether("below a limit of 10", 5, e.keyWith(secretOf(chain[10]), p.org, nil), e.keyWith(secretOf(chain[10]), p.org, nil))
	e.wantPassTogether("the first key", 10, chain[0])
}

func TestCustomersKeys_ManageAtTheirFullRate(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) { c.Limit.APIKey.Limit, c.Limit.APIKey.Window = 200, 1 })
	p := e.register()
	key := e.keyWith(p.token, p.org, object{"owner": "a"})
	for _, k := range []object{key, e.keyWith(secretOf(key), p.org, nil)} {
		h := e.send("GET", pathOf(k), secretOf(k), nil).header
		if got := h.Get("X-RateLimit-Limit") + " in " + h.Get("X-RateLimit-Window"); got != "12000 in 60" {
			t.Errorf("a key with 200 a second manages with %s", got)
		}
	}
}

func TestCustomersKeys_FollowTheirMaker(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) { c.Auth.ForwardedMetadata = []string{"plan"} })
	p := e.register()
	key := e.keyWith(p.token, p.org, object{"owner": "a", "rate_limit": perMonth(5), "metadata": object{"plan": "pro"}})
	child := e.keyWith(secretOf(key), p.org, nil)
	wantFields(t, child, object{"effective_limits": []object{inForce(perMonth(5), "maker", "shared_with", key["id"])}})
	grandchild := e.keyWith(secretOf(child), p.org, nil)
	wantPlan := func(k object, want string) {
		t.Helper()
		if got := e.verifyBearer(secretOf(k)).header.Get("X-Auth-Metadata"); got != want {
			t.Errorf("X-Auth-Metadata is %q, want %q", got, want)
		}
	}
	wantPlan(grandchild, "plan=pro")
	terms := object{"rate_limit": perMonth(9), "metadata": object{"plan": "free"}}
	e.patchKey(p.token, key, terms)
	wantFields(t, e.patchKey(p.token, child, terms), terms) // a form repeats what it does not change
	wantFields(t, e.keyWith(secretOf(grandchild), p.org, nil), terms)
	wantPlan(grandchild, "plan=free")
	e.patchKey(p.token, key, object{"metadata": nil})
	wantPlan(grandchild, "")
	e.wantPassTogether("after the upgrade", 6, grandchild)

	e.patchKey(p.token, child, object{"rate_limit": perMonth(3)})
	e.wantPassTogether("with a lower limit", 0, child, grandchild)
	e.patchKey(p.token, child, object{"rate_limit": perMonth(11), "metadata": object{"plan": "own"}})
	e.patchKey(p.token, key, object{"metadata": object{"plan": "other"}})
	wantPlan(grandchild, "plan=own")
	e.wantPassTogether("with terms of its own", 10, child, grandchild)
}

// Otherwise an organization could copy a limit that an operator has raised to any number of keys.
func TestCustomersKeys_LeaveARaisedLimitBehind(t *testing.T) {
	t.Parallel()
	e, p := newCeilings(t, "free", authapi.KeyCeiling{})
	key := e.keyWith(p.token, "org_1", object{"owner": "a"})
	child := e.keyWith(secretOf(key), "org_1", nil)
	if _, err := e.srv.SetKeyLimit(t.Context(), anOperator, key["id"].(string), authapi.KeyLimit{Limit: 9, WindowSeconds: 60}, ""); err != nil {
		t.Fatal(err)
	}
	e.wantPass("with its maker", secretOf(child), 9)
	e.patchKey(p.token, child, object{"owner": "b"})
	e.wantPass("with another owner", secretOf(child), 3)
}

func TestCustomersKeys_CannotReviveATrial(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p := e.register()
	ends := e.clock.Now().Add(time.Hour).Format(time.RFC3339)
	key := e.keyWith(p.token, p.org, object{"owner": "a", "rate_limit": perMonth(10)})
	trial := e.keyWith(p.token, p.org, object{"owner": "a", "rate_limit": perMonth(10), "expires_at": ends})
	for _, k := range []object{trial, e.keyWith(secretOf(trial), p.org, nil)} {
		e.want(e.send("PATCH", pathOf(k), secretOf(key), object{"expires_at": nil}), 403, "forbidden")
	}
	own := e.keyWith(secretOf(e.keyWith(secretOf(key), p.org, nil)), p.org, object{"expires_at": ends})
	wantFields(t, e.patchKey(secretOf(key), own, object{"expires_at": nil}), object{"expires_at": nil})
}

func TestKey_RotatesItself(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p := e.register()
	scopes := object{"scopes": []string{"api-keys:rotate-self"}}
	e.cluster.SetLevel(4)
	old := e.keyWith(p.token, p.org, scopes)
	e.cluster.SetLevel(5)
	e.patchKey(p.token, old, scopes)
	e.want(e.send("POST", pathOf(old)+"/rotate", secretOf(old), nil), 403, "forbidden")
	e.patchKey(p.token, old, object{"scopes": []string{"events:read"}})
	e.want(e.send("POST", pathOf(old)+"/rotate", secretOf(old), nil), 403, "insufficient_scope")
	e.patchKey(p.token, old, scopes)
	e.want(e.send("POST", pathOf(old)+"/rotate", secretOf(old), nil), 200, "")

	key := e.keyWith(p.token, p.org, scopes)
	e.want(e.postKey(secretOf(key), p.org, scopes), 403, "insufficient_scope")
	e.want(e.send("POST", pathOf(old)+"/rotate", secretOf(key), nil), 403, "insufficient_scope")
	e.want(e.send("POST", pathOf(key)+"/rotate", e.keyToken(key, ""), nil), 403, "insufficient_scope")
	rotate := func() object {
		a := e.send("POST", pathOf(key)+"/rotate", secretOf(key), object{"grace_period_seconds": 600}, "Idempotency-Key", "once")
		e.want(a, 200, "")
		return a.object(t)
	}
	rotated := rotate()
	wantFields(t, rotate(), rotated)
	e.want(e.send("POST", pathOf(key)+"/rotate", secretOf(key), nil), 403, "forbidden")
	e.wantKeys("both secrets", 200, key, rotated)
}

func TestKeyChange_HasItsEffectOrIsRefused(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p := e.register()
	has := object{"expires_at": "2040-01-01T00:00:00Z", "allowed_networks": []string{"127.0.0.0/8"}, "metadata": object{"a": "b"}, "rate_limit": perMonth(5)}
	free := secretOf(e.keyWith(p.token, p.org, nil))
	for field, none := range (object{"expires_at": nil, "allowed_networks": []string{}, "metadata": object{}, "rate_limit": nil}) {
		maker := secretOf(e.keyWith(p.token, p.org, object{"owner": "a", field: has[field]}))
		a := e.postKey(maker, p.org, object{field: none})
		if e.want(a, 403, "forbidden"); !strings.Contains(a.object(t)["detail"].(string), field) {
			t.Errorf("%s is not named: %s", field, a.body)
		}
		// as `sluice key create` of earlier releases
		wantFields(t, e.keyWith(maker, p.org, object{"owner": nil, "metadata": nil, "allowed_networks": nil}), object{field: has[field]})
		wantFields(t, e.keyWith(free, p.org, object{field: none}), object{field: none})
	}

	f := e.family(p)
	e.patchKey(p.token, f.key, object{"expires_at": has["expires_at"], "scopes": []string{"events:read"}})
	for _, more := range []object{{"expires_at": nil}, {"expires_at": "2041-01-01T00:00:00Z"}, {"scopes": []string{"*"}}} {
		e.want(e.send("PATCH", pathOf(f.child), free, more), 403, "forbidden")
	}
	less, more := object{"expires_at": "2039-01-01T00:00:00Z", "scopes": []string{"events:read"}}, object{"expires_at": nil, "scopes": []string{"*"}}
	wantFields(t, e.patchKey(free, f.child, less), less)
	wantFields(t, e.patchKey(p.token, f.child, more), more)
}

func TestKeyBody_ShowsTheLimitsInForce(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) {
		c.Limit.APIKey, c.Limit.Plans = rule(100), map[string]limiter.Rule{"pro": rule(600)}
	})
	p := e.register()
	e.organization("org_1", "pro")
	e.join(p, "org_1", "owner")
	pro := inForce(perWindow(600, 60), "plan", "plan", "pro")
	for _, c := range []struct {
		own  any
		want []object
	}{
		{nil, []object{pro}},
		{perWindow(5000, 60), []object{pro}},
		{perWindow(5000, 1), []object{pro}},
		{perWindow(600, 60), []object{inForce(perWindow(600, 60), "key")}},
		{perWindow(20, 1), []object{pro, inForce(perWindow(20, 1), "key")}},
		{perMonth(100_000), []object{inForce(perMonth(100_000), "key"), pro}},
	} {
		want := object{"rate_limit": c.own, "effective_limits": c.want}
		key := e.keyWith(p.token, "org_1", object{"rate_limit": c.own})
		wantFields(t, key, want)
		wantFields(t, e.send("GET", pathOf(key), p.token, nil).object(t), want)
		wantFields(t, e.patchKey(p.token, e.keyWith(p.token, "org_1", nil), object{"rate_limit": c.own}), want)
	}
	key := e.keyWith(p.token, "org_1", object{"owner": "a", "rate_limit": perWindow(500, 60)})
	e.organization("org_1", "")
	listed := e.send("GET", keyListPath+"?organization_id=org_1&owner=a", p.token, nil).object(t)["data"].([]any)[0]
	wantFields(t, listed, object{"id": key["id"], "effective_limits": []object{inForce(perWindow(100, 60), "default")}})
}
