package ratelimit_test

import (
	"fmt"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

// If only its cost is too high, a refused request is told what is left. With a limit of 50, the costs are 30, 30 and 5.
func TestRemaining_IfOnlyTheCostIsTooHigh(t *testing.T) {
	t.Parallel()
	for algorithm, rule := range apitest.EveryAlgorithm(50, 60) {
		t.Run(algorithm, func(t *testing.T) {
			t.Parallel()
			e, service := newChecks(t, func(c *authapi.Config) { c.Limits, c.Limit.APIKey = apitest.UseLog(t, c), rule })
			forwarded, verified, verifier := e.PutKey(nil, "events:read"), e.PutKey(nil, "events:read"), e.PutKey(nil, "tokens:introspect")
			gubernator := "TOKEN_BUCKET"
			if rule.Burst > 0 {
				gubernator = "LEAKY_BUCKET"
			}
			for door, left := range map[string]func(cost int) any{
				"headers": func(cost int) any {
					return e.Do("GET", fmt.Sprint("/api/v1/auth/verify?cost=", cost), "", "X-API-Key", forwarded).Header.Get("X-RateLimit-Remaining")
				},
				"keys/verify": func(cost int) any {
					return e.VerifyKey(verifier, object{"credential": verified, "cost": cost})["rate_limit"].(object)["remaining"]
				},
				"check": func(cost int) any {
					return checkOne(e, service, object{"key": "k", "limit": 50, "window_seconds": 60, "algorithm": algorithm, "cost": cost}).left
				},
				"gubernator": func(cost int) any {
					const call = `{"requests":[{"name":"n","unique_key":"k","hits":%d,"limit":50,"duration":60000,"algorithm":%q}]}`
					return getRateLimits(e, service, fmt.Sprintf(call, cost, gubernator)).Responses[0].Remaining
				},
			} {
				if got := fmt.Sprintf("%v %v %v", left(30), left(30), left(5)); got != "20 20 15" {
					t.Errorf("%s: %s remaining, want 20 20 15", door, got)
				}
			}
		})
	}
}
