package keycheck_test

import (
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

func TestKeyVerify_DecidesLikeTheCheck(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	by := apitest.SecretOf(e.CreateKey(p.Token, p.Org, "tokens:introspect"))
	key := e.KeyWith(p.Token, p.Org, object{
		"owner": "a", "metadata": object{"plan": "pro"}, "scopes": []string{"events:read"}, "allowed_networks": []string{"127.0.0.0/8"},
		"rate_limit": object{"limit": 10, "window_seconds": 60},
	})
	const ip = "::ffff:127.0.0.9"
	token := e.KeyToken(key, "") // spends 1
	for _, wrong := range []object{
		{}, {"credential": "x", "cost": 0}, {"credential": "x", "ip": "a"}, {"credential": "x", "scope": " "},
		{"credential": "x", "scope": ""}, {"credential": "x", "route": ""}, {"credential": "x", "route": "", "hold": nil},
	} {
		e.Want(e.Send("POST", apitest.KeyVerifyPath, by, wrong), 422, "invalid_input")
		e.Want(e.Send("POST", apitest.KeyVerifyPath+"-many", by, object{"checks": []object{{"credential": token, "ip": ip}, wrong}}), 422, "invalid_input")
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
		step.body["credential"] = []string{apitest.SecretOf(key), token}[i%2]
		got := e.VerifyKey(by, step.body)
		apitest.WantFields(t, got, object{"code": step.code, "valid": step.code == "valid", "key_id": key["id"], "owner": "a", "metadata": key["metadata"]})
		if step.left != nil {
			apitest.WantFields(t, got["rate_limit"], object{"limit": 10, "remaining": step.left, "retry_after": 0})
		}
		if step.code == "rate_limit_exceeded" && got["rate_limit"].(object)["retry_after"] == 0.0 {
			t.Errorf("no wait in %v", got)
		}
	}
	e.WantKeys("the same bucket", 429, key)
	e.PatchKey(p.Token, key, object{"enabled": false})
	apitest.WantFields(t, e.VerifyKey(by, object{"credential": token}), object{"code": "invalid_credential", "detail": "the API key is disabled"})
	apitest.WantFields(t, e.VerifyKey(by, object{"credential": ""}), object{"code": "authentication_required"})
	apitest.WantFields(t, e.VerifyKey(by, object{"credential": p.Refresh}), object{"valid": false})
	apitest.WantFields(t, e.VerifyKey(by, object{"credential": p.Token, "scope": "events:write"}), object{"valid": true, "method": "jwt", "user_id": p.ID})

	few := e.KeyWith(p.Token, p.Org, object{"rate_limit": object{"limit": 40, "window_seconds": 60}})
	checks := slices.Repeat([]object{{"credential": few["key"]}}, 101)
	e.Want(e.Send("POST", apitest.KeyVerifyPath+"-many", by, object{"checks": checks}), 422, "invalid_input")
	answers := e.Send("POST", apitest.KeyVerifyPath+"-many", by, object{"checks": checks[:100]}).Object(t)["checks"].([]any)
	for i := range 100 {
		apitest.WantFields(t, answers[i], object{"valid": i < 40})
	}
}

func TestKeyVerify_Introspectors(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	e := apitest.StartAccounts(t, func(c *authapi.Config) { apitest.TrustIssuer(c, i); c.Auth.Introspectors = []string{"org_1"} })
	p, q := e.Register(), e.Register()
	backend := e.PutKey(nil, "tokens:introspect")
	others := []string{apitest.SecretOf(e.KeyWith(q.Token, q.Org, nil)), e.PutKey(func(k *state.APIKey) { k.Owner = "a" }, "*")}
	for secret, issuer := range map[string]any{p.Token: nil, apitest.SecretOf(e.KeyWith(p.Token, p.Org, nil)): nil, i.Token(nil): i.Name, i.Opaque(nil): i.Name} {
		for _, other := range others { // before and after the credential is cached
			apitest.WantFields(t, e.VerifyKey(other, object{"credential": secret}), object{"code": "invalid_credential", "method": nil})
			apitest.WantFields(t, e.VerifyKey(backend, object{"credential": secret}), object{"valid": true, "issuer": issuer})
		}
	}
}

// Every kind of outsider tries every call with all that it could know of the victim, including the secrets.
func TestMatrix_KeysOfOthersStayHidden(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	victim, stranger := e.Register(), e.Register()
	fields := object{"name": "hidden-name", "owner": "cus_1", "metadata": object{"plan": "pro", "note": "hidden-note"}}
	key, off, gone := e.KeyWith(victim.Token, victim.Org, fields), e.KeyWith(victim.Token, victim.Org, fields), e.KeyWith(victim.Token, victim.Org, fields)
	e.PatchKey(victim.Token, off, object{"enabled": false})
	e.Want(e.Send("DELETE", apitest.PathOf(gone), victim.Token, nil), 204, "")
	secrets := []string{apitest.SecretOf(key), e.KeyToken(key, ""), apitest.SecretOf(off), apitest.SecretOf(gone), victim.Token, victim.Refresh}
	filters := []string{
		"limit=200", "owner=cus_1", "prefix=sk_", "prefix=" + key["prefix"].(string), "enabled=true", "enabled=false", "metadata=plan:pro", "name=hidden",
		"created_by=" + victim.ID, "scope=events:read", "environment=live", "expired=false",
	}
	const sibling = "another owner in the victim's organization"
	strangers := e.KeyWith(stranger.Token, stranger.Org, nil)
	unknown, _ := apitest.NewKey()
	for who, by := range map[string]string{
		"user": stranger.Token, "key": apitest.SecretOf(strangers), "key's token": e.KeyToken(strangers, ""),
		"key with an equal owner": apitest.SecretOf(e.KeyWith(stranger.Token, stranger.Org, object{"owner": "cus_1"})),
		sibling:                   apitest.SecretOf(e.KeyWith(victim.Token, victim.Org, object{"owner": "cus_2"})),
	} {
		ask := func(method, path string, body any, statuses ...int) string {
			t.Helper()
			a := e.Send(method, path, by, body)
			if !slices.Contains(statuses, a.Status) || strings.Contains(a.Body, "hidden-") || strings.Contains(a.Body, key["id"].(string)) {
				t.Errorf("%s: %s %s: %d %s", who, method, path, a.Status, a.Body)
			}
			return a.Body
		}
		named := []int{404}
		if who == sibling {
			named = []int{200, 403, 404}
		}
		for _, filter := range filters {
			ask("GET", apitest.KeyListPath+"?"+filter, nil, 200, 404)
			ask("GET", apitest.KeyListPath+"?organization_id="+victim.Org+"&"+filter, nil, named...)
		}
		ask("GET", "/api/v1/audit-logs?organization_id="+victim.Org, nil, named...)
		ask("POST", apitest.KeyListPath, object{"name": "k", "organization_id": victim.Org, "scopes": []string{"*"}, "owner": "cus_1"}, named...)
		if stats := ask("GET", "/api/v1/organizations/"+victim.Org+"/api-keys/stats", nil, named...); who == sibling && !strings.Contains(stats, `"keys":1,`) {
			t.Errorf("%s: %s", who, stats)
		}
		ask("GET", "/api/v1/organizations/"+victim.Org+"/usage?owner=cus_1", nil, 403, 404)
		ask("GET", apitest.PathOf(key), nil, 404)
		ask("PATCH", apitest.PathOf(key), object{"enabled": false}, 404)
		ask("POST", apitest.PathOf(key)+"/rotate", nil, 404)
		ask("DELETE", apitest.PathOf(key), nil, 404)
		if who == "user" {
			ask("POST", apitest.KeyVerifyPath, object{"credential": secrets[0]}, 403)
			continue
		}
		about := func(secret string) string {
			return ask("POST", apitest.KeyVerifyPath, object{"credential": secret}, 200) +
				ask("POST", apitest.KeyVerifyPath+"-many", object{"checks": []object{{"credential": secret}, {"credential": secret, "dry_run": true}}}, 200) +
				e.Form("/oauth2/introspect", by, "token="+secret).Body
		}
		for i, secret := range secrets {
			if got, want := about(secret), about(unknown); got != want {
				t.Errorf("%s: secret %d gives %s, an unknown one %s", who, i, got, want)
			}
		}
	}
	if left := e.VerifyBearer(apitest.SecretOf(key)).Header.Get("X-RateLimit-Remaining"); left != "999998" {
		t.Errorf("outsiders have spent from the key: %s left", left)
	}
}

func TestKeyLeaks(t *testing.T) {
	t.Parallel()
	for action, status := range map[string]int{"revoked": 401, "warned": 200} {
		e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Auth.KeepLeakedKeys = action == "warned" })
		p := e.Register()
		f, old := e.Family(p), e.KeyWith(p.Token, p.Org, nil)
		rotated := e.Send("POST", apitest.PathOf(old)+"/rotate", p.Token, object{"grace_period_seconds": 600}).Object(t)
		unknown, _ := apitest.NewKey()
		leaks := []object{{"token": unknown}, {"token": "x"}, {"token": old["key"]}, {"token": f.Key["key"], "url": "https://example.com/?k=" + apitest.SecretOf(f.Key)}}
		for range 2 {
			e.Want(e.Send("POST", apitest.LeaksPath, "", object{"leaks": leaks}), 204, "")
		}
		e.WantKeys(action, status, f.Key, f.Child, old)
		e.WantKeys("the new secret", 200, rotated)
		events := e.Events(p.Token, "?event=api_key.leaked&subject="+f.Key["id"].(string))
		if len(events) != 1 {
			t.Fatalf("%s: events %v", action, events)
		}
		apitest.WantFields(t, events[0]["detail"], object{"action": action, "url": "https://example.com/?k=[key]"})
	}
}

func TestKeyVerify_SpendsNoStrangersAddress(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Auth.Introspectors = []string{"org_1"}
		c.Limit.Policies = []policy.Policy{{Name: "address", By: []policy.Dimension{policy.ByAddress}, Rule: apitest.Rule(100)}}
	})
	p := e.Register()
	const ip = "192.0.2.1"
	spend := func(key string) {
		for _, valid := range []bool{true, false} {
			apitest.WantFields(t, e.VerifyKey(key, object{"credential": key, "ip": ip, "cost": 99}), object{"valid": valid})
		}
		e.VerifyKey(key, object{"credential": key, "ip": ip})
	}
	spend(apitest.SecretOf(e.KeyWith(p.Token, p.Org, nil)))
	e.Want(e.Send("GET", "/api/v1/health", "", nil, apitest.ForwardedFor, ip), 200, "")
	spend(e.PutKey(nil, "*")) // an introspector's word counts for all
	e.Want(e.Send("GET", "/api/v1/health", "", nil, apitest.ForwardedFor, ip), 429, "rate_limit_exceeded")
}
