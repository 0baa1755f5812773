package policy_test

import (
	"fmt"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter"
)

// BenchmarkCheckPolicies has 50 routes, 20 plans and 6 policies that divide the routes, and then ten times each.
func BenchmarkCheckPolicies(b *testing.B) {
	for _, times := range []int{1, 10} {
		limits := policy.LimitConfig{Plans: map[string]limiter.Rule{}}
		for i := range 20 * times {
			limits.Plans[fmt.Sprint("plan", i)] = apitest.Rule(10)
		}
		for i := range 6 * times {
			limits.Policies = append(limits.Policies, apitest.PolicyBy(fmt.Sprint("p", i), apitest.Rule(10), policy.ByOwner))
		}
		var routes []route.Route
		for i := range 50 * times {
			name, p := fmt.Sprint("r", i), &limits.Policies[i%len(limits.Policies)]
			routes, p.Routes = append(routes, route.Route{Name: name, PathPrefix: "/" + name, Rules: []route.RouteRule{{Methods: []string{"*"}}}}), append(p.Routes, name)
		}
		b.Run(fmt.Sprint(times), func(b *testing.B) {
			for b.Loop() {
				if err := policy.CheckPolicies(limits, routes); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
