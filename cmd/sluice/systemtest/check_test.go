package systemtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestCheck_IsNeverExceeded_Long spreads the crowd's checks of one key over the nodes: never more than the limit, and all of it in the
// end, give or take one.
func TestCheck_IsNeverExceeded_Long(t *testing.T) {
	longtest.Skip(t)
	c := harness.SharedCluster(t)
	a := harness.Register(t, c.URLs[0])
	key := a.NewKey(t, c.URLs[1], 1_000_000, "limits:check")
	const limit = 100
	ask := harness.Request{
		Method: "POST", Path: "/api/v1/limits/check", Key: key.Secret, Address: a.Address,
		Body: map[string]any{"key": "crowd", "limit": limit, "window_seconds": 86_400, "algorithm": "sliding_window"},
	}
	var mu sync.Mutex
	passed, failed := 0, error(nil)
	one := func(i int) {
		res, err := harness.Send(c.URLs[i%len(c.URLs)], ask)
		var v struct{ Allowed bool }
		if err == nil && res.Status != http.StatusOK {
			err = fmt.Errorf("got %v", res)
		}
		if err == nil {
			err = json.Unmarshal(res.Body, &v)
		}
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			failed = err
		}
		if v.Allowed {
			passed++
		}
	}
	next := make(chan int, crowd)
	for i := range crowd {
		next <- i
	}
	close(next)
	var all sync.WaitGroup
	for range concurrency {
		all.Go(func() {
			for i := range next {
				one(i)
			}
		})
	}
	all.Wait()
	t.Logf("%d passed at once", passed)
	for i := range 10 * len(c.URLs) {
		one(i)
	}
	if failed != nil {
		t.Fatal(failed)
	}
	// The end of a day changes nothing: what was used before it is still in view of the sliding window.
	if passed > limit || passed < limit-1 {
		t.Errorf("%d checks passed, want %d or %d", passed, limit-1, limit)
	}
}
