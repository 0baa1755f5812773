package edge_test

import (
	"fmt"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

func TestNewKey_DoesNotWaitForTheAnonymousLimit(t *testing.T) {
	t.Parallel()
	for _, anonymous := range []int64{0, 3} {
		e := apitest.Start(t, func(c *authapi.Config) {
			apitest.TrustLoopback(c)
			c.Limit.Anonymous = apitest.Rule(anonymous)
		})
		e.PutOrganization("org_1", "")
		const office, other = "192.0.2.1", "192.0.2.2"
		arriving := make(chan state.APIKey, 1)
		e.Cluster.PutAtCatchUp(arriving)
		useNewKey := func(from string) apitest.Answer {
			secret, record := apitest.NewKey("events:read")
			arriving <- record
			return e.Verify("X-API-Key", secret, "X-Forwarded-For", from)
		}
		for range anonymous {
			e.Visit("X-Forwarded-For", office)
			e.Visit("X-Forwarded-For", other)
		}
		for range 15 { // more than the bound on forged keys
			e.Want(useNewKey(office), 200, "")
		}

		forged, _ := apitest.NewKey()
		before := e.Cluster.CatchUps()
		var last apitest.Answer
		for range 30 {
			last = e.Verify("X-API-Key", forged, "X-Forwarded-For", office)
			e.Want(last, 429, "rate_limit_exceeded")
		}
		if got := e.Cluster.CatchUps() - before; got != 10 {
			t.Errorf("30 forged keys caused %d catch-ups, want 10", got)
		}
		if got := last.Header.Get("Retry-After"); got != "1" {
			t.Errorf("a key that was not looked for has Retry-After %q, want 1", got)
		}
		e.Want(useNewKey(other), 200, "")
		e.Clock.Advance(time.Second)
		e.Want(useNewKey(office), 200, "")
	}
}

func TestPreflights_FollowTheHighestRateOfTheirRoute(t *testing.T) {
	t.Parallel()
	at := func(route string, p policy.Policy) policy.Policy {
		p.Routes = []string{route}
		return p
	}
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		c.Limit.Documents, c.Limit.Anonymous, c.Limit.APIKey, c.Limit.User = apitest.Rule(2), apitest.Rule(1), apitest.Rule(1), apitest.Rule(1)
		for _, name := range []string{"plain", "tiles", "spiky", "shadow"} {
			c.Routes = append(c.Routes, route.Route{Name: name, PathPrefix: "/" + name, Rules: []route.RouteRule{{Methods: []string{"GET"}}}})
		}
		shadow := apitest.PolicyBy("shadow", apitest.Rule(50), "key")
		shadow.Shadow = true
		c.Limit.Policies = []policy.Policy{
			at("tiles", apitest.PolicyBy("tiles", apitest.Rule(5), "key")),
			at("spiky", apitest.PolicyBy("spiky", limiter.Rule{Limit: 1, Window: 10, Algorithm: limiter.TokenBucket, Burst: 1}, "key")),
			at("shadow", shadow),
		}
	})
	passing := func(from, path string) (n int) {
		for range 10 {
			a := e.Verify("X-Forwarded-For", from, "X-Forwarded-Method", "OPTIONS", "X-Forwarded-Uri", path,
				"Origin", "https://app.example", "Access-Control-Request-Method", "GET")
			if a.Status == 200 {
				n++
			}
		}
		return n
	}
	for i, c := range []struct {
		path string
		want int
	}{{"/plain", 2}, {"/tiles", 5}, {"/spiky", 7}, {"/shadow", 2}} {
		from := fmt.Sprint("192.0.2.", i+1)
		if got := passing(from, c.path); got != c.want {
			t.Errorf("%d preflights passed at %s, want %d", got, c.path, c.want)
		}
		e.Want(e.Do("GET", "/openapi.json", "", "X-Forwarded-For", from), 200, "")
	}
}

func TestRegistration_HasItsOwnLimit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		own                   limiter.Rule
		registered, afterward int
	}{{limiter.Rule{}, 2, 429}, {apitest.Rule(4), 4, 200}} {
		e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Limit.Anonymous, cfg.Limit.Registration = apitest.Rule(2), c.own })
		registered := 0
		for i := range 6 {
			name := fmt.Sprint("pupil-", i)
			account := map[string]any{"username": name, "email": name + "@example.com", "password": apitest.GoodPassword}
			if e.Send("POST", "/api/v1/auth/register", "", account).Status == 201 {
				registered++
			}
		}
		if registered != c.registered {
			t.Errorf("with the limit %+v, %d people registered, want %d", c.own, registered, c.registered)
		}
		if got := e.Visit().Status; got != c.afterward {
			t.Errorf("with the limit %+v, an anonymous request then gets %d, want %d", c.own, got, c.afterward)
		}
	}
}

func TestIPv6Prefix_SaysWhoIsOneClient(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		prefix                      int
		first, same, other, network string
	}{
		{0, "2001:db8:1:2::1", "2001:db8:1:2:ffff::1", "2001:db8:1:3::1", "2001:db8:1:2::/64"},
		{32, "2001:db8:1::1", "2001:db8:ffff::1", "32.1.13.184", "2001:db8::/32"}, // the IPv4 address has the same four bytes
		{57, "2001:db8:1:201::1", "2001:db8:1:27f::1", "2001:db8:1:280::1", "2001:db8:1:200::/57"},
		{128, "2001:db8::1", "2001:db8::1", "2001:db8::2", "2001:db8::1/128"},
	} {
		e := apitest.StartAccounts(t, func(cfg *authapi.Config) {
			cfg.Limit.IPv6Prefix, cfg.Limit.Anonymous = c.prefix, apitest.Rule(5)
			cfg.Limit.Policies = []policy.Policy{apitest.PolicyBy("address", apitest.Rule(100), "address")}
		})
		e.WantLeft(e.Visit("X-Forwarded-For", c.first), 200, "anonymous=4 address=99")
		e.WantLeft(e.Visit("X-Forwarded-For", c.same), 200, "anonymous=3 address=98")
		e.WantLeft(e.Visit("X-Forwarded-For", c.other), 200, "anonymous=4 address=99")

		for _, text := range []string{c.same, c.network} {
			subject, err := e.Server.Operator.Subject(text)
			if err != nil || subject.ID != c.network {
				t.Fatalf("%s is shown as %q (%v), want %s", text, subject.ID, err, c.network)
			}
			if left, _ := subject.Buckets[0].Left(e.Limits, e.Clock.Now().Unix()); left != 3 {
				t.Errorf("%s has %d anonymous requests left, want 3", text, left)
			}
		}

		guess := func(from string) apitest.Answer {
			return e.Send("POST", "/api/v1/auth/login", "", map[string]any{"username": "nobody", "password": "wrong"}, "X-Forwarded-For", from)
		}
		for range 10 {
			e.Want(guess(c.first), 401, "invalid_credentials")
		}
		e.Want(guess(c.same), 429, "rate_limit_exceeded")
		if c.prefix > 64 { // the guards still count the /64
			e.Want(guess(c.other), 429, "rate_limit_exceeded")
		} else {
			e.Want(guess(c.other), 401, "invalid_credentials")
		}
	}
}
