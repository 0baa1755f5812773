package keycheck_test

import (
	"slices"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

func TestKeyVerify_SpendsAQuotaOnce(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Limit.Policies = []policy.Policy{apitest.PolicyBy("sold", apitest.Daily(6), "organization")}
	})
	service, check := e.PutKey(nil, "tokens:introspect"), object{"credential": e.PutKey(nil, "events:read")}
	for range 2 {
		e.Introspect(service, check["credential"].(string))
		apitest.WantFields(t, e.VerifyKey(service, check), object{"valid": true})
		for _, v := range verifyKeys(e, service, check, check) {
			apitest.WantFields(t, v, object{"valid": true})
		}
	}
	apitest.WantFields(t, e.VerifyKey(service, check), object{"code": "rate_limit_exceeded"})
	check["dry_run"] = true
	apitest.WantFields(t, e.VerifyKey(service, check), object{"code": "rate_limit_exceeded"})
}

func verifyKeys(e *apitest.API, by string, checks ...object) []any {
	e.T.Helper()
	a := e.Send("POST", apitest.KeyVerifyPath+"-many", by, object{"checks": checks})
	e.Want(a, 200, "")
	return a.Object(e.T)["checks"].([]any)
}

func TestKeyVerify_RefusalsCostTheServiceNothing(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	perMinute := func(n int64) func(*state.APIKey) {
		return func(k *state.APIKey) { k.RateLimit, k.RateWindow = n, 60 }
	}
	service, good, small := e.PutKey(perMinute(3), "tokens:introspect"), e.PutKey(nil, "events:read"), e.PutKey(perMinute(1), "events:read")
	apitest.WantFields(t, e.VerifyKey(service, object{"credential": small}), object{"valid": true})
	for _, refused := range []object{
		{"credential": "junk", "ip": "192.0.2.1"}, {"credential": "junk"}, {"credential": ""}, {"credential": "junk", "dry_run": true},
		{"credential": small}, {"credential": good, "scope": "events:write"},
	} {
		for range 3 {
			apitest.WantFields(t, e.VerifyKey(service, refused), object{"valid": false})
			apitest.WantFields(t, verifyKeys(e, service, refused, refused)[1], object{"valid": false})
		}
	}
	apitest.WantFields(t, e.VerifyKey(service, object{"credential": good}), object{"valid": true})
	apitest.WantFields(t, verifyKeys(e, service, object{"credential": good}, object{"credential": "junk"})[0], object{"valid": true})
	e.Want(e.Send("POST", apitest.KeyVerifyPath, service, object{"credential": good}), 429, "rate_limit_exceeded")
}

func TestKeyVerify_FailuresCountForTheAddress(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		anonymous     int64
		introspectors []string
		failures      int
		atGateway     int // what the address itself gets afterwards
	}{
		"claimed address":       {3, nil, 3, 200},
		"believed address":      {3, []string{"org_1"}, 3, 429},
		"no anonymous requests": {0, nil, 10, 429},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			arriving := make(chan state.APIKey, 1)
			e := apitest.StartAccounts(t, func(c *authapi.Config) {
				c.Limit.Anonymous, c.Auth.Introspectors = apitest.Rule(tc.anonymous), tc.introspectors
				c.Cluster.(*authtest.Cluster).PutAtCatchUp(arriving)
			})
			service, good := e.PutKey(nil, "tokens:introspect"), e.PutKey(nil, "events:read")
			madeUp, _ := apitest.NewKey()
			const ip = "192.0.2.1"
			for range tc.failures {
				apitest.WantFields(t, e.VerifyKey(service, object{"credential": madeUp, "ip": ip}), object{"code": "invalid_credential", "rate_limit": nil})
			}
			// A key that another node has just made is still found.
			fresh, record := apitest.NewKey("events:read")
			arriving <- record
			apitest.WantFields(t, e.VerifyKey(service, object{"credential": fresh, "ip": ip}), object{"valid": true})
			for range 10 {
				apitest.WantFields(t, e.VerifyKey(service, object{"credential": madeUp, "ip": ip}), object{"code": "rate_limit_exceeded"})
			}
			before := e.Cluster.CatchUps()
			got := e.VerifyKey(service, object{"credential": madeUp, "ip": ip})
			if got["code"] != "rate_limit_exceeded" || got["rate_limit"].(object)["retry_after"] != 1.0 || e.Cluster.CatchUps() != before {
				t.Errorf("got %v after %d catch-ups, want a refusal with a wait of one second and no catch-up", got, e.Cluster.CatchUps()-before)
			}
			answers := verifyKeys(e, service, object{"credential": "junk", "ip": ip}, object{"credential": good, "ip": ip}, object{"credential": "junk", "ip": "192.0.2.2"})
			for i, code := range []string{"rate_limit_exceeded", "valid", "invalid_credential"} {
				apitest.WantFields(t, answers[i], object{"code": code})
			}
			if a := e.Send("GET", "/api/v1/health", "", nil, "X-Forwarded-For", ip); a.Status != tc.atGateway {
				t.Errorf("the address itself gets %d, want %d", a.Status, tc.atGateway)
			}
		})
	}
}

// A caller who names a new address each time, or none, must not get unlimited work for free.
func TestKeyVerify_FailuresOfAServiceAreBounded(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Limit.APIKey = apitest.Rule(100) })
	service, good := e.PutKey(nil, "tokens:introspect"), e.PutKey(nil, "events:read")
	batch := slices.Repeat([]object{{"credential": "junk"}}, 100)
	for range 100 {
		apitest.WantFields(t, verifyKeys(e, service, batch...)[99], object{"code": "invalid_credential"})
	}
	madeUp, _ := apitest.NewKey()
	before := e.Cluster.CatchUps()
	apitest.WantFields(t, e.VerifyKey(service, object{"credential": madeUp, "ip": "192.0.2.1"}), object{"code": "rate_limit_exceeded"})
	if got := e.Cluster.CatchUps() - before; got != 0 {
		t.Errorf("%d catch-ups, want none", got)
	}
	apitest.WantFields(t, e.VerifyKey(service, object{"credential": good}), object{"valid": true})
}

func TestKeyVerify_SellersAndIntrospectorsSpendNoBasicLimit(t *testing.T) {
	t.Parallel()
	const basic, tries = 3, 8
	own := func(limit, window int64, capped bool) func(*state.APIKey) {
		return func(k *state.APIKey) { k.RateLimit, k.RateWindow, k.RateCapped = limit, window, capped }
	}
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Limit.APIKey = limiter.Rule{Limit: basic, Window: 60, Algorithm: limiter.SlidingWindow}
		c.Auth.Introspectors = []string{"org_introspector"}
	})
	e.PutOrganization("org_introspector", "")
	e.PutOrganization("org_other", "")
	e.Cluster.PutOrganization(state.Organization{ID: "org_seller", Seller: true})
	keyOf := func(org, owner string, limit func(*state.APIKey), scopes ...string) string {
		return e.PutKey(func(k *state.APIKey) {
			k.OrganizationID, k.Owner = org, owner
			limit(k)
		}, scopes...)
	}
	none := own(0, 0, true)
	for name, test := range map[string]struct {
		org, owner string
		limit      func(*state.APIKey)
		want       int
	}{
		"seller":                  {"org_seller", "", none, tries},
		"introspector":            {"org_introspector", "", none, tries},
		"anybody":                 {"org_other", "", none, basic},
		"seller's customer":       {"org_seller", "acme", none, basic},
		"lower own limit":         {"org_seller", "", own(2, 60, true), 2},
		"higher own limit":        {"org_seller", "", own(5, 60, true), 5},
		"own limit, other window": {"org_seller", "", own(6, 120, true), 6},
	} {
		customer := keyOf(test.org, "acme", own(1000, 60, false))
		check := object{"credential": customer}
		for call, send := range map[string]func(by string) apitest.Answer{
			"verify": func(by string) apitest.Answer { return e.Send("POST", apitest.KeyVerifyPath, by, check) },
			"verify-many": func(by string) apitest.Answer {
				return e.Send("POST", apitest.KeyVerifyPath+"-many", by, object{"checks": []object{check}})
			},
			"introspect": func(by string) apitest.Answer { return e.Form("/oauth2/introspect", by, "token="+customer) },
		} {
			service, passed := keyOf(test.org, test.owner, test.limit, "tokens:introspect"), 0
			for range tries {
				if send(service).Status == 200 {
					passed++
				}
			}
			if passed != test.want {
				t.Errorf("%s, %s: %d calls passed, want %d", name, call, passed, test.want)
			}
		}
	}

	// Made-up tokens and denied calls still pay. Customers pass while the basic limit is used up.
	service, customer := keyOf("org_seller", "", none, "tokens:introspect"), keyOf("org_seller", "acme", none)
	unscoped, check := keyOf("org_seller", "", none), object{"credential": customer}
	for range basic {
		e.Want(e.Introspect(service, "junk"), 200, "")
		e.Want(e.Send("POST", apitest.KeyVerifyPath, unscoped, check), 403, "insufficient_scope")
	}
	e.Want(e.Form("/oauth2/introspect", service, "token=junk"), 429, "")
	e.Want(e.Send("POST", apitest.KeyVerifyPath, unscoped, check), 429, "")
	for i := range basic + 1 {
		apitest.WantFields(t, e.VerifyKey(service, check), object{"valid": i < basic})
	}
}
