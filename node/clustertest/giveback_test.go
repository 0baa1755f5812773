package clustertest_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"sluice/node/nodetest"
)

// Any node takes any call. The model is one number, because nothing returns by itself within the test.
func TestGiveBack_AgreesWithOneCounter(t *testing.T) {
	t.Parallel()
	type object = map[string]any
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous), nodetest.FromFullHour())
	ada := nodetest.SignUpSeller(t, c.Members[0], "ada")
	var service struct{ Key string }
	creation := object{"name": "service", "organization_id": ada.Org, "scopes": []string{"limits:check", "limits:reset"}}
	nodetest.Exchange(t, "POST", nodetest.PublicURL(c.Members[0])+"/api/v1/api-keys", ada.Token, creation, &service, 201)
	for seed := range uint64(6) {
		random := rand.New(rand.NewPCG(seed, 0))
		limit, spent := []int{3, 5, 12}[seed%3], 0
		body := object{"key": fmt.Sprint(seed), "limit": limit, "window_seconds": 3600, "algorithm": []string{"sliding_window", "fixed_window"}[seed%2]}
		call := func(path string, cost int) (answer struct {
			Allowed             bool
			Remaining, Returned int
		}) {
			body["cost"] = cost
			nodetest.Exchange(t, "POST", nodetest.PublicURL(c.Members[random.IntN(3)])+"/api/v1/limits/"+path, service.Key, body, &answer, 200)
			return answer
		}
		for step := range 40 {
			cost := 1 + random.IntN(3)
			switch kind := random.IntN(10); {
			case kind < 7 && call("check", cost).Allowed:
				spent += cost
			case kind < 7:
			case kind < 9:
				if got := call("refund", cost).Returned; got != min(cost, spent) {
					t.Fatalf("seed %d, step %d: a refund of %d returns %d of %d", seed, step, cost, got, spent)
				}
				spent -= min(cost, spent)
			default:
				if got := call("reset", cost).Returned; got != spent {
					t.Fatalf("seed %d, step %d: a reset returns %d of %d", seed, step, got, spent)
				}
				spent = 0
			}
			if spent > limit {
				t.Fatalf("seed %d, step %d: %d of %d have passed", seed, step, spent, limit)
			}
		}
		call("reset", 1)
		nodetest.WaitFor(t, "the whole limit passes after a reset", func() error {
			if !call("check", limit).Allowed {
				return fmt.Errorf("%d units are refused", limit)
			}
			return nil
		})
	}
}
