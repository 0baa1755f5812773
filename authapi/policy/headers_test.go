package policy_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/limiter"
)

// randomRule returns a rate of any algorithm, or a quota.
func randomRule(r *rand.Rand, limit int64) limiter.Rule {
	rates := apitest.EveryAlgorithm(limit, 10+r.Int64N(600))
	rules := []limiter.Rule{apitest.Daily(limit), apitest.Monthly(limit), rates["fixed_window"], rates["sliding_window"], rates["token_bucket"]}
	return rules[r.IntN(len(rules))]
}

// The clock stands still. Requests to /other first use up different parts of the limits. In a bubble, no draw from a quota
// can miss its deadline.
func TestHeaders_RemainingCountsFurtherRequests(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint("seed ", seed), apitest.Bubbled(func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			routeCost := r.Int64N(4)
			costs := map[string]int64{"100": 1} // by X-RateLimit-Limit; 100 bounds free requests if the key has only a quota
			newRule := func(cost int64) limiter.Rule {
				limit := cost * (20 + r.Int64N(40))
				for costs[fmt.Sprint(limit)] != 0 {
					limit++
				}
				costs[fmt.Sprint(limit)] = cost
				return randomRule(r, limit)
			}
			e := apitest.Start(t, func(c *authapi.Config) {
				apitest.TrustLoopback(c)
				apitest.UseLog(t, c)
				c.Routes = []route.Route{
					{Name: "this", PathPrefix: "/this", Rules: []route.RouteRule{{Methods: []string{"GET"}, Cost: routeCost, Free: routeCost == 0}}},
					{Name: "other", PathPrefix: "/other", Rules: []route.RouteRule{{Methods: []string{"GET"}}}},
				}
				c.Limit.APIKey = newRule(max(routeCost, 1))
				for i := range 1 + r.IntN(4) {
					p := policy.Policy{Name: fmt.Sprint("p", i), By: []policy.Dimension{policy.ByKey}, Routes: []string{"this", "other"}[:1+r.IntN(2)]}
					cost := max(routeCost, 1)
					if routeCost > 0 && r.IntN(2) == 0 {
						cost = 1 + r.Int64N(50)
						p.Prices = []price.Row{{Routes: []string{"this"}, Cost: &cost}}
					}
					p.Rule = newRule(cost)
					c.Limit.Policies = append(c.Limit.Policies, p)
				}
			})
			key := e.PutKey(nil)
			for range r.IntN(20) {
				e.Want(e.Described("GET", "/other", "X-API-Key", key), 200, "")
			}
			var admitted []apitest.Answer
			for {
				a := e.Described("GET", "/this", "X-API-Key", key)
				if a.Status != 200 || len(admitted) > 100 {
					e.Want(a, 429, "rate_limit_exceeded")
					break
				}
				admitted = append(admitted, a)
			}
			if len(admitted) == 0 {
				t.Fatal("got no admitted request, want at least one")
			}
			for i, a := range admitted {
				remaining, _ := strconv.ParseInt(a.Header.Get("X-RateLimit-Remaining"), 10, 64)
				cost, passed := costs[a.Header.Get("X-RateLimit-Limit")], int64(len(admitted)-1-i)
				if remaining/cost != passed {
					t.Fatalf("response %d shows %d units at a cost of %d, want room for %d requests: %s", i, remaining, cost, passed, apitest.Left(t, a))
				}
			}
		}))
	}
}
