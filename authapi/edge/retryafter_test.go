package edge_test

import (
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
)

func TestRefusal_MissingCredentialOnADearRouteIs401(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		c.Routes = []route.Route{{PathPrefix: "/export", Rules: []route.RouteRule{{Methods: []string{"*"}, Cost: 50}}}}
	})
	if a := e.Described("GET", "/export"); a.Status != 401 {
		t.Errorf("%+v, want 401", a)
	}
}

func TestReset_IsOfTheLaterOfTwoEmptyLimits(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		c.Limit.APIKey = apitest.Window(1, 10)
		c.Limit.Policies = []policy.Policy{{Name: "short", By: []policy.Dimension{policy.ByKey}, Rule: apitest.Window(1, 6)}}
	})
	key := e.PutKey(nil)
	reset, _ := strconv.ParseInt(e.Verify("X-API-Key", key).Header.Get("X-RateLimit-Reset"), 10, 64)
	e.Clock.Advance(time.Unix(reset, 0).Sub(e.Clock.Now()))
	e.Want(e.Verify("X-API-Key", key), 200, "")
}

func TestReset_OfARefusalIsWhenItPasses(t *testing.T) {
	t.Parallel()
	for name, r := range apitest.EveryAlgorithm(3, 10) {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(apitest.Epoch.Add(900 * time.Millisecond)))
			cfg, _, _, _ := apitest.NewConfig(func(c *authapi.Config) {
				c.Clock, c.Limits, c.Limit.Anonymous = time.Now, apitest.LimitsWithoutLog(t, nil), r
			})
			set, err := policy.Compile(cfg.Limit, nil, nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			ask := func() (reset time.Time, err error) {
				var d policy.Decision
				var h fasthttp.ResponseHeader
				d.Begin(cfg.Limits, set, &policy.Request{From: netip.IPv6Loopback()})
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

type fixedSet struct{ set *policy.Settings }

func (f fixedSet) Live() *policy.Settings { return f.set }
