package organization_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
)

// keyIn creates a key of an environment. more holds further fields of the request.
func keyIn(e *apitest.API, p apitest.Person, environment string, more object, scopes ...string) object {
	e.T.Helper()
	body := object{"name": environment, "organization_id": p.Org, "scopes": scopes, "environment": environment}
	for name, value := range more {
		body[name] = value
	}
	a := e.Send("POST", "/api/v1/api-keys", p.Token, body)
	e.Want(a, 201, "")
	return a.Object(e.T)
}

func TestEnvironment_Header(t *testing.T) {
	t.Parallel()
	seen := make(chan http.Header, 1)
	e := apitest.StartGateway(t, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Clone() }, func(c *authapi.Config, _ *route.Route) {
		c.Auth.Argon2 = apitest.CheapArgon2
		apitest.TrustLoopback(c)
	})
	if err := e.Server.Operator.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	p := e.Register()
	live, test := keyIn(e, p, "live", nil, "events:read"), keyIn(e, p, "test", nil, "events:read")
	for credential, want := range map[string]string{apitest.SecretOf(live): "live", apitest.SecretOf(test): "test", e.KeyToken(test, ""): "test", p.Token: "", "": ""} {
		for _, path := range []string{"/api/v1/auth/verify", "/api/v1/auth/verify/nginx", "/api/v1/auth/verify/envoy/api/v1/events", "/api/v1/events"} {
			headers := []string{"X-Auth-Environment", "forged", "X_Auth_Environment", "forged", "Remote-Environment", "forged"}
			switch path {
			case "/api/v1/auth/verify":
				headers = append(headers, "X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/api/v1/events")
			case "/api/v1/auth/verify/nginx":
				headers = append(headers, "X-Original-Method", "GET", "X-Original-URL", "http://a/api/v1/events")
			}
			a := e.Send("GET", path, credential, nil, headers...)
			e.Want(a, 200, "")
			got := a.Header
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
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, i)
		c.Issuers[0].Headers = map[string]string{"X-Auth-Environment": "environment"}
	})
	for credential, want := range map[string]string{i.Token(issuertest.M{"environment": "staging"}): "staging", e.PutKey(nil, "events:read"): "live"} {
		if got := e.VerifyBearer(credential).Header.Values("X-Auth-Environment"); !slices.Equal(got, []string{want}) {
			t.Errorf("X-Auth-Environment is %q, want %q", got, want)
		}
	}
}

// twoEnvironments is an organization with a live key and a test key. Both have every scope.
type twoEnvironments struct {
	*apitest.Metered
	live, test object
}

func newTwoEnvironments(t *testing.T, change func(*authapi.Config)) *twoEnvironments {
	e := &twoEnvironments{Metered: apitest.StartMetered(t, change)}
	e.live, e.test = keyIn(e.API, e.Ada, "live", nil, "*"), keyIn(e.API, e.Ada, "test", nil, "*")
	return e
}

func TestEnvironment_TestKeyManagesOnlyTestKeys(t *testing.T) {
	t.Parallel()
	for _, level := range []uint64{3, 4, 5} {
		e := newTwoEnvironments(t, nil)
		e.Cluster.SetLevel(level)
		test, livePath := apitest.SecretOf(e.test), fmt.Sprint("/api/v1/api-keys/", e.live["id"])
		child := e.CreateKey(test, e.Ada.Org, "events:read")
		if child["environment"] != "test" || !strings.HasPrefix(apitest.SecretOf(child), "sk_test_") {
			t.Errorf("level %d: a test key made %v", level, child)
		}
		body := object{"name": "k", "organization_id": e.Ada.Org, "scopes": []string{"events:read"}, "environment": "live"}
		e.Want(e.Send("POST", "/api/v1/api-keys", test, body), 403, "forbidden")
		e.Want(e.Send("PATCH", livePath, test, object{"name": "mine"}), 404, "not_found")
		e.Want(e.Send("POST", livePath+"/rotate", test, nil), 404, "not_found")
		e.Want(e.Send("DELETE", livePath, test, nil), 404, "not_found")
		e.Want(e.Form("/oauth2/revoke", test, "token="+apitest.SecretOf(e.live)), 403, "")
		for _, caller := range []string{test, e.KeyToken(e.test, "")} {
			e.Want(e.Send("GET", livePath, caller, nil), 404, "not_found")
			e.Want(e.Send("GET", "/api/v1/api-keys?environment=live", caller, nil), 404, "not_found")
			if list := e.Send("GET", "/api/v1/api-keys", caller, nil); len(list.Object(t)["data"].([]any)) != 2 || strings.Contains(list.Body, "sk_live_") {
				t.Errorf("level %d: a test key lists %s", level, list.Body)
			}
			if stats := e.Send("GET", apitest.OrganizationsPath+e.Ada.Org+"/api-keys/stats", caller, nil).Object(t); stats["live"] != 0.0 || stats["keys"] != 2.0 {
				t.Errorf("level %d: a test key counts %v", level, stats)
			}
		}
		childPath := fmt.Sprint("/api/v1/api-keys/", child["id"])
		e.Want(e.Send("PATCH", childPath, test, object{"name": "mine"}), 200, "")
		e.Want(e.Send("POST", childPath+"/rotate", test, nil), 200, "")
		e.Want(e.Send("DELETE", childPath, test, nil), 204, "")

		body["environment"] = "test" // a live key manages both
		e.Want(e.Send("POST", "/api/v1/api-keys", apitest.SecretOf(e.live), body), 201, "")
		e.Want(e.Send("DELETE", fmt.Sprint("/api/v1/api-keys/", e.test["id"]), apitest.SecretOf(e.live), nil), 204, "")
	}
}

// An admin whom a test key had added could make live keys.
func TestEnvironment_TestKeyLeavesTheOrganizationAlone(t *testing.T) {
	t.Parallel()
	e := newTwoEnvironments(t, nil)
	test, org, bob, eve := apitest.SecretOf(e.test), apitest.OrganizationsPath+e.Ada.Org, e.Register(), e.Register()
	e.Join(bob, e.Ada.Org, "member")
	e.Want(e.Send("POST", org+"/members", test, object{"user_id": eve.ID, "role": "admin"}), 403, "forbidden")
	e.Want(e.Send("PATCH", org+"/members/"+bob.ID, test, object{"role": "admin"}), 403, "forbidden")
	e.Want(e.Send("DELETE", org+"/members/"+bob.ID, test, nil), 403, "forbidden")
	e.Want(e.Send("PATCH", org, test, object{"name": "mine"}), 403, "forbidden")
	e.Want(e.Send("POST", "/api/v1/organizations", test, object{"name": "new", "owner_id": bob.ID}), 403, "forbidden")
	e.Want(e.Send("POST", org+"/why", test, object{"subject": e.live["id"]}), 403, "forbidden")
	e.Want(e.Send("GET", org, test, nil), 200, "")
	e.Want(e.Send("GET", org+"/members", test, nil), 200, "")
}

func TestEnvironment_AuditLogOfATestKey(t *testing.T) {
	t.Parallel()
	e := newTwoEnvironments(t, nil)
	test := apitest.SecretOf(e.test)
	want := []any{e.test["id"]}
	for range 2 {
		want = slices.Insert(want, 0, e.CreateKey(test, e.Ada.Org, "events:read")["id"])
		for range 110 { // together more than one read of the log
			e.CreateKey(e.Ada.Token, e.Ada.Org, "events:read")
		}
	}
	var got []any
	for cursor := any(""); cursor != nil && len(got) <= len(want); {
		page := e.Send("GET", fmt.Sprint("/api/v1/audit-logs?limit=1&cursor=", cursor), test, nil).Object(t)
		got, cursor = append(got, page["data"].([]any)[0].(object)["subject"].(object)["id"]), page["next_cursor"]
	}
	if !slices.Equal(got, want) {
		t.Errorf("the subjects are %v, want %v", got, want)
	}
	if export := e.Send("GET", "/api/v1/audit-logs?format=ndjson", test, nil).Body; strings.Count(export, "\n") != len(want) {
		t.Errorf("the export is %s", export)
	}
	if events := e.Events(test, fmt.Sprint("?subject=", e.live["id"])); len(events) != 0 {
		t.Errorf("the events of a live key are %v", events)
	}
}

func TestEnvironment_InAnswersAndTokens(t *testing.T) {
	t.Parallel()
	e := newTwoEnvironments(t, nil)
	token := e.KeyToken(e.test, "")
	for credential, want := range map[string]any{apitest.SecretOf(e.live): "live", apitest.SecretOf(e.test): "test", token: "test", e.Ada.Token: nil} {
		for call, got := range map[string]object{
			"me":         e.Send("GET", "/api/v1/auth/me", credential, nil).Object(t)["auth"].(object),
			"verify":     e.Send("POST", "/api/v1/keys/verify", apitest.SecretOf(e.live), object{"credential": credential}).Object(t),
			"introspect": e.Form("/oauth2/introspect", apitest.SecretOf(e.live), "token="+credential).Object(t),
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
		e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Auth.Introspectors = introspectors })
		p := e.Register()
		e.PutOrganization("org_1", "")
		p.Org = "org_1"
		e.Join(p, p.Org, "owner")
		caller, test := apitest.SecretOf(keyIn(e, p, "test", nil, "tokens:introspect")), apitest.SecretOf(keyIn(e, p, "test", nil, "events:read"))
		live, disabled := keyIn(e, p, "live", nil, "events:read"), keyIn(e, p, "live", object{"enabled": false}, "events:read")
		verify := func(credential string) apitest.Answer {
			return e.Send("POST", "/api/v1/keys/verify", caller, object{"credential": credential})
		}
		unknown, _ := apitest.NewKey()
		for _, credential := range []string{apitest.SecretOf(live), e.KeyToken(live, ""), apitest.SecretOf(disabled)} {
			if got, want := verify(credential).Object(t), verify(unknown).Object(t); got["valid"] != false || got["detail"] != want["detail"] {
				t.Errorf("introspectors %v: the verdict is %v, want %v", introspectors, got, want)
			}
			if a := e.Form("/oauth2/introspect", caller, "token="+credential); a.Body != `{"active":false}` {
				t.Errorf("introspectors %v: introspection says %s", introspectors, a.Body)
			}
		}
		if verify(test).Object(t)["valid"] != true || e.Form("/oauth2/introspect", caller, "token="+test).Object(t)["active"] != true {
			t.Errorf("introspectors %v: a test key is not valid for a test key", introspectors)
		}
	}
}

func TestEnvironment_Usage(t *testing.T) {
	t.Parallel()
	e := newTwoEnvironments(t, nil)
	liveID, testID := e.live["id"].(string), e.test["id"].(string)
	for _, subject := range []string{liveID, liveID, liveID, testID, testID} {
		e.Used("cus_1", subject, "2026-03-02T10")
	}
	e.Used("cus_2", liveID, "2026-03-02T10")
	e.Used("", e.Ada.ID, "2026-03-02T10")
	const past = "?until=2026-03-03&"
	e.WantCSV(past+"by=environment", ",1,0,0,1,0,0", "live,4,0,0,4,0,0", "test,2,0,0,2,0,0")
	e.WantCSV(past+"by=owner,environment&owner=cus_1", "cus_1,live,3,0,0,3,0,0", "cus_1,test,2,0,0,2,0,0")
	e.WantCSV(past+"by=owner&environment=live", "cus_1,3,0,0,3,0,0", "cus_2,1,0,0,1,0,0")
	first := e.Report(past + "by=key,environment&limit=2")
	if rest := e.Report(past + "by=key,environment&limit=2&cursor=" + *first.NextCursor).Data; len(rest) != 1 || rest[0].Key != testID || rest[0].Environment != "test" {
		t.Errorf("the second page is %+v", rest)
	}
	for _, query := range []string{"?environment=moon", "?environment=", "/top?environment=moon"} {
		if !e.Fields(e.Get(query))["environment"] {
			t.Errorf("%s is not refused", query)
		}
	}

	e.Want(e.Send("GET", "/api/v1/auth/verify", apitest.SecretOf(e.live), nil), 200, "")
	if top := e.Get("/top?by=environment&environment=live").Object(t)["busiest"]; apitest.Encode(top) != `[{"admitted":1,"environment":"live","failed":0,"refused":0}]` {
		t.Errorf("the busiest live keys are %v", top)
	}
	e.Ada.Token = apitest.SecretOf(e.test)
	e.WantCSV(past+"by=owner,key,user", "cus_1,"+testID+",,2,0,0,2,0,0")
	for _, query := range []string{"?key=" + liveID, "?environment=live", "/top?environment=live"} {
		e.Want(e.Get(query), 404, "not_found")
	}
	if top := e.Get("/top").Body; !strings.Contains(top, testID) || strings.Contains(top, liveID) || strings.Contains(top, e.Ada.ID) {
		t.Errorf("a test key sees the busiest: %s", top)
	}
}

func TestEnvironment_Policies(t *testing.T) {
	t.Parallel()
	e := apitest.StartMetered(t, func(c *authapi.Config) {
		byOwner := []policy.Dimension{policy.ByOwner}
		c.Limit.Policies = []policy.Policy{
			{Name: "both", By: byOwner, Rule: apitest.Rule(50)},
			{Name: "sold", By: byOwner, Rule: apitest.Rule(3), Environments: []string{"live"}},
			{Name: "trial", By: byOwner, Rule: apitest.Rule(2), Environments: []string{"test"}},
			{Name: "team", By: []policy.Dimension{policy.ByOrganization}, Rule: apitest.Rule(900), Environments: []string{"live"}},
		}
	})
	owned := object{"owner": "cus_1"}
	live, test := keyIn(e.API, e.Ada, "live", owned, "events:read"), keyIn(e.API, e.Ada, "test", owned, "events:read")
	for _, key := range []struct {
		secret string
		passes int
	}{{apitest.SecretOf(test), 2}, {apitest.SecretOf(live), 3}} {
		for range key.passes {
			e.Want(e.VerifyBearer(key.secret), 200, "")
		}
		e.Want(e.VerifyBearer(key.secret), 429, "rate_limit_exceeded")
	}
	if got := e.VerifyBearer(e.Ada.Token).Header.Get("RateLimit-Policy"); !strings.Contains(got, "team") {
		t.Errorf("a user's request is not live: %s", got)
	}
	for query, want := range map[string]string{"": "both sold trial team", "&environment=live": "both sold team", "&environment=test": "both trial"} {
		quotas := e.Report("?owner=cus_1" + query).Quotas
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
			c.Routes = append(c.Routes, route.Route{PathPrefix: path, Rules: []route.RouteRule{{Methods: []string{"*"}, Environments: environments}}})
		}
	})
	callers := []string{apitest.SecretOf(e.live), e.Ada.Token, apitest.SecretOf(e.test), e.KeyToken(e.test, "")}
	for path, want := range map[string][]int{
		"/other": {200, 200, 200, 200}, "/pay": {200, 200, 403, 403}, "/PAY": {200, 200, 403, 403}, "/sandbox": {403, 403, 200, 200},
	} {
		for i, caller := range callers {
			if a := e.Send("GET", "/api/v1/auth/verify/envoy"+path, caller, nil); a.Status != want[i] {
				t.Errorf("%s, caller %d: %d %s, want %d", path, i, a.Status, a.Body, want[i])
			}
		}
	}
}
