package authapi_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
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
