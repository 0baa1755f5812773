package policy_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/apitest/limitstest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
)

// An address may send as many preflights to a route as the highest rate of one caller there. No total changes that.
func TestPreflights_FollowOnlyRatesOfOneCaller(t *testing.T) {
	t.Parallel()
	ofCaller := []policy.Dimension{policy.ByAddress, policy.ByKey, policy.ByUser, policy.ByOwner}
	all := append([]policy.Dimension{policy.ByOrganization, policy.ByRoute, "host", "header:X-Tenant"}, ofCaller...)
	rules := []route.RouteRule{{Methods: []string{"GET"}}}
	routes := []route.Route{{Name: "a", PathPrefix: "/a", Rules: rules}, {Name: "b", PathPrefix: "/b", Rules: rules}}
	limits := limitstest.NewLimits(authtest.NewClock(apitest.Epoch))
	for seed := range uint64(500) {
		r := rand.New(rand.NewPCG(seed, 0))
		cfg := policy.DefaultLimits()
		want := map[string]int64{"a": cfg.Documents.Limit, "b": cfg.Documents.Limit}
		for i := range 1 + r.IntN(4) {
			p := policy.Policy{Name: fmt.Sprint("p", i), Rule: apitest.Rule(1 + r.Int64N(3000))}
			p.Routes = [][]string{nil, {"a"}, {"b"}, {"a", "b"}}[r.IntN(4)]
			countsEachCaller := false
			for _, at := range r.Perm(len(all))[:1+r.IntN(2)] {
				p.By = append(p.By, all[at])
				countsEachCaller = countsEachCaller || slices.Contains(ofCaller, all[at])
			}
			if slices.Contains(p.By, policy.ByUser) { // no request has both a user and a key
				p.By = slices.DeleteFunc(p.By, func(d policy.Dimension) bool { return d == policy.ByKey || d == policy.ByOwner })
			}
			for name := range want {
				applies := p.Routes == nil || slices.Contains(p.Routes, name)
				if applies && countsEachCaller {
					want[name] = max(want[name], p.Rule.Limit)
				}
			}
			cfg.Policies = append(cfg.Policies, p)
		}
		set, err := policy.Compile(cfg, routes, nil, nil)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for _, at := range set.Routes() {
			var d policy.Decision
			d.Begin(limits, set, &policy.Request{Route: at, From: home})
			d.GatherPreflight()
			_, charge, _ := d.At(0)
			if got := charge.Rule.Limit; got != want[at.Name] {
				t.Fatalf("seed %d: preflights at %s have a limit of %d, want %d under %+v", seed, at.Name, got, want[at.Name], cfg.Policies)
			}
		}
	}
}
