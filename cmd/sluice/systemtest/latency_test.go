package systemtest

import (
	"flag"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

var revocations = flag.Int("revocations", 8, "how many revocations TestRevocation_Latency measures")

func TestRevocation_Latency(t *testing.T) {
	measureRevocations(t, harness.HoldsWithin+longtest.Stall)
}

// TestRevocation_Latency_Long measures how long after its acknowledgement a revocation holds on the last node, over kinds and
// nodes in turn. The command that shows the promise, on a machine with nothing else to do:
//
//	LONG_TESTS=1 go test -count=1 -run TestRevocation_Latency_Long ./cmd/sluice/systemtest -v -revocations 200
func TestRevocation_Latency_Long(t *testing.T) {
	longtest.Skip(t)
	measureRevocations(t, harness.HoldsWithin)
}

func measureRevocations(t *testing.T, within time.Duration) {
	c := harness.SharedCluster(t)
	kinds := []struct {
		name string
		try  func(origin int) (revoke func(), use harness.Request, after int)
	}{
		{"session ended", func(origin int) (func(), harness.Request, int) {
			a := harness.Register(t, c.URLs[origin])
			return func() { a.Act(t, c.URLs[origin], "POST", "/api/v1/auth/logout", nil, http.StatusNoContent) },
				harness.Request{Path: "/api/v1/auth/me", Token: a.Token}, http.StatusUnauthorized
		}},
		{"key revoked", func(origin int) (func(), harness.Request, int) {
			a := harness.Register(t, c.URLs[origin])
			key := a.NewKey(t, c.URLs[origin], 1_000_000, "triggers:read")
			return func() { a.Act(t, c.URLs[origin], "DELETE", "/api/v1/api-keys/"+key.ID, nil, http.StatusNoContent) },
				harness.Request{Path: "/api/v1/triggers", Key: key.Secret}, http.StatusUnauthorized
		}},
		{"role changed", func(origin int) (func(), harness.Request, int) {
			tm := harness.NewTeam(t, c.URLs[origin], "admin")
			return func() {
					tm.Owner.Act(t, c.URLs[origin], "PATCH", tm.Path("/members/"+tm.Member.UserID), map[string]any{"role": "viewer"}, http.StatusOK)
				},
				harness.Request{Path: "/api/v1/audit-logs?organization_id=" + tm.ID + "&limit=1", Token: tm.Member.Token}, http.StatusForbidden
		}},
		{"user disabled", func(origin int) (func(), harness.Request, int) {
			a := harness.Register(t, c.URLs[origin])
			key := a.NewKey(t, c.URLs[origin], 1_000_000, "triggers:read")
			admin := c.AdminURL(t, origin+1)
			return func() {
					harness.Must(t, admin, harness.Request{
						Method: "POST", Path: "/v1/users/" + a.UserID + "/disable", Body: map[string]any{}, Header: map[string]string{"Sluice-Operator": "1"},
					}, http.StatusOK)
				},
				harness.Request{Path: "/api/v1/triggers", Key: key.Secret}, http.StatusUnauthorized
		}},
	}
	took := map[string][]time.Duration{}
	var all []time.Duration
	for i := range *revocations {
		kind := kinds[i%len(kinds)]
		revoke, use, after := kind.try(i / len(kinds) % len(c.URLs))
		use.Address = harness.NewAddress()
		harness.Everywhere(t, c, use, http.StatusOK)
		revoke()
		d := lastRefusal(t, c, kind.name, use, after)
		took[kind.name] = append(took[kind.name], d)
		all = append(all, d)
	}
	slices.Sort(all)
	at := func(list []time.Duration, p int) time.Duration { return list[min(len(list)*p/100, len(list)-1)] }
	for name, list := range took {
		slices.Sort(list)
		t.Logf("%-14s %4d tries: p50 %v, p99 %v, max %v", name, len(list), at(list, 50), at(list, 99), list[len(list)-1])
	}
	t.Logf("%-14s %4d tries: p50 %v, p99 %v, max %v", "all", len(all), at(all, 50), at(all, 99), all[len(all)-1])
	if p99 := at(all, 99); p99 > within {
		t.Errorf("p99 is %v, want at most %v", p99, within)
	}
}

// lastRefusal is the time from now to the answer of the node that is the last to refuse the request.
func lastRefusal(t *testing.T, c *harness.Cluster, what string, use harness.Request, after int) time.Duration {
	t.Helper()
	begun := time.Now()
	var mu sync.Mutex
	var last time.Duration
	var wg sync.WaitGroup
	for i, url := range c.URLs {
		wg.Go(func() {
			for {
				r := use
				r.Address = harness.NewAddress() // a credential that fails spends its address's limit
				res, err := harness.Send(url, r)
				since := time.Since(begun)
				switch {
				case err != nil:
					t.Errorf("%s: %v", what, err)
					return
				case res.Status == after:
					mu.Lock()
					defer mu.Unlock()
					last = max(last, since)
					return
				case res.Status != http.StatusOK || since > 10*time.Second:
					t.Errorf("%s: node%d answers %v, %v after", what, i+1, res, since)
					return
				}
				time.Sleep(2 * time.Millisecond) // paces the asking; nothing depends on it
			}
		})
	}
	wg.Wait()
	return last
}
