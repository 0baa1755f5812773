package authapi_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/authtest/issuertest"
)

// keyIn creates a key of an environment. more holds further fields of the request.
func (e *edge) keyIn(p person, environment string, more object, scopes ...string) object {
	e.t.Helper()
	body := object{"name": environment, "organization_id": p.org, "scopes": scopes, "environment": environment}
	for name, value := range more {
		body[name] = value
	}
	a := e.send("POST", "/api/v1/api-keys", p.token, body)
	e.want(a, 201, "")
	return a.object(e.t)
}

func TestEnvironment_Header(t *testing.T) {
	t.Parallel()
	seen := make(chan http.Header, 1)
	e := newGateway(t, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Clone() }, func(c *authapi.Config, _ *authapi.Route) {
		c.Auth.Argon2 = cheapArgon2
		trustLoopback(c)
	})
	if err := e.srv.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	p := e.register()
	live, test := e.keyIn(p, "live", nil, "events:read"), e.keyIn(p, "test", nil, "events:read")
	for credential, want := range map[string]string{secretOf(live): "live", secretOf(test): "test", e.keyToken(test, ""): "test", p.token: "", "": ""} {
		for _, path := range []string{"/api/v1/auth/verify", "/api/v1/auth/verify/nginx", "/api/v1/auth/verify/envoy/api/v1/events", "/api/v1/events"} {
			a := e.send("GET", path, credential, nil, "X-Auth-Environment", "forged", "X_Auth_Environment", "forged", "Remote-Environment", "forged")
			e.want(a, 200, "")
			got := a.header
			if path == "/api/v1/events" {
				got = <-seen
			}
			if !slices.Equal(got.Values("X-Auth-Environment"), []string{want}) || got.Get("X_Auth_Environment")+got.Get("Remote-Environment") != "" {
				t.Errorf("%s: headers are %v, want the environment %q", path, got, want)
			}
		}
	}
}

// Tokens of GitHub Actions have a claim "environment", and a configuration may send it in this header.
func TestEnvironment_HeaderFromAClaim(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	e := newEdge(t, func(c *authapi.Config) {
		trustIssuer(c, i)
		c.Issuers[0].Headers = map[string]string{"X-Auth-Environment": "environment"}
	})
	for credential, want := range map[string]string{i.Token(issuertest.M{"environment": "staging"}): "staging", e.key(nil, "events:read"): "live"} {
		if got := e.verifyBearer(credential).header.Values("X-Auth-Environment"); !slices.Equal(got, []string{want}) {
			t.Errorf("X-Auth-Environment is %q, want %q", got, want)
		}
	}
}

// twoEnvironments is an organization with a live key and a test key. Both have every scope.
type twoEnvironments struct {
	*usageTest
	live, test object
}

func newTwoEnvironments(t *testing.T, change func(*authapi.Config)) *twoEnvironments {
	e := &twoEnvironments{usageTest: newUsageTest(t, change)}
	e.live, e.test = e.keyIn(e.ada, "live", nil, "*"), e.keyIn(e.ada, "test", nil, "*")
	return e
}

func TestEnvironment_TestKeyManagesOnlyTestKeys(t *testing.T) {
	t.Parallel()
	for _, level := range []uint64{3, 4, 5} {
		e := newTwoEnvironments(t, nil)
		e.cluster.SetLevel(level)
		test, livePath := secretOf(e.test), fmt.Sprint("/api/v1/api-keys/", e.live["id"])
		child := e.createKey(test, e.ada.org, "events:read")
		if child["environment"] != "test" || !strings.HasPrefix(secretOf(child), "sk_test_") {
			t.Errorf("level %d: a test key made %v", level, child)
		}
		body := object{"name": "k", "organization_id": e.ada.org, "scopes": []string{"events:read"}, "environment": "live"}
		e.want(e.send("POST", "/api/v1/api-keys", test, body), 403, "forbidden")
		e.want(e.send("PATCH", livePath, test, object{"name": "mine"}), 404, "not_found")
		e.want(e.send("POST", livePath+"/rotate", test, nil), 404, "not_found")
		e.want(e.send("DELETE", livePath, test, nil), 404, "not_found")
		e.want(e.form("/oauth2/revoke", test, "token="+secretOf(e.live)), 403, "")
		for _, caller := range []string{test, e.keyToken(e.test, "")} {
			e.want(e.send("GET", livePath, caller, nil), 404, "not_found")
			e.want(e.send("GET", "/api/v1/api-keys?environment=live", caller, nil), 404, "not_found")
			if list := e.send("GET", "/api/v1/api-keys", caller, nil); len(list.object(t)["data"].([]any)) != 2 || strings.Contains(list.body, "sk_live_") {
				t.Errorf("level %d: a test key lists %s", level, list.body)
			}
			if stats := e.send("GET", organizationsPath+e.ada.org+"/api-keys/stats", caller, nil).object(t); stats["live"] != 0.0 || stats["keys"] != 2.0 {
				t.Errorf("level %d: a test key counts %v", level, stats)
			}
		}
		childPath := fmt.Sprint("/api/v1/api-keys/", child["id"])
		e.want(e.send("PATCH", childPath, test, object{"name": "mine"}), 200, "")
		e.want(e.send("POST", childPath+"/rotate", test, nil), 200, "")
		e.want(e.send("DELETE", childPath, test, nil), 204, "")

		body["environment"] = "test" // a live key manages both
		e.want(e.send("POST", "/api/v1/api-keys", secretOf(e.live), body), 201, "")
		e.want(e.send("DELETE", fmt.Sprint("/api/v1/api-keys/", e.test["id"]), secretOf(e.live), nil), 204, "")
	}
}

// An admin whom a test key had added could make live keys.
func TestEnvironment_TestKeyLeavesTheOrganizationAlone(t *testing.T) {
	t.Parallel()
	e := newTwoEnvironments(t, nil)
	test, org, bob, eve := secretOf(e.test), organizationsPath+e.ada.org, e.register(), e.register()
	e.join(bob, e.ada.org, "member")
	e.want(e.send("POST", org+"/members", test, object{"user_id": eve.id, "role": "admin"}), 403, "forbidden")
	e.want(e.send("PATCH", org+"/members/"+bob.id, test, object{"role": "admin"}), 403, "forbidden")
	e.want(e.send("DELETE", org+"/members/"+bob.id, test, nil), 403, "forbidden")
	e.want(e.send("PATCH", org, test, object{"name": "mine"}), 403, "forbidden")
	e.want(e.send("POST", "/api/v1/organizations", test, object{"name": "new", "owner_id": bob.id}), 403, "forbidden")
	e.want(e.send("POST", org+"/why", test, object{"subject": e.live["id"]}), 403, "forbidden")
	e.want(e.send("GET", org, test, nil), 200, "")
	e.want(e.send("GET", org+"/members", test, nil), 200, "")
}

func TestEnvironment_AuditLogOfATestKey(t *testing.T) {
	t.Parallel()
	e := newTwoEnvironments(t, nil)
	test := secretOf(e.test)
	want := []any{e.test["id"]}
	for range 2 {
		want = slices.Insert(want, 0, e.createKey(test, e.ada.org, "events:read")["id"])
		for range 110 { // together more than one read of the log
			e.createKey(e.ada.token, e.ada.org, "events:read")
		}
	}
	var got []any
	for cursor := any(""); cursor != nil && len(got) <= len(want); {
		page := e.send("GET", fmt.Sprint("/api/v1/audit-logs?limit=1&cursor=", cursor), test, nil).object(t)
		got, cursor = append(got, page["data"].([]any)[0].(object)["subject"].(object)["id"]), page["next_cursor"]
	}
	if !slices.Equal(got, want) {
		t.Errorf("the subjects are %v, want %v", got, want)
	}
	if export := e.send("GET", "/api/v1/audit-logs?format=ndjson", test, nil).body; strings.Count(export, "\n") != len(want) {
		t.Errorf("the export is %s", export)
	}
	if events := e.events(test, fmt.Sprint("?subject=", e.live["id"])); len(events) != 0 {
		t.Errorf("the events of a live key are %v", events)
	}
}

func TestEnvironment_InAnswersAndTokens(t *testing.T) {
	t.Parallel()
	e := newTwoEnvironments(t, nil)
	token := e.keyToken(e.test, "")
	for credential, want := range map[string]any{secretOf(e.live): "live", secretOf(e.test): "test", token: "test", e.ada.token: nil} {
		for call, got := range map[string]object{
			"me":         e.send("GET", "/api/v1/auth/me", credential, nil).object(t)["auth"].(object),
			"verify":     e.send("POST", "/api/v1/keys/verify", secretOf(e.live), object{"credential": credential}).object(t),
			"introspect": e.form("/oauth2/introspect", secretOf(e.live), "token="+credential).object(t),
		} {
			if got["environment"] != want {
				t.Errorf("%s: %v, want the environment %v", call, got, want)
			}
		}
	}
	if claims, _ := base64.RawURLEncoding.DecodeString(strings.Split(token, ".")[1]); !strings.Contains(string(claims), `"environment":"test"`) {
		t.Errorf("the claims are %s", claims)
	}
}

func TestEnvironment_TestKeyVerifiesNoLiveKey(t *testing.T) {
	t.Parallel()
	for _, introspectors := range [][]string{nil, {"org_1"}} {
		e := newAccounts(t, func(c *authapi.Config) { c.Auth.Introspectors = introspectors })
		p := e.register()
		e.organization("org_1", "")
		p.org = "org_1"
		e.join(p, p.org, "owner")
		caller, test := secretOf(e.keyIn(p, "test", nil, "tokens:introspect")), secretOf(e.keyIn(p, "test", nil, "events:read"))
		live, disabled := e.keyIn(p, "live", nil, "events:read"), e.keyIn(p, "live", object{"enabled": false}, "events:read")
		verify := func(credential string) answer {
			return e.send("POST", "/api/v1/keys/verify", caller, object{"credential": credential})
		}
		unknown, _ := newKey()
		for _, credential := range []string{secretOf(live), e.keyToken(live, ""), secretOf(disabled)} {
			if got, want := verify(credential).object(t), verify(unknown).object(t); got["valid"] != false || got["detail"] != want["detail"] {
				t.Errorf("introspectors %v: the verdict is %v, want %v", introspectors, got, want)
			}
			if a := e.form("/oauth2/introspect", caller, "token="+credential); a.body != `{"active":false}` {
				t.Errorf("introspectors %v: introspection says %s", introspectors, a.body)
			}
		}
		if verify(test).object(t)["valid"] != true || e.form("/oauth2/introspect", caller, "token="+test).object(t)["active"] != true {
			t.Errorf("introspectors %v: a test key is not valid for a test key", introspectors)
		}
	}
}

func TestEnvironment_Usage(t *testing.T) {
	t.Parallel()
	e := newTwoEnvironments(t, nil)
	liveID, testID := e.live["id"].(string), e.test["id"].(string)
	for _, subject := range []string{liveID, liveID, liveID, testID, testID} {
		e.used("cus_1", subject, "2026-03-02T10")
	}
	e.used("cus_2", liveID, "2026-03-02T10")
	e.used("", e.ada.id, "2026-03-02T10")
	const past = "?until=2026-03-03&"
	e.wantCSV(past+"by=environment", ",1,0,0", "live,4,0,0", "test,2,0,0")
	e.wantCSV(past+"by=owner,environment&owner=cus_1", "cus_1,live,3,0,0", "cus_1,test,2,0,0")
	e.wantCSV(past+"by=owner&environment=live", "cus_1,3,0,0", "cus_2,1,0,0")
	first := e.report(past + "by=key,environment&limit=2")
	if rest := e.report(past + "by=key,environment&limit=2&cursor=" + *first.NextCursor).Data; len(rest) != 1 || rest[0].Key != testID || rest[0].Environment != "test" {
		t.Errorf("the second page is %+v", rest)
	}
	for _, query := range []string{"?environment=moon", "?environment=", "/top?environment=moon"} {
		if !e.fields(e.get(query))["environment"] {
			t.Errorf("%s is not refused", query)
		}
	}

	e.want(e.send("GET", "/api/v1/auth/verify", secretOf(e.live), nil), 200, "")
	if top := e.get("/top?by=environment&environment=live").object(t)["busiest"]; encode(top) != `[{"admitted":1,"environment":"live","failed":0,"refused":0}]` {
		t.Errorf("the busiest live keys are %v", top)
	}
	e.ada.token = secretOf(e.test)
	e.wantCSV(past+"by=owner,key,user", "cus_1,"+testID+",,2,0,0")
	for _, query := range []string{"?key=" + liveID, "?environment=live", "/top?environment=live"} {
		e.want(e.get(query), 404, "not_found")
	}
	if top := e.get("/top").body; !strings.Contains(top, testID) || strings.Contains(top, liveID) || strings.Contains(top, e.ada.id) {
		t.Errorf("a test key sees the busiest: %s", top)
	}
	e.cluster.SetLevel(4)
	e.wantCSV(past+"by=key", testID+",2,0,0")
	e.want(e.get("/top"), 409, "conflict")
}

func TestEnvironment_Policies(t *testing.T) {
	t.Parallel()
	e := newUsageTest(t, func(c *authapi.Config) {
		byOwner := []authapi.Dimension{authapi.ByOwner}
		c.Limit.Policies = []authapi.Policy{
			{Name: "both", By: byOwner, Rule: rule(50)},
			{Name: "sold", By: byOwner, Rule: rule(3), Environments: []string{"live"}},
			{Name: "trial", By: byOwner, Rule: rule(2), Environments: []string{"test"}},
			{Name: "team", By: []authapi.Dimension{authapi.ByOrganization}, Rule: rule(900), Environments: []string{"live"}},
		}
	})
	owned := object{"owner": "cus_1"}
	live, test := e.keyIn(e.ada, "live", owned, "events:read"), e.keyIn(e.ada, "test", owned, "events:read")
	for _, key := range []struct {
		secret string
		passes int
	}{{secretOf(test), 2}, {secretOf(live), 3}} {
		for range key.passes {
			e.want(e.verifyBearer(key.secret), 200, "")
		}
		e.want(e.verifyBearer(key.secret), 429, "rate_limit_exceeded")
	}
	if got := e.verifyBearer(e.ada.token).header.Get("RateLimit-Policy"); !strings.Contains(got, "team") {
		t.Errorf("a user's request is not live: %s", got)
	}
	for query, want := range map[string]string{"": "both sold trial team", "&environment=live": "both sold team", "&environment=test": "both trial"} {
		quotas := e.report("?owner=cus_1" + query).Quotas
		var got []string
		for _, q := range quotas {
			got = append(got, q.Policy)
		}
		if strings.Join(got, " ") != want || quotas[0].Remaining != 45 {
			t.Errorf("%q: the quotas are %+v, want %s, and 45 left of the first", query, quotas, want)
		}
	}
}

func TestEnvironment_Rules(t *testing.T) {
	t.Parallel()
	e := newTwoEnvironments(t, func(c *authapi.Config) {
		for path, environments := range map[string][]string{"/": nil, "/pay": {"live"}, "/sandbox": {"test"}} {
			c.Routes = append(c.Routes, authapi.Route{PathPrefix: path, Rules: []authapi.RouteRule{{Methods: []string{"*"}, Environments: environments}}})
		}
	})
	callers := []string{secretOf(e.live), e.ada.token, secretOf(e.test), e.keyToken(e.test, "")}
	for path, want := range map[string][]int{
		"/other": {200, 200, 200, 200}, "/pay": {200, 200, 403, 403}, "/PAY": {200, 200, 403, 403}, "/sandbox": {403, 403, 200, 200},
	} {
		for i, caller := range callers {
			if a := e.send("GET", "/api/v1/auth/verify/envoy"+path, caller, nil); a.status != want[i] {
				t.Errorf("%s, caller %d: %d %s, want %d", path, i, a.status, a.body, want[i])
			}
		}
	}
}
