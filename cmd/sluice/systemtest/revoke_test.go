package systemtest

import (
	"net/http"
	"sync"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

func TestRevocation_HoldsEverywhere(t *testing.T) {
	revokeAtEachNode(t, harness.HoldsWithin+longtest.Stall)
}

func TestRevocation_HoldsInTime_Long(t *testing.T) {
	longtest.Skip(t)
	revokeAtEachNode(t, harness.HoldsWithin)
}

// revokeAtEachNode deletes, ends and narrows credentials on one node and sees how long the others honour them.
func revokeAtEachNode(t *testing.T, within time.Duration) {
	c := harness.SharedCluster(t)
	for turn := range len(c.URLs) {
		origin := c.URLs[turn]
		a := harness.Register(t, origin)

		key := a.NewKey(t, origin, 1_000_000, "triggers:read")
		use := harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address}
		harness.Everywhere(t, c, use, http.StatusOK)
		harness.Must(t, origin, harness.Request{Method: "DELETE", Path: "/api/v1/api-keys/" + key.ID, Token: a.Token, Address: a.Address}, http.StatusNoContent)
		changesWithin(t, c, within, "a deleted key", use, http.StatusOK, http.StatusUnauthorized)

		key = a.NewKey(t, origin, 1_000_000, "triggers:read", "triggers:write")
		use = harness.Request{Method: "POST", Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address, Body: map[string]any{}}
		harness.Everywhere(t, c, use, http.StatusOK)
		harness.Must(t, origin, harness.Request{Method: "PATCH", Path: "/api/v1/api-keys/" + key.ID, Token: a.Token, Address: a.Address,
			Body: map[string]any{"scopes": []string{"triggers:read"}}}, http.StatusOK)
		changesWithin(t, c, within, "a changed scope", use, http.StatusOK, http.StatusForbidden)

		use = harness.Request{Path: "/api/v1/auth/me", Token: a.Token, Address: a.Address}
		harness.Everywhere(t, c, use, http.StatusOK)
		harness.Must(t, origin, harness.Request{Method: "POST", Path: "/api/v1/auth/logout", Token: a.Token, Address: a.Address}, http.StatusNoContent)
		changesWithin(t, c, within, "a logged-out session", use, http.StatusOK, http.StatusUnauthorized)
	}
}

// changes is called right after a change was acknowledged: each node must answer with the status after within the
// promised time, and never with the one before again.
func changes(t *testing.T, c *harness.Cluster, what string, r harness.Request, before, after int) {
	t.Helper()
	changesWithin(t, c, harness.HoldsWithin, what, r, before, after)
}

// changesWithin is changes with another bound than the promised one.
func changesWithin(t *testing.T, c *harness.Cluster, within time.Duration, what string, r harness.Request, before, after int) {
	t.Helper()
	begun := time.Now()
	var all sync.WaitGroup
	for i, url := range c.URLs {
		all.Go(func() {
			for changed := false; ; {
				sent, r := time.Now(), r
				r.Address = harness.NewAddress() // a credential that fails spends its address's limit
				res, err := harness.Send(url, r)
				switch {
				case err != nil:
					t.Errorf("%s: %v", what, err)
					return
				case res.Status == after && !changed:
					changed = true
					t.Logf("%s: node%d after %v", what, i+1, time.Since(begun).Round(100*time.Microsecond))
				case res.Status == before && sent.Sub(begun) > within, res.Status == before && changed, res.Status != before && res.Status != after:
					t.Errorf("%s: node%d answers %v to a request sent %v after, want %d within %v and from then on",
						what, i+1, res, sent.Sub(begun), after, within)
					return
				}
				if changed && time.Since(begun) > harness.HoldsWithin+50*time.Millisecond {
					return
				}
				time.Sleep(10 * time.Millisecond) // paces the asking; nothing depends on it
			}
		})
	}
	all.Wait()
}

// TestNewKey_WorksEverywhereAtOnce uses each new key on the other nodes the moment it is known.
func TestNewKey_WorksEverywhereAtOnce(t *testing.T) {
	c := harness.SharedCluster(t)
	a := harness.Register(t, c.URLs[0])
	for round := range 12 {
		origin := round % len(c.URLs)
		key := a.NewKey(t, c.URLs[origin], 0, "triggers:read")
		var all sync.WaitGroup
		for i, url := range c.URLs {
			if i == origin {
				continue
			}
			for range 3 { // several at once share one probe
				all.Go(func() {
					res, err := harness.Send(url, harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address})
					if err != nil || res.Status != http.StatusOK {
						t.Errorf("a key just made on node%d at node%d: %v, %v", origin+1, i+1, res, err)
					}
				})
			}
		}
		all.Wait()
	}
	// A session as well.
	for round := range len(c.URLs) {
		fresh := harness.Register(t, c.URLs[round])
		for _, url := range c.URLs {
			harness.Must(t, url, harness.Request{Path: "/api/v1/auth/me", Token: fresh.Token, Address: fresh.Address}, http.StatusOK)
		}
	}
}
