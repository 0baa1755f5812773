package organization_test

import (
	"maps"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/account/organization"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/limiter"
)

func perWindow(limit, seconds int) object { return object{"limit": limit, "window_seconds": seconds} }

func perMonth(limit int) object { return object{"limit": limit, "window": "month"} }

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
func wantPassTogether(e *apitest.API, what string, want int, keys ...object) {
	e.T.Helper()
	got := 0
	for _, k := range keys {
		for range 12 {
			if e.Verify("X-API-Key", apitest.SecretOf(k)).Status == 200 {
				got++
			}
		}
	}
	if got != want {
		e.T.Errorf("%s: %d requests pass, want %d", what, got, want)
	}
}

func TestCustomersKeys_ShareTheirMakersLimit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		own    any
		config func(*authapi.Config)
	}{
		"own limit": {perMonth(10), nil},
		"default":   {nil, func(c *authapi.Config) { c.Limit.APIKey = apitest.Rule(10) }},
		"ceiling":   {perMonth(1000), func(c *authapi.Config) { c.Limit.APIKey = apitest.Rule(10) }},
		"policy": {nil, func(c *authapi.Config) {
			c.Limit.Policies = []policy.Policy{{Name: "key", By: []policy.Dimension{policy.ByKey}, Rule: apitest.Rule(10)}}
		}},
	} {
		e := apitest.StartAccounts(t, func(cfg *authapi.Config) {
			apitest.UseLog(t, cfg)
			if c.config != nil {
				c.config(cfg)
			}
		})
		p := e.Register()
		key := e.KeyWith(p.Token, p.Org, object{"owner": "a", "rate_limit": c.own})
		child := e.KeyWith(apitest.SecretOf(key), p.Org, nil)
		grandchild := e.KeyWith(apitest.SecretOf(child), p.Org, nil)
		e.Clock.Advance(2 * time.Minute)
		wantPassTogether(e, name, 10, grandchild, object{"key": e.KeyToken(child, "")}, child, key)
		// What the family has spent must not keep its first key from revoking the others.
		e.Want(e.Send("DELETE", apitest.PathOf(child), apitest.SecretOf(key), nil), 204, "")
	}
}

func TestCustomersKeys_NarrowerLimitsAreSharedToo(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.Policies = apitest.ManyPolicies(policy.MaxCharges - 1)
	})
	p := e.Register()
	chain := []object{e.KeyWith(p.Token, p.Org, object{"owner": "a", "rate_limit": perMonth(20)})}
	for limit := 19; limit >= 5; limit-- { // as long as a chain can be
		chain = append(chain, e.KeyWith(apitest.SecretOf(chain[len(chain)-1]), p.Org, object{"rate_limit": perMonth(limit)}))
	}
	wantPassTogether(e, "the last key", 5, chain[15])
	wantPassTogether(e, "below a limit of 10", 5, e.KeyWith(apitest.SecretOf(chain[10]), p.Org, nil), e.KeyWith(apitest.SecretOf(chain[10]), p.Org, nil))
	wantPassTogether(e, "the first key", 10, chain[0])
}

func TestCustomersKeys_ManageAtTheirFullRate(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Limit.APIKey.Limit, c.Limit.APIKey.Window = 200, 1 })
	p := e.Register()
	key := e.KeyWith(p.Token, p.Org, object{"owner": "a"})
	for _, k := range []object{key, e.KeyWith(apitest.SecretOf(key), p.Org, nil)} {
		h := e.Send("GET", apitest.PathOf(k), apitest.SecretOf(k), nil).Header
		if got := h.Get("X-RateLimit-Limit") + " in " + h.Get("X-RateLimit-Window"); got != "12000 in 60" {
			t.Errorf("a key with 200 a second manages with %s", got)
		}
	}
}

func TestCustomersKeys_FollowTheirMaker(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Auth.ForwardedMetadata = []string{"plan"}
	})
	p := e.Register()
	key := e.KeyWith(p.Token, p.Org, object{"owner": "a", "rate_limit": perMonth(5), "metadata": object{"plan": "pro"}})
	child := e.KeyWith(apitest.SecretOf(key), p.Org, nil)
	apitest.WantFields(t, child, object{"effective_limits": []object{inForce(perMonth(5), "maker", "shared_with", key["id"])}})
	grandchild := e.KeyWith(apitest.SecretOf(child), p.Org, nil)
	wantPlan := func(k object, want string) {
		t.Helper()
		if got := e.VerifyBearer(apitest.SecretOf(k)).Header.Get("X-Auth-Metadata"); got != want {
			t.Errorf("X-Auth-Metadata is %q, want %q", got, want)
		}
	}
	wantPlan(grandchild, "plan=pro")
	terms := object{"rate_limit": perMonth(9), "metadata": object{"plan": "free"}}
	e.PatchKey(p.Token, key, terms)
	apitest.WantFields(t, e.PatchKey(p.Token, child, terms), terms) // a form repeats what it does not change
	apitest.WantFields(t, e.KeyWith(apitest.SecretOf(grandchild), p.Org, nil), terms)
	wantPlan(grandchild, "plan=free")
	e.PatchKey(p.Token, key, object{"metadata": nil})
	wantPlan(grandchild, "")
	wantPassTogether(e, "after the upgrade", 6, grandchild)

	e.PatchKey(p.Token, child, object{"rate_limit": perMonth(3)})
	wantPassTogether(e, "with a lower limit", 0, child, grandchild)
	e.PatchKey(p.Token, child, object{"rate_limit": perMonth(11), "metadata": object{"plan": "own"}})
	e.PatchKey(p.Token, key, object{"metadata": object{"plan": "other"}})
	wantPlan(grandchild, "plan=own")
	wantPassTogether(e, "with terms of its own", 10, child, grandchild)
}

// Otherwise an organization could copy a limit that an operator has raised to any number of keys.
func TestCustomersKeys_LeaveARaisedLimitBehind(t *testing.T) {
	t.Parallel()
	e, p := newCeilings(t, "free", policy.KeyCeiling{})
	key := e.KeyWith(p.Token, "org_1", object{"owner": "a"})
	child := e.KeyWith(apitest.SecretOf(key), "org_1", nil)
	if _, err := e.Server.Operator.SetKeyLimit(t.Context(), apitest.Operator, key["id"].(string), organization.RateLimitBody{Limit: 9, WindowSeconds: 60}, ""); err != nil {
		t.Fatal(err)
	}
	wantPass(e, "with its maker", apitest.SecretOf(child), 9)
	e.PatchKey(p.Token, child, object{"owner": "b"})
	wantPass(e, "with another owner", apitest.SecretOf(child), 3)
}

func TestCustomersKeys_CannotReviveATrial(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	ends := e.Clock.Now().Add(time.Hour).Format(time.RFC3339)
	key := e.KeyWith(p.Token, p.Org, object{"owner": "a", "rate_limit": perMonth(10)})
	trial := e.KeyWith(p.Token, p.Org, object{"owner": "a", "rate_limit": perMonth(10), "expires_at": ends})
	for _, k := range []object{trial, e.KeyWith(apitest.SecretOf(trial), p.Org, nil)} {
		e.Want(e.Send("PATCH", apitest.PathOf(k), apitest.SecretOf(key), object{"expires_at": nil}), 403, "forbidden")
	}
	own := e.KeyWith(apitest.SecretOf(e.KeyWith(apitest.SecretOf(key), p.Org, nil)), p.Org, object{"expires_at": ends})
	apitest.WantFields(t, e.PatchKey(apitest.SecretOf(key), own, object{"expires_at": nil}), object{"expires_at": nil})
}

func TestKey_RotatesItself(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	scopes := object{"scopes": []string{"api-keys:rotate-self"}}
	e.Cluster.SetLevel(4)
	old := e.KeyWith(p.Token, p.Org, scopes)
	e.Cluster.SetLevel(5)
	e.PatchKey(p.Token, old, scopes)
	e.Want(e.Send("POST", apitest.PathOf(old)+"/rotate", apitest.SecretOf(old), nil), 403, "forbidden")
	e.PatchKey(p.Token, old, object{"scopes": []string{"events:read"}})
	e.Want(e.Send("POST", apitest.PathOf(old)+"/rotate", apitest.SecretOf(old), nil), 403, "insufficient_scope")
	e.PatchKey(p.Token, old, scopes)
	e.Want(e.Send("POST", apitest.PathOf(old)+"/rotate", apitest.SecretOf(old), nil), 200, "")

	key := e.KeyWith(p.Token, p.Org, scopes)
	e.Want(e.PostKey(apitest.SecretOf(key), p.Org, scopes), 403, "insufficient_scope")
	e.Want(e.Send("POST", apitest.PathOf(old)+"/rotate", apitest.SecretOf(key), nil), 403, "insufficient_scope")
	e.Want(e.Send("POST", apitest.PathOf(key)+"/rotate", e.KeyToken(key, ""), nil), 403, "insufficient_scope")
	rotate := func() object {
		a := e.Send("POST", apitest.PathOf(key)+"/rotate", apitest.SecretOf(key), object{"grace_period_seconds": 600}, "Idempotency-Key", "once")
		e.Want(a, 200, "")
		return a.Object(t)
	}
	rotated := rotate()
	apitest.WantFields(t, rotate(), rotated)
	e.Want(e.Send("POST", apitest.PathOf(key)+"/rotate", apitest.SecretOf(key), nil), 403, "forbidden")
	e.WantKeys("both secrets", 200, key, rotated)
}

func TestKeyChange_HasItsEffectOrIsRefused(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	has := object{"expires_at": "2040-01-01T00:00:00Z", "allowed_networks": []string{"127.0.0.0/8"}, "metadata": object{"a": "b"}, "rate_limit": perMonth(5)}
	free := apitest.SecretOf(e.KeyWith(p.Token, p.Org, nil))
	for field, none := range (object{"expires_at": nil, "allowed_networks": []string{}, "metadata": object{}, "rate_limit": nil}) {
		maker := apitest.SecretOf(e.KeyWith(p.Token, p.Org, object{"owner": "a", field: has[field]}))
		a := e.PostKey(maker, p.Org, object{field: none})
		if e.Want(a, 403, "forbidden"); !strings.Contains(a.Object(t)["detail"].(string), field) {
			t.Errorf("%s is not named: %s", field, a.Body)
		}
		// as `sluice key create` of earlier releases
		apitest.WantFields(t, e.KeyWith(maker, p.Org, object{"owner": nil, "metadata": nil, "allowed_networks": nil}), object{field: has[field]})
		apitest.WantFields(t, e.KeyWith(free, p.Org, object{field: none}), object{field: none})
	}

	f := e.Family(p)
	e.PatchKey(p.Token, f.Key, object{"expires_at": has["expires_at"], "scopes": []string{"events:read"}})
	for _, more := range []object{{"expires_at": nil}, {"expires_at": "2041-01-01T00:00:00Z"}, {"scopes": []string{"*"}}} {
		e.Want(e.Send("PATCH", apitest.PathOf(f.Child), free, more), 403, "forbidden")
	}
	less, more := object{"expires_at": "2039-01-01T00:00:00Z", "scopes": []string{"events:read"}}, object{"expires_at": nil, "scopes": []string{"*"}}
	apitest.WantFields(t, e.PatchKey(free, f.Child, less), less)
	apitest.WantFields(t, e.PatchKey(p.Token, f.Child, more), more)
}

func TestKeyBody_ShowsTheLimitsInForce(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Limit.APIKey, c.Limit.Plans = apitest.Rule(100), map[string]limiter.Rule{"pro": apitest.Rule(600)}
	})
	p := e.Register()
	e.PutOrganization("org_1", "pro")
	e.Join(p, "org_1", "owner")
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
		key := e.KeyWith(p.Token, "org_1", object{"rate_limit": c.own})
		apitest.WantFields(t, key, want)
		apitest.WantFields(t, e.Send("GET", apitest.PathOf(key), p.Token, nil).Object(t), want)
		apitest.WantFields(t, e.PatchKey(p.Token, e.KeyWith(p.Token, "org_1", nil), object{"rate_limit": c.own}), want)
	}
	key := e.KeyWith(p.Token, "org_1", object{"owner": "a", "rate_limit": perWindow(500, 60)})
	e.PutOrganization("org_1", "")
	listed := e.Send("GET", apitest.KeyListPath+"?organization_id=org_1&owner=a", p.Token, nil).Object(t)["data"].([]any)[0]
	apitest.WantFields(t, listed, object{"id": key["id"], "effective_limits": []object{inForce(perWindow(100, 60), "default")}})
}
