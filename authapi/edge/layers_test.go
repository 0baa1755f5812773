package edge_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

var policyName = regexp.MustCompile(`"([^"]+)"`)

// spentFrom returns the names of the limits that counted a request.
func spentFrom(a apitest.Answer) string {
	return strings.ReplaceAll(strings.Join(policyName.FindAllString(a.Header.Get("RateLimit-Policy"), -1), " "), `"`, "")
}

// A new route fails here until it names a layer. If it is not about managing, it also needs a line in the table.
func TestRoutes_SpendWhatTheirLayerSays(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Limit.Policies = []policy.Policy{
			apitest.PolicyBy("shared", apitest.Rule(1e6), "organization"), apitest.PolicyBy("address", apitest.Rule(1e6), "address"), apitest.PolicyBy("address-day", apitest.Daily(1e6), "address"),
		}
	})
	const managing, service, all = "api_key address", "api_key", "api_key shared address address-day"
	const signIn = "sign_in address address-day"
	others := map[string]string{
		"/api/v1/auth/verify": all, "/api/v1/limits/": all, "/v1/GetRateLimits": all, "/api/v1/health": all,
		"/api/v1/keys/verify": service, "/oauth2/introspect": service, "/api/v1/holds/": service, "/api/v1/balances/{id}/holds": service,
		"/.well-known/": "documents", "/openapi.json": "documents", "/api/v1/keys/leaks": "documents", "/livez": "", "/readyz": "",
		"/api/v1/auth/register": "anonymous address address-day", "/api/v1/auth/login": signIn, "/api/v1/auth/exchange": signIn, "/api/v1/auth/{provider}": signIn,
		"/api/v1/auth/password/forgot": signIn,
	}
	key, parameter := e.PutKey(nil, "events:read"), regexp.MustCompile(`\{\w+\}|\*`)
	for _, r := range apitest.RouteRows(e.Server) {
		if r.Layer == 0 {
			t.Errorf("%s %s names no layer", r.Method, r.Pattern)
		}
		want := managing
		for prefix, spent := range others {
			if strings.HasPrefix(r.Pattern, prefix) {
				want = spent
			}
		}
		a := e.Send(strings.Replace(r.Method, "ANY", "GET", 1), parameter.ReplaceAllString(r.Pattern, "x"), key, nil)
		if got := spentFrom(a); got != want {
			t.Errorf("%s %s: %d, spends from %q, want %q", r.Method, r.Pattern, a.Status, got, want)
		}
	}
}

func TestManaging_WorksWhenTheQuotaIsUsedUp(t *testing.T) {
	t.Parallel()
	sold := func(r limiter.Rule, by ...policy.Dimension) func(*policy.LimitConfig) {
		return func(c *policy.LimitConfig) { c.Policies = []policy.Policy{apitest.PolicyBy("sold", r, by...)} }
	}
	plan := func(r limiter.Rule) func(*policy.LimitConfig) {
		return func(c *policy.LimitConfig) { c.Plans = map[string]limiter.Rule{"sold": r} }
	}
	for name, tc := range map[string]struct {
		limits      func(*policy.LimitConfig)
		own         object
		keys, users int // how many requests pass; -1 for all
	}{
		"by key":                 {sold(apitest.Daily(2), "key"), nil, 2, -1},
		"by user":                {sold(apitest.Daily(2), "user"), nil, -1, 2},
		"by owner":               {sold(apitest.Daily(2), "owner"), nil, 2, -1},
		"by organization":        {sold(apitest.Daily(2), "organization"), nil, 2, 0},
		"by organization, short": {sold(apitest.Rule(2), "organization"), nil, 2, 0},
		"by address":             {sold(apitest.Daily(3), "address"), nil, 2, 0}, // the registration takes one
		"policy of 0":            {sold(apitest.Rule(0), "organization", "address"), nil, 0, 0},
		"plan":                   {plan(apitest.Daily(2)), nil, 2, 2},
		"plan of 0":              {plan(apitest.Rule(0)), nil, 0, 0},
		"plan as a ceiling":      {plan(apitest.Daily(2)), object{"limit": 50, "window_seconds": 60}, 2, 2},
		"basic limits": {func(c *policy.LimitConfig) {
			c.APIKey, c.User, c.SignIn = apitest.Daily(2), apitest.Daily(2), apitest.Daily(0)
		}, nil, 2, 2},
		"own limit":          {func(*policy.LimitConfig) {}, object{"limit": 2, "window": "month"}, 2, -1},
		"own limit and plan": {plan(apitest.Daily(9)), object{"limit": 2, "window": "month"}, 2, 9},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := apitest.StartAccounts(t, func(c *authapi.Config) {
				apitest.UseLog(t, c)
				tc.limits(&c.Limit)
			})
			p := e.Register()
			org, _ := e.Cluster.Organization(p.Org)
			org.Plan = "sold"
			e.Cluster.PutOrganization(*org)
			key := e.KeyWith(p.Token, p.Org, object{"owner": "cus_1", "scopes": []string{"*"}, "rate_limit": tc.own})
			usage := "/api/v1/organizations/" + p.Org + "/usage?key=" + key["id"].(string)
			manage := func() {
				t.Helper()
				for _, by := range []string{apitest.SecretOf(key), e.KeyToken(key, ""), p.Token} {
					for _, path := range []string{"/api/v1/auth/me", apitest.KeyListPath, apitest.PathOf(key)} {
						e.Want(e.Send("GET", path, by, nil), 200, "")
					}
				}
				a := e.Send("GET", usage, p.Token, nil)
				if e.Want(a, 200, ""); strings.Contains(a.Body, "managing") {
					t.Errorf("a limit for managing is listed as a quota: %s", a.Body)
				}
				a = e.Send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": p.Refresh})
				e.Want(a, 200, "")
				p.Refresh, p.Token = a.Object(t)["refresh_token"].(string), a.Object(t)["token"].(string)
			}
			useUp := func(by string, left int) {
				t.Helper()
				for range left {
					e.Want(e.Send("GET", "/api/v1/auth/verify", by, nil), 200, "")
				}
				if left >= 0 {
					e.Want(e.Send("GET", "/api/v1/auth/verify", by, nil), 429, "rate_limit_exceeded")
				}
			}
			manage() // which spends nothing of the quota
			useUp(apitest.SecretOf(key), tc.keys)
			useUp(p.Token, tc.users)
			manage()
			e.Want(e.Send("POST", apitest.PathOf(key)+"/rotate", apitest.SecretOf(key), nil), 200, "")
			e.Want(e.Send("POST", apitest.PathOf(key)+"/rotate", p.Token, nil), 200, "")
			e.PatchKey(p.Token, key, object{"enabled": false})
			e.Want(e.Send("DELETE", apitest.PathOf(key), p.Token, nil), 204, "")
			e.Want(e.Send("POST", "/api/v1/auth/logout-all", p.Token, nil), 204, "")
		})
	}
}

func TestManaging_AnAddressWithoutQuotaCanRenewAndRevoke(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Limit.Policies = []policy.Policy{apitest.PolicyBy("sold", apitest.Daily(1), "address")}
	})
	p := e.Register()
	e.Want(e.Send("POST", "/api/v1/auth/register", "", object{}), 429, "rate_limit_exceeded")

	fresh, record := apitest.NewKey("*") // another node has just made it
	record.OrganizationID = p.Org
	e.Cluster.OnCatchUp = func() { e.Cluster.PutKey(record) }
	e.Want(e.Send("GET", "/api/v1/auth/me", fresh, nil), 200, "")

	e.Want(e.Form("/oauth2/revoke", "", "token="+fresh), 200, "")
	e.Clock.Advance(2 * time.Hour)
	if a := e.Send("GET", apitest.KeyListPath, p.Token, nil); a.Status != 401 {
		t.Errorf("an expired token gets %d, want the 401 that makes a client renew it", a.Status)
	}
}

func TestManaging_HasAShortLimit(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Limit.APIKey = apitest.Rule(500)
		c.Limit.Plans = map[string]limiter.Rule{"daily": apitest.Daily(300)}
	})
	e.PutOrganization("org_daily", "daily")
	for _, tc := range []struct {
		org           string
		limit, window int64
		want          string
	}{
		{"org_1", 0, 0, `"api_key";q=500;w=60`},
		{"org_1", 5, 3600, `"api_key";q=5;w=3600, "api_key.ceiling";q=500;w=60`},
		{"org_1", 5, 3601, `"api_key.ceiling";q=500;w=60, "api_key.managing";q=100;w=60`},
		{"org_1", 9000, apitest.DaySeconds, `"api_key.ceiling";q=500;w=60, "api_key.managing";q=9000;w=60`},
		{"org_daily", 0, 0, `"api_key.managing";q=300;w=60`},
		{"org_daily", 5, 60, `"api_key";q=5;w=60, "api_key.managing";q=300;w=60`},
		{"org_daily", 9000, 7200, `"api_key.managing";q=300;w=60`},
	} {
		key := e.PutKey(func(k *state.APIKey) {
			k.OrganizationID, k.RateLimit, k.RateWindow, k.RateCapped = tc.org, tc.limit, tc.window, true
		}, "*")
		if got := e.Send("GET", "/api/v1/auth/me", key, nil).Header.Get("RateLimit-Policy"); got != tc.want {
			t.Errorf("%+v: got %s", tc, got)
		}
	}

	var id string
	key := e.PutKey(func(k *state.APIKey) { id, k.RateLimit, k.RateWindow = k.ID, 3, apitest.DaySeconds }, "*")
	for range 100 {
		e.Want(e.Send("GET", "/api/v1/auth/me", key, nil), 200, "")
	}
	e.Want(e.Send("GET", "/api/v1/auth/me", key, nil), 429, "rate_limit_exceeded")
	subject, err := e.Server.Operator.Subject(id)
	i := slices.IndexFunc(subject.Buckets, func(b policy.SubjectBucket) bool { return b.Policy == "api_key.managing" })
	if err != nil || i < 0 {
		t.Fatalf("the key is explained as %+v, %v", subject, err)
	}
	if left, _ := subject.Buckets[i].Left(e.Limiter(), e.Clock.Now().Unix()); left != 0 {
		t.Errorf("the explained bucket has %d left, so it is not the one that refused", left)
	}
	e.Clock.Advance(time.Minute)
	e.Want(e.Send("GET", "/api/v1/auth/me", key, nil), 200, "")
}
