package authapi_test

import (
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/authtest/issuertest"
	"sluice/raftfsm/state"
)

const (
	keyVerifyPath = "/api/v1/keys/verify"
	leaksPath     = "/api/v1/keys/leaks"
)

func (e *edge) verifyKey(by string, body object) object {
	e.t.Helper()
	a := e.send("POST", keyVerifyPath, by, body)
	e.want(a, 200, "")
	return a.object(e.t)
}

func TestKeyVerify_DecidesLikeTheCheck(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p := e.register()
	by := secretOf(e.createKey(p.token, p.org, "tokens:introspect"))
	key := e.keyWith(p.token, p.org, object{
		"owner": "a", "metadata": object{"plan": "pro"}, "scopes": []string{"events:read"}, "allowed_networks": []string{"127.0.0.0/8"},
		"rate_limit": object{"limit": 10, "window_seconds": 60},
	})
	const ip = "::ffff:127.0.0.9"
	token := e.keyToken(key, "") // spends 1
	for _, wrong := range []object{{}, {"credential": "x", "cost": 0}, {"credential": "x", "ip": "a"}, {"credential": "x", "scope": " "}} {
		e.want(e.send("POST", keyVerifyPath, by, wrong), 422, "invalid_input")
		e.want(e.send("POST", keyVerifyPath+"-many", by, object{"checks": []object{{"credential": token, "ip": ip}, wrong}}), 422, "invalid_input")
	}
	for i, step := range []struct {
		body object
		code string
		left any
	}{
		{object{}, "network_not_allowed", nil}, // the caller's own address is allowed, but does not count
		{object{"ip": "192.0.2.1"}, "network_not_allowed", nil},
		{object{"ip": ip, "dry_run": true, "cost": 9}, "valid", nil},
		{object{"ip": ip, "dry_run": true, "cost": 10}, "rate_limit_exceeded", nil},
		{object{"ip": ip, "scope": "events:read", "cost": 3}, "valid", 6},
		{object{"ip": ip, "scope": "events:read events:write"}, "insufficient_scope", 5},
		{object{"ip": ip, "cost": 6}, "rate_limit_exceeded", nil},
		{object{"ip": ip, "cost": 5}, "valid", 0},
	} {
		step.body["credential"] = []string{secretOf(key), token}[i%2]
		got := e.verifyKey(by, step.body)
		wantFields(t, got, object{"code": step.code, "valid": step.code == "valid", "key_id": key["id"], "owner": "a", "metadata": key["metadata"]})
		if step.left != nil {
			wantFields(t, got["rate_limit"], object{"limit": 10, "remaining": step.left, "retry_after": 0})
		}
		if step.code == "rate_limit_exceeded" && got["rate_limit"].(object)["retry_after"] == 0.0 {
			t.Errorf("no wait in %v", got)
		}
	}
	e.wantKeys("the same bucket", 429, key)
	e.patchKey(p.token, key, object{"enabled": false})
	wantFields(t, e.verifyKey(by, object{"credential": token}), object{"code": "invalid_credential", "detail": "the API key is disabled"})
	wantFields(t, e.verifyKey(by, object{"credential": ""}), object{"code": "authentication_required"})
	wantFields(t, e.verifyKey(by, object{"credential": p.refresh}), object{"valid": false})
	wantFields(t, e.verifyKey(by, object{"credential": p.token, "scope": "events:write"}), object{"valid": true, "method": "jwt", "user_id": p.id})

	few := e.keyWith(p.token, p.org, object{"rate_limit": object{"limit": 40, "window_seconds": 60}})
	checks := slices.Repeat([]object{{"credential": few["key"]}}, 101)
	e.want(e.send("POST", keyVerifyPath+"-many", by, object{"checks": checks}), 422, "invalid_input")
	answers := e.send("POST", keyVerifyPath+"-many", by, object{"checks": checks[:100]}).object(t)["checks"].([]any)
	for i := range 100 {
		wantFields(t, answers[i], object{"valid": i < 40})
	}
}

func TestKeyVerify_Introspectors(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	e := newAccounts(t, func(c *authapi.Config) { trustIssuer(c, i); c.Auth.Introspectors = []string{"org_1"} })
	p, q := e.register(), e.register()
	backend := e.key(nil, "tokens:introspect")
	others := []string{secretOf(e.keyWith(q.token, q.org, nil)), e.key(func(k *state.APIKey) { k.Owner = "a" }, "*")}
	for secret, issuer := range map[string]any{p.token: nil, secretOf(e.keyWith(p.token, p.org, nil)): nil, i.Token(nil): i.Name, i.Opaque(nil): i.Name} {
		for _, other := range others { // before and after the credential is cached
			wantFields(t, e.verifyKey(other, object{"credential": secret}), object{"code": "invalid_credential", "method": nil})
			wantFields(t, e.verifyKey(backend, object{"credential": secret}), object{"valid": true, "issuer": issuer})
		}
	}
}

// Every kind of outsider tries every call with all that it could know of the victim, including the secrets.
func TestMatrix_KeysOfOthersStayHidden(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	victim, stranger := e.register(), e.register()
	fields := object{"name": "hidden-name", "owner": "cus_1", "metadata": object{"plan": "pro", "note": "hidden-note"}}
	key, off, gone := e.keyWith(victim.token, victim.org, fields), e.keyWith(victim.token, victim.org, fields), e.keyWith(victim.token, victim.org, fields)
	e.patchKey(victim.token, off, object{"enabled": false})
	e.want(e.send("DELETE", pathOf(gone), victim.token, nil), 204, "")
	secrets := []string{secretOf(key), e.keyToken(key, ""), secretOf(off), secretOf(gone), victim.token, victim.refresh}
	filters := []string{
		"limit=200", "owner=cus_1", "prefix=sk_", "prefix=" + key["prefix"].(string), "enabled=true", "enabled=false", "metadata=plan:pro", "name=hidden",
		"created_by=" + victim.id, "scope=events:read", "environment=live", "expired=false",
	}
	const sibling = "another owner in the victim's organization"
	strangers := e.keyWith(stranger.token, stranger.org, nil)
	unknown, _ := newKey()
	for who, by := range map[string]string{
		"user": stranger.token, "key": secretOf(strangers), "key's token": e.keyToken(strangers, ""),
		"key with an equal owner": secretOf(e.keyWith(stranger.token, stranger.org, object{"owner": "cus_1"})),
		sibling:                   secretOf(e.keyWith(victim.token, victim.org, object{"owner": "cus_2"})),
	} {
		ask := func(method, path string, body any, statuses ...int) string {
			t.Helper()
			a := e.send(method, path, by, body)
			if !slices.Contains(statuses, a.status) || strings.Contains(a.body, "hidden-") || strings.Contains(a.body, key["id"].(string)) {
				t.Errorf("%s: %s %s: %d %s", who, method, path, a.status, a.body)
			}
			return a.body
		}
		named := []int{404}
		if who == sibling {
			named = []int{200, 403, 404}
		}
		for _, filter := range filters {
			ask("GET", keyListPath+"?"+filter, nil, 200, 404)
			ask("GET", keyListPath+"?organization_id="+victim.org+"&"+filter, nil, named...)
		}
		ask("GET", "/api/v1/audit-logs?organization_id="+victim.org, nil, named...)
		ask("POST", keyListPath, object{"name": "k", "organization_id": victim.org, "scopes": []string{"*"}, "owner": "cus_1"}, named...)
		if stats := ask("GET", "/api/v1/organizations/"+victim.org+"/api-keys/stats", nil, named...); who == sibling && !strings.Contains(stats, `"keys":1,`) {
			t.Errorf("%s: %s", who, stats)
		}
		ask("GET", "/api/v1/organizations/"+victim.org+"/usage?owner=cus_1", nil, 403, 404)
		ask("GET", pathOf(key), nil, 404)
		ask("PATCH", pathOf(key), object{"enabled": false}, 404)
		ask("POST", pathOf(key)+"/rotate", nil, 404)
		ask("DELETE", pathOf(key), nil, 404)
		if who == "user" {
			ask("POST", keyVerifyPath, object{"credential": secrets[0]}, 403)
			continue
		}
		about := func(secret string) string {
			return ask("POST", keyVerifyPath, object{"credential": secret}, 200) +
				ask("POST", keyVerifyPath+"-many", object{"checks": []object{{"credential": secret}, {"credential": secret, "dry_run": true}}}, 200) +
				e.form("/oauth2/introspect", by, "token="+secret).body
		}
		for i, secret := range secrets {
			if got, want := about(secret), about(unknown); got != want {
				t.Errorf("%s: secret %d gives %s, an unknown one %s", who, i, got, want)
			}
		}
	}
	if left := e.verifyBearer(secretOf(key)).header.Get("X-RateLimit-Remaining"); left != "999998" {
		t.Errorf("outsiders have spent from the key: %s left", left)
	}
}

func TestKeyLeaks(t *testing.T) {
	t.Parallel()
	for action, status := range map[string]int{"revoked": 401, "warned": 200} {
		e := newAccounts(t, func(c *authapi.Config) { c.Auth.KeepLeakedKeys = action == "warned" })
		p := e.register()
		f, old := e.family(p), e.keyWith(p.token, p.org, nil)
		rotated := e.send("POST", pathOf(old)+"/rotate", p.token, object{"grace_period_seconds": 600}).object(t)
		unknown, _ := newKey()
		leaks := []object{{"token": unknown}, {"token": "x"}, {"token": old["key"]}, {"token": f.key["key"], "url": "https://example.com/?k=" + secretOf(f.key)}}
		for range 2 {
			e.want(e.send("POST", leaksPath, "", object{"leaks": leaks}), 204, "")
		}
		e.wantKeys(action, status, f.key, f.child, old)
		e.wantKeys("the new secret", 200, rotated)
		events := e.events(p.token, "?event=api_key.leaked&subject="+f.key["id"].(string))
		if len(events) != 1 {
			t.Fatalf("%s: events %v", action, events)
		}
		wantFields(t, events[0]["detail"], object{"action": action, "url": "https://example.com/?k=[key]"})
	}
}

func TestKeyVerify_SpendsNoStrangersAddress(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) {
		c.Auth.Introspectors = []string{"org_1"}
		c.Limit.Policies = []authapi.Policy{{Name: "address", By: []authapi.Dimension{authapi.ByAddress}, Rule: rule(100)}}
	})
	p := e.register()
	const ip = "192.0.2.1"
	spend := func(key string) {
		for _, valid := range []bool{true, false} {
			wantFields(t, e.verifyKey(key, object{"credential": key, "ip": ip, "cost": 99}), object{"valid": valid})
		}
		e.verifyKey(key, object{"credential": key, "ip": ip})
	}
	spend(secretOf(e.keyWith(p.token, p.org, nil)))
	e.want(e.send("GET", "/api/v1/auth/verify", "", nil, forwarded, ip), 200, "")
	spend(e.key(nil, "*")) // an introspector's word counts for all
	e.want(e.send("GET", "/api/v1/auth/verify", "", nil, forwarded, ip), 429, "rate_limit_exceeded")
}
