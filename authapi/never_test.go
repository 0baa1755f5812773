package authapi_test

import (
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi"
	"sluice/authapi/policy"
	"sluice/limiter"
)

// everyAlgorithm returns a limit in each algorithm, by the name that clients use.
func everyAlgorithm(limit, seconds int64) map[string]limiter.Rule {
	return map[string]limiter.Rule{
		"fixed_window":   {Limit: limit, Window: seconds, Algorithm: limiter.FixedWindow},
		"sliding_window": {Limit: limit, Window: seconds, Algorithm: limiter.SlidingWindow},
		"token_bucket":   {Limit: limit, Window: seconds, Algorithm: limiter.TokenBucket, Burst: max(limit, 1)},
	}
}

func TestRefusal_NamesNoTimeIfNoWaitHelps(t *testing.T) {
	t.Parallel()
	for _, limit := range []int64{0, 100} {
		for name, r := range everyAlgorithm(limit, 60) {
			e := newEdge(t, func(c *authapi.Config) { c.Limits, c.Limit.APIKey = realLimits(t, c.Clock), r })
			a := e.do("GET", "/api/v1/auth/verify?cost=200", "", "X-API-Key", e.key(nil))
			want := "costs 200 and the limit is " + strconv.FormatInt(limit, 10)
			if a.status != 429 || a.header.Get("Retry-After") != "" || strings.Contains(a.body, "retry_after") || !strings.Contains(a.problem(t).Detail, want) {
				t.Errorf("%s of %d: %+v, want a 429 without a time that says %q", name, limit, a, want)
			}
		}
	}
	e, key := newChecks(t, func(c *authapi.Config) { c.Limits = realLimits(t, c.Clock) })
	for name := range everyAlgorithm(0, 60) {
		if got := e.checkOne(key, object{"key": "k", "limit": 0, "window_seconds": 60, "algorithm": name}); got.allowed || got.wait != 0 {
			t.Errorf("a check with a %s of 0: %+v", name, got)
		}
	}
}

func TestRefusal_MissingCredentialOnADearRouteIs401(t *testing.T) {
	t.Parallel()
	e := newEdge(t, func(c *authapi.Config) {
		trustLoopback(c)
		c.Routes = []authapi.Route{{PathPrefix: "/export", Rules: []authapi.RouteRule{{Methods: []string{"*"}, Cost: 50}}}}
	})
	if a := e.described("GET", "/export"); a.status != 401 {
		t.Errorf("%+v, want 401", a)
	}
}

func TestReset_IsOfTheLaterOfTwoEmptyLimits(t *testing.T) {
	t.Parallel()
	e := newEdge(t, func(c *authapi.Config) {
		c.Limit.APIKey = window(1, 10)
		c.Limit.Policies = []authapi.Policy{{Name: "short", By: []authapi.Dimension{authapi.ByKey}, Rule: window(1, 6)}}
	})
	key := e.key(nil)
	reset, _ := strconv.ParseInt(e.verify("X-API-Key", key).header.Get("X-RateLimit-Reset"), 10, 64)
	e.clock.Advance(time.Unix(reset, 0).Sub(e.clock.Now()))
	e.want(e.verify("X-API-Key", key), 200, "")
}

func TestReset_OfARefusalIsWhenItPasses(t *testing.T) {
	t.Parallel()
	for name, r := range everyAlgorithm(3, 10) {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(start.Add(900 * time.Millisecond)))
			cfg, _, _, _ := edgeConfig(func(c *authapi.Config) { c.Clock, c.Limits, c.Limit.Anonymous = time.Now, realLimits(t, nil), r })
			set, err := policy.Compile(cfg.Limit, nil, nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			ask := func() (reset time.Time, err error) {
				var d policy.Decision
				var h fasthttp.ResponseHeader
				d.Begin(cfg.Limits, set, nil, netip.IPv6Loopback())
				d.GatherAddress(true, 1)
				err = d.Take(fixedSet{set}, nil)
				d.WriteHeaders(&h, time.Now().Unix(), false)
				var unix int64
				for key, value := range h.All() {
					if strings.EqualFold(string(key), "X-RateLimit-Reset") {
						unix, _ = strconv.ParseInt(string(value), 10, 64)
					}
				}
				return time.Unix(unix, 0), err
			}
			for range 12 {
				reset, err := ask()
				for err == nil {
					reset, err = ask()
				}
				time.Sleep(time.Until(reset) - time.Second)
				_, early := ask()
				time.Sleep(time.Until(reset))
				if _, err := ask(); early == nil || err != nil {
					t.Fatalf("%s: %v a second before the reset and %v at it", name, early, err)
				}
			}
		})
	}
}

type fixedSet struct{ set *policy.Set }

func (f fixedSet) Live() *policy.Set { return f.set }
