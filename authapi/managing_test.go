package authapi_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

const daySeconds = 24 * 3600

func daily(limit int64) limiter.Rule {
	return limiter.Rule{Limit: limit, Window: daySeconds, Algorithm: limiter.FixedWindow}
}

func policyBy(name string, r limiter.Rule, by ...authapi.Dimension) authapi.Policy {
	return authapi.Policy{Name: name, Rule: r, By: by}
}

var policyName = regexp.MustCompile(`"([^"]+)"`)

// spentFrom returns the names of the limits that counted a request.
func spentFrom(a answer) string {
	return strings.ReplaceAll(strings.Join(policyName.FindAllString(a.header.Get("RateLimit-Policy"), -1), " "), `"`, "")
}

// A new route fails here until it names a layer. If it is not about managing, it also needs a line in the table.
func TestRoutes_SpendWhatTheirLayerSays(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) {
		c.Limit.Policies = []authapi.Policy{
			policyBy("shared", rule(1e6), "organization"), policyBy("address", rule(1e6), "address"), policyBy("address-day", daily(1e6), "address"),
		}
	})
	const managing, service, all = "api_key address", "api_key", "api_key shared address address-day"
	others := map[string]string{
		"/api/v1/auth/verify": all, "/api/v1/limits/": all, "/v1/GetRateLimits": all, "/api/v1/health": all,
		"/api/v1/keys/verify": service, "/oauth2/introspect": service,
		"/.well-known/": "documents", "/openapi.json": "documents", "/api/v1/keys/leaks": "documents", "/livez": "", "/readyz": "",
	}
	key, parameter := e.key(nil, "events:read"), regexp.MustCompile(`\{\w+\}|\*`)
	for _, r := range e.srv.RouteRows() {
		if r.Layer == 0 {
			t.Errorf("%s %s names no layer", r.Method, r.Pattern)
		}
		want := managing
		for prefix, spent := range others {
			if strings.HasPrefix(r.Pattern, prefix) {
				want = spent
			}
		}
		a := e.send(strings.Replace(r.Method, "ANY", "GET", 1), parameter.ReplaceAllString(r.Pattern, "x"), key, nil)
		if got := spentFrom(a); got != want {
			t.Errorf("%s %s: %d, spends from %q, want %q", r.Method, r.Pattern, a.status, got, want)
		}
	}
}

func TestManaging_WorksWhenTheQuotaIsUsedUp(t *testing.T) {
	t.Parallel()
	sold := func(r limiter.Rule, by ...authapi.Dimension) func(*authapi.LimitConfig) {
		return func(c *authapi.LimitConfig) { c.Policies = []authapi.Policy{policyBy("sold", r, by...)} }
	}
	plan := func(r limiter.Rule) func(*authapi.LimitConfig) {
		return func(c *authapi.LimitConfig) { c.Plans = map[string]limiter.Rule{"sold": r} }
	}
	for name, tc := range map[string]struct {
		limits      func(*authapi.LimitConfig)
		own         object
		keys, users int // how many requests pass; -1 for all
	}{
		"by key":                 {sold(daily(2), "key"), nil, 2, -1},
		"by user":                {sold(daily(2), "user"), nil, -1, 2},
		"by owner":               {sold(daily(2), "owner"), nil, 2, -1},
		"by organization":        {sold(daily(2), "organization"), nil, 2, 0},
		"by organization, short": {sold(rule(2), "organization"), nil, 2, 0},
		"by address":             {sold(daily(3), "address"), nil, 2, 0}, // the registration takes one
		"policy of 0":            {sold(rule(0), "organization", "address"), nil, 0, 0},
		"plan":                   {plan(daily(2)), nil, 2, 2},
		"plan of 0":              {plan(rule(0)), nil, 0, 0},
		"plan as a ceiling":      {plan(daily(2)), object{"limit": 50, "window_seconds": 60}, 2, 2},
		"basic limits":           {func(c *authapi.LimitConfig) { c.APIKey, c.User, c.SignIn = daily(2), daily(2), daily(0) }, nil, 2, 2},
		"own limit":              {func(*authapi.LimitConfig) {}, object{"limit": 2, "window": "month"}, 2, -1},
		"own limit and plan":     {plan(daily(9)), object{"limit": 2, "window": "month"}, 2, 9},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newAccounts(t, func(c *authapi.Config) { tc.limits(&c.Limit) })
			p := e.register()
			org, _ := e.cluster.Organization(p.org)
			org.Plan = "sold"
			e.cluster.PutOrganization(*org)
			key := e.keyWith(p.token, p.org, object{"owner": "cus_1", "scopes": []string{"*"}, "rate_limit": tc.own})
			usage := "/api/v1/organizations/" + p.org + "/usage?key=" + key["id"].(string)
			manage := func() {
				t.Helper()
				for _, by := range []string{secretOf(key), e.keyToken(key, ""), p.token} {
					for _, path := range []string{"/api/v1/auth/me", keyListPath, pathOf(key)} {
						e.want(e.send("GET", path, by, nil), 200, "")
					}
				}
				a := e.send("GET", usage, p.token, nil)
				if e.want(a, 200, ""); strings.Contains(a.body, "managing") {
					t.Errorf("a limit for managing is listed as a quota: %s", a.body)
				}
				a = e.send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": p.refresh})
				e.want(a, 200, "")
				p.refresh, p.token = a.object(t)["refresh_token"].(string), a.object(t)["token"].(string)
			}
			useUp := func(by string, left int) {
				t.Helper()
				for range left {
					e.want(e.send("GET", "/api/v1/auth/verify", by, nil), 200, "")
				}
				if left >= 0 {
					e.want(e.send("GET", "/api/v1/auth/verify", by, nil), 429, "rate_limit_exceeded")
				}
			}
			manage() // which spends nothing of the quota
			useUp(secretOf(key), tc.keys)
			useUp(p.token, tc.users)
			manage()
			e.want(e.send("POST", pathOf(key)+"/rotate", secretOf(key), nil), 200, "")
			e.want(e.send("POST", pathOf(key)+"/rotate", p.token, nil), 200, "")
			e.patchKey(p.token, key, object{"enabled": false})
			e.want(e.send("DELETE", pathOf(key), p.token, nil), 204, "")
			e.want(e.send("POST", "/api/v1/auth/logout-all", p.token, nil), 204, "")
		})
	}
}

func TestManaging_AnAddressWithoutQuotaCanRenewAndRevoke(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) { c.Limit.Policies = []authapi.Policy{policyBy("sold", daily(1), "address")} })
	p := e.register()
	e.want(e.send("POST", "/api/v1/auth/register", "", object{}), 429, "rate_limit_exceeded")

	fresh, record := newKey("*") // another node has just made it
	record.OrganizationID = p.org
	e.cluster.OnCatchUp = func() { e.cluster.PutKey(record) }
	e.want(e.send("GET", "/api/v1/auth/me", fresh, nil), 200, "")

	e.want(e.form("/oauth2/revoke", "", "token="+fresh), 200, "")
	e.clock.Advance(2 * time.Hour)
	if a := e.send("GET", keyListPath, p.token, nil); a.status != 401 {
		t.Errorf("an expired token gets %d, want the 401 that makes a client renew it", a.status)
	}
}

func TestManaging_HasAShortLimit(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) {
		c.Limit.APIKey = rule(500)
		c.Limit.Plans = map[string]limiter.Rule{"daily": daily(300)}
	})
	e.organization("org_daily", "daily")
	for _, tc := range []struct {
		org           string
		limit, window int64
		want          string
	}{
		{"org_1", 0, 0, `"api_key";q=500;w=60`},
		{"org_1", 5, 3600, `"api_key";q=5;w=3600, "api_key.ceiling";q=500;w=60`},
		{"org_1", 5, 3601, `"api_key.ceiling";q=500;w=60, "api_key.managing";q=100;w=60`},
		{"org_1", 9000, daySeconds, `"api_key.ceiling";q=500;w=60, "api_key.managing";q=9000;w=60`},
		{"org_daily", 0, 0, `"api_key.managing";q=300;w=60`},
		{"org_daily", 5, 60, `"api_key";q=5;w=60, "api_key.managing";q=300;w=60`},
		{"org_daily", 9000, 7200, `"api_key.managing";q=300;w=60`},
	} {
		key := e.key(func(k *state.APIKey) {
			k.OrganizationID, k.RateLimit, k.RateWindow, k.RateCapped = tc.org, tc.limit, tc.window, true
		}, "*")
		if got := e.send("GET", "/api/v1/auth/me", key, nil).header.Get("RateLimit-Policy"); got != tc.want {
			t.Errorf("%+v: got %s", tc, got)
		}
	}

	var id string
	key := e.key(func(k *state.APIKey) { id, k.RateLimit, k.RateWindow = k.ID, 3, daySeconds }, "*")
	for range 100 {
		e.want(e.send("GET", "/api/v1/auth/me", key, nil), 200, "")
	}
	e.want(e.send("GET", "/api/v1/auth/me", key, nil), 429, "rate_limit_exceeded")
	subject, err := e.srv.Subject(id)
	i := slices.IndexFunc(subject.Buckets, func(b authapi.SubjectBucket) bool { return b.Policy == "api_key.managing" })
	if err != nil || i < 0 {
		t.Fatalf("the key is explained as %+v, %v", subject, err)
	}
	if left, _ := subject.Buckets[i].Left(e.limits, e.clock.Now().Unix()); left != 0 {
		t.Errorf("the explained bucket has %d left, so it is not the one that refused", left)
	}
	e.clock.Advance(time.Minute)
	e.want(e.send("GET", "/api/v1/auth/me", key, nil), 200, "")
}

func TestKeyVerify_SpendsAQuotaOnce(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) {
		c.Limit.Policies = []authapi.Policy{policyBy("sold", daily(6), "organization")}
	})
	service, check := e.key(nil, "tokens:introspect"), object{"credential": e.key(nil, "events:read")}
	for range 2 {
		e.introspect(service, check["credential"].(string))
		wantFields(t, e.verifyKey(service, check), object{"valid": true})
		for _, v := range e.verifyKeys(service, check, check) {
			wantFields(t, v, object{"valid": true})
		}
	}
	wantFields(t, e.verifyKey(service, check), object{"code": "rate_limit_exceeded"})
	check["dry_run"] = true
	wantFields(t, e.verifyKey(service, check), object{"code": "rate_limit_exceeded"})
}

func (e *edge) verifyKeys(by string, checks ...object) []any {
	e.t.Helper()
	a := e.send("POST", keyVerifyPath+"-many", by, object{"checks": checks})
	e.want(a, 200, "")
	return a.object(e.t)["checks"].([]any)
}

func TestKeyVerify_RefusalsCostTheServiceNothing(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	perMinute := func(n int64) func(*state.APIKey) {
		return func(k *state.APIKey) { k.RateLimit, k.RateWindow = n, 60 }
	}
	service, good, small := e.key(perMinute(3), "tokens:introspect"), e.key(nil, "events:read"), e.key(perMinute(1), "events:read")
	wantFields(t, e.verifyKey(service, object{"credential": small}), object{"valid": true})
	for _, refused := range []object{
		{"credential": "junk", "ip": "192.0.2.1"}, {"credential": "junk"}, {"credential": ""}, {"credential": "junk", "dry_run": true},
		{"credential": small}, {"credential": good, "scope": "events:write"},
	} {
		for range 3 {
			wantFields(t, e.verifyKey(service, refused), object{"valid": false})
			wantFields(t, e.verifyKeys(service, refused, refused)[1], object{"valid": false})
		}
	}
	wantFields(t, e.verifyKey(service, object{"credential": good}), object{"valid": true})
	wantFields(t, e.verifyKeys(service, object{"credential": good}, object{"credential": "junk"})[0], object{"valid": true})
	e.want(e.send("POST", keyVerifyPath, service, object{"credential": good}), 429, "rate_limit_exceeded")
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
			e := newAccounts(t, func(c *authapi.Config) {
				c.Limit.Anonymous, c.Auth.Introspectors = rule(tc.anonymous), tc.introspectors
			})
			service, good := e.key(nil, "tokens:introspect"), e.key(nil, "events:read")
			madeUp, _ := newKey()
			const ip = "192.0.2.1"
			for range tc.failures {
				wantFields(t, e.verifyKey(service, object{"credential": madeUp, "ip": ip}), object{"code": "invalid_credential", "rate_limit": nil})
			}
			before := e.cluster.CatchUps()
			got := e.verifyKey(service, object{"credential": madeUp, "ip": ip})
			if got["code"] != "rate_limit_exceeded" || got["rate_limit"].(object)["retry_after"] == 0.0 || e.cluster.CatchUps() != before {
				t.Errorf("got %v after %d catch-ups, want a refusal with a wait and no catch-up", got, e.cluster.CatchUps()-before)
			}
			answers := e.verifyKeys(service, object{"credential": "junk", "ip": ip}, object{"credential": good, "ip": ip}, object{"credential": "junk", "ip": "192.0.2.2"})
			for i, code := range []string{"rate_limit_exceeded", "valid", "invalid_credential"} {
				wantFields(t, answers[i], object{"code": code})
			}
			if a := e.send("GET", "/api/v1/auth/verify", "", nil, "X-Forwarded-For", ip); a.status != tc.atGateway {
				t.Errorf("the address itself gets %d, want %d", a.status, tc.atGateway)
			}
		})
	}
}

// A caller who names a new address each time, or none, must not get unlimited work for free.
func TestKeyVerify_FailuresOfAServiceAreBounded(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) { c.Limit.APIKey = rule(100) })
	service, good := e.key(nil, "tokens:introspect"), e.key(nil, "events:read")
	batch := slices.Repeat([]object{{"credential": "junk"}}, 100)
	for range 100 {
		wantFields(t, e.verifyKeys(service, batch...)[99], object{"code": "invalid_credential"})
	}
	madeUp, _ := newKey()
	before := e.cluster.CatchUps()
	wantFields(t, e.verifyKey(service, object{"credential": madeUp, "ip": "192.0.2.1"}), object{"code": "rate_limit_exceeded"})
	if got := e.cluster.CatchUps() - before; got != 0 {
		t.Errorf("%d catch-ups, want none", got)
	}
	wantFields(t, e.verifyKey(service, object{"credential": good}), object{"valid": true})
}
