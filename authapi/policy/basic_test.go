package policy_test

import (
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// startTiles starts a gateway whose route /tiles is free of the basic limit of 100, and has this policy.
func startTiles(t *testing.T, p policy.Policy) *apitest.API {
	up := apitest.CookieEcho(t)
	return apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		c.Limit.Plans = map[string]limiter.Rule{"pro": apitest.Rule(200)}
		c.Routes = []route.Route{
			{Name: "app", PathPrefix: "/", Upstream: up},
			{Name: "tiles", PathPrefix: "/tiles", Upstream: up, NoBasicLimit: true, Rules: []route.RouteRule{
				{Methods: []string{"GET"}, Anonymous: true}, {Methods: []string{"PUT"}, Scopes: []string{"events:write"}},
				{Methods: []string{"DELETE"}, Free: true},
			}},
		}
		p.Routes = []string{"tiles"}
		c.Limit.Policies = []policy.Policy{p}
	})
}

func tilesBy(by ...policy.Dimension) policy.Policy {
	return apitest.PolicyBy("tiles", apitest.Rule(1000), by...)
}

func TestNoBasicLimit_EveryWay(t *testing.T) {
	t.Parallel()
	e := startTiles(t, tilesBy(policy.ByKey))
	key := e.PutKey(nil)
	e.WantLeft(e.Do("GET", "/api/v1/auth/verify?anonymous=deny&cost=100", "", "X-API-Key", key), 200, "api_key=0")
	e.WantEveryWay("with the basic limit used up", e.EveryWay("GET", "/tiles/1", "X-API-Key", key), 200, "")
	e.WantEveryWay("at another route", e.EveryWay("GET", "/other", "X-API-Key", key), 429, "rate_limit_exceeded")
	a := e.Do("GET", "/tiles/1", "", "X-API-Key", key)
	e.WantLeft(a, 200, "tiles=994")
	if got := a.Header.Get("X-RateLimit-Limit"); got != "1000" {
		t.Errorf("X-RateLimit-Limit is %s, want the policy's 1000", got)
	}
	// The application may serve this spelling from the route that has the basic limit.
	e.WantLeft(e.Do("GET", "/Tiles/1", "", "X-API-Key", key), 429, "api_key=0 tiles=994")
	e.WantLeft(e.Do("GET", "/tiles/1", ""), 200, "anonymous=9")

	service := e.PutKey(nil, "tokens:introspect")
	for route, want := range map[string]string{"tiles": "valid", "app": "rate_limit_exceeded"} {
		a := e.Send("POST", "/api/v1/keys/verify", service, object{"credential": key, "route": route, "method": "GET"})
		if got := a.Object(t)["code"]; got != want {
			t.Errorf("keys/verify at %s has the code %v, want %s", route, got, want)
		}
	}
}

func TestNoBasicLimit_LeavesNobodyWithoutALimit(t *testing.T) {
	t.Parallel()
	with := func(change func(*policy.Policy)) policy.Policy {
		p := tilesBy(policy.ByKey)
		change(&p)
		return p
	}
	for name, test := range map[string]struct {
		policy policy.Policy
		method string
		status int
		want   string
	}{
		"by organization":      {tilesBy(policy.ByOrganization, policy.ByRoute), "GET", 200, "tiles=999"},
		"a free request":       {tilesBy(policy.ByKey), "DELETE", 200, "tiles=999"},
		"a denied request":     {tilesBy(policy.ByKey), "PUT", 403, "tiles=999"},
		"a key without owner":  {tilesBy(policy.ByOwner), "GET", 200, "api_key=99"},
		"by user":              {tilesBy(policy.ByUser), "GET", 200, "api_key=99"},
		"by route":             {tilesBy(policy.ByRoute), "GET", 200, "api_key=99 tiles=999"},
		"by key and address":   {tilesBy(policy.ByKey, policy.ByAddress), "GET", 200, "api_key=99 tiles=999"},
		"by key and a header":  {tilesBy(policy.ByKey, "header:X-Tenant"), "GET", 200, "api_key=99 tiles=999"},
		"a shadow policy":      {with(func(p *policy.Policy) { p.Shadow = true }), "GET", 200, "api_key=99"},
		"another method":       {with(func(p *policy.Policy) { p.Methods = []string{"PUT"} }), "GET", 200, "api_key=99"},
		"another plan":         {with(func(p *policy.Policy) { p.Plans = []string{"pro"} }), "GET", 200, "api_key=99"},
		"a quota":              {with(func(p *policy.Policy) { p.Rule = apitest.Daily(1000) }), "GET", 200, "api_key=99 tiles=999"},
		"a refund":             {with(func(p *policy.Policy) { p.Refund = []string{"4xx"} }), "GET", 200, "api_key=99 tiles=999"},
		"a price of 0":         {with(func(p *policy.Policy) { p.Prices = []price.Row{{Cost: new(int64(0))}} }), "GET", 200, "api_key=99"},
		"a cost in the answer": {with(func(p *policy.Policy) { p.Cost.Header = "X-Cost" }), "GET", 200, "api_key=99 tiles=999"},
	} {
		t.Run(name, func(t *testing.T) {
			e := startTiles(t, test.policy)
			e.WantLeft(e.Do(test.method, "/tiles", "", "X-API-Key", e.PutKey(nil)), test.status, test.want)
		})
	}
}

// A denied request of a seller's customer does not spend the limit that all customers share.
func TestNoBasicLimit_SparedPolicyFreesNobody(t *testing.T) {
	t.Parallel()
	e := startTiles(t, tilesBy(policy.ByOrganization))
	e.Cluster.PutOrganization(state.Organization{ID: "org_seller", Seller: true, CreatedAt: 1})
	key := e.PutKey(func(k *state.APIKey) { k.OrganizationID, k.Owner = "org_seller", "cus_1" })
	e.WantLeft(e.Do("GET", "/tiles", "", "X-API-Key", key), 200, "tiles=999")
	e.WantLeft(e.Do("PUT", "/tiles", "", "X-API-Key", key), 403, "api_key=99 tiles=999")
}

func TestNoBasicLimit_KeepsOwnLimits(t *testing.T) {
	t.Parallel()
	e := startTiles(t, tilesBy(policy.ByOrganization))
	for i, test := range []struct {
		plan             string
		limit, window    int64
		capped           bool
		tiles, elsewhere string
	}{
		{"pro", 0, 0, false, "tiles=999", "api_key=199"},
		{"", 500, 60, false, "api_key=499 tiles=999", "api_key=498"},
		{"", 5, 60, true, "api_key=4 tiles=999", "api_key=3"},
		{"", 500, 600, true, "api_key=499 tiles=999", "api_key=498 api_key.ceiling=99"},
		{"", 500, 60, true, "api_key.own=499 tiles=999", "api_key=99 api_key.own=498"},
	} {
		org := "org_" + string(rune('a'+i))
		e.PutOrganization(org, test.plan)
		var id string
		key := e.PutKey(func(k *state.APIKey) {
			k.OrganizationID, k.RateLimit, k.RateWindow, k.RateCapped = org, test.limit, test.window, test.capped
			id = k.ID
		})
		s, err := e.Server.Operator.Subject(id)
		listed := slices.ContainsFunc(s.Buckets, func(b policy.SubjectBucket) bool { return b.Policy == "api_key.own" })
		if want := strings.Contains(test.tiles, "api_key.own"); err != nil || listed != want {
			t.Errorf("%s: the key's buckets are %+v, %v, want api_key.own among them: %v", test.tiles, s.Buckets, err, want)
		}
		e.WantLeft(e.Do("GET", "/tiles", "", "X-API-Key", key), 200, test.tiles)
		e.WantLeft(e.Do("GET", "/other", "", "X-API-Key", key), 200, test.elsewhere)
	}
	token := apitest.SignedIn(t, e.Server, e.Cluster)
	e.WantLeft(e.Do("GET", "/tiles", "", "Authorization", "Bearer "+token), 200, "tiles=999")
}
