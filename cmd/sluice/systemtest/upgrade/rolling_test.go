package upgrade

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/raftfsm/state"
)

// TestUpgrade_Rolling_Long replaces the program of three nodes under load, one after another, from the version before to this one, and
// two of them back in between. Rates, quotas, balances and usage go on where they were. If this version has a new level, the cluster
// rises to it in the end.
func TestUpgrade_Rolling_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	dir := t.TempDir()
	upstream := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(upstream.Close)
	triggers := fmt.Sprintf(`{ name = "triggers", path = "/api/v1/triggers", upstream = %q, rules = [{ methods = ["GET"], scopes = ["triggers:read"] }] }`,
		upstream.URL)
	variables := slices.Concat([]string{"SLUICE_LIMITS__ANONYMOUS__WINDOW=" + harness.LongWindow(), renderPlan}, harness.Wide, cured,
		harness.SoldVariables([]string{triggers, renderRoute}, renderPolicies))
	c := harness.StartCluster(t, harness.Options{Binary: before, Dir: dir, Variables: variables})
	s, all := &harness.Seller{Control: harness.Control{Cluster: c, T: t}}, []int{1, 2, 3}
	// One customer spends only before the upgrade, and at one node, which borrows for that. The other one spends all the time.
	early, busy := s.NewCustomer(1), s.NewCustomer(1)
	offerQuotas(s, t.Context(), early, 60, 0, 1)
	checker := s.NewKey(1, "", harness.AmpleQuota)
	debt, percent := s.RunIntoDebt(1, checker), 0
	a := harness.Register(t, c.URLs[0])
	key := a.NewKey(t, c.URLs[0], 0, "triggers:read")
	harness.Everywhere(t, c, harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address}, http.StatusOK)
	acme := newSubscriber(s.Control)
	var made []string
	spent := harness.Request{Path: "/api/v1/health", Address: harness.NewAddress()} // over the whole upgrade
	admitted := 0
	check := func(when string) {
		t.Helper()
		for _, url := range c.URLs {
			res := harness.Must(t, url, harness.Request{Method: "POST", Path: "/api/v1/organizations", Token: a.Token, Address: a.Address, Body: map[string]any{"name": harness.Unique("org")}}, http.StatusCreated)
			made = append(made, res.Field(t, "id"))
			fresh := a.NewKey(t, url, 0, "triggers:read")
			harness.Everywhere(t, c, harness.Request{Path: "/api/v1/triggers", Key: fresh.Secret, Address: a.Address}, http.StatusOK)
			harness.Must(t, url, harness.Request{Method: "DELETE", Path: "/api/v1/api-keys/" + fresh.ID, Token: a.Token, Address: a.Address}, http.StatusNoContent)
			harness.Everywhere(t, c, harness.Request{Path: "/api/v1/triggers", Key: fresh.Secret, Address: harness.NewAddress()}, http.StatusUnauthorized)
			leakChain(t, c, url, a)
		}
		acme.spendEverywhere()
		percent += 10
		offerQuotas(s, t.Context(), busy, percent, 0, all...)
		if harness.Passes(t, c.URLs[len(made)%3], spent) {
			admitted++
		}
		t.Logf("%s: %d of 10 spent", when, admitted)
	}
	// underLoad runs restart, while the other nodes must admit every request.
	underLoad := func(node int, restart func()) {
		t.Helper()
		reading, stop := context.WithCancel(t.Context())
		var readers sync.WaitGroup
		defer readers.Wait()
		defer stop()
		for i, url := range c.URLs {
			if i+1 != node {
				readers.Go(func() { acme.keepSpending(reading, url) })
				readers.Go(func() {
					harness.KeepReading(reading, t, url, harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address})
				})
			}
		}
		restart()
	}
	roll := func(node int, program string) {
		t.Helper()
		underLoad(node, func() {
			c.End(t, node)
			c.StartProgram(t, program, node)
			c.WaitReadyz(t, node, harness.ReadyWithin)
		})
	}
	check("before")
	roll(1, harness.Binary())
	check("node1 is new")
	wantLevelKept(t, c, "also runs on")
	roll(1, before)
	check("node1 is back")
	roll(1, harness.Binary())
	var embedded *node.Node
	underLoad(2, func() { embedded = embedNodes(t, c, 2) })
	acme.revokeGrant()
	wantSameContents(s.Control, "two are new")
	check("two are new")
	if readRelease(t, previousRelease(t)).Level < state.Level {
		if err := raiseLevel(t, embedded); err == nil || !strings.Contains(err.Error(), fmt.Sprint("level ", state.Level)) {
			t.Errorf("a level that one node cannot read: %v; want a refusal that names the level", err)
		}
	}
	roll(3, harness.Binary())
	check("all are new")
	roll(3, before) // nothing that the nodes do by themselves may close the way back
	wantSameContents(s.Control, "node3 is back")
	check("node3 is back")
	roll(3, harness.Binary())
	wantLevelKept(t, c, "upgrade: the level rises")
	rising, risen := context.WithCancel(t.Context())
	var raise sync.WaitGroup
	defer raise.Wait()
	for _, url := range c.URLs {
		raise.Go(func() { acme.keepSpending(rising, url) })
	}
	raise.Go(func() {
		defer risen()
		if err := raiseLevel(t, embedded); err != nil {
			t.Errorf("raise the level: %v", err)
		}
	})
	offerQuotas(s, rising, busy, 95, 5*time.Millisecond, all...)
	raise.Wait()
	check("the level has risen")
	acme.settleHold()
	acme.wantBooks()
	wantSameContents(s.Control, "the level has risen")
	s.Count("a customer who spent during the upgrade", busy, 0, all...)
	s.Count("a customer who spent before it", early, 0, all...)
	s.Count("a new customer", s.NewCustomer(3), 0, all...)
	s.WantDebt(2, checker, debt)
	for _, id := range made {
		harness.Must(t, c.URLs[len(id)%3], harness.Request{Path: "/api/v1/organizations/" + id, Token: a.Token, Address: a.Address}, http.StatusOK)
	}
	for i := range 30 {
		if harness.Passes(t, c.URLs[i%3], spent) {
			admitted++
		}
	}
	if admitted != 10 {
		t.Errorf("%d passed over the whole upgrade, want 10", admitted)
	}
}

// wantLevelKept waits for a clean status that shows the previous release's level.
func wantLevelKept(t *testing.T, c *harness.Cluster, notice string) {
	t.Helper()
	harness.Eventually(t, harness.ReadyWithin, "a clean status with the previous level", func() error {
		stdout, _, err := c.Command(t, 1, "cluster", "status")
		if err != nil || !showsPreviousLevel(t, stdout, notice) {
			return errors.Join(err, errors.New(stdout))
		}
		return nil
	})
}

// showsPreviousLevel reports whether a status announces the rise from the previous release's level, and contains notice.
// If this version has no new level, the status must announce nothing.
func showsPreviousLevel(t *testing.T, status, notice string) bool {
	t.Helper()
	previous := readRelease(t, previousRelease(t)).Level
	if previous == state.Level {
		return !strings.Contains(status, "upgrade:")
	}
	return strings.Contains(status, fmt.Sprintf("from %d to %d", previous, state.Level)) && strings.Contains(status, notice)
}

// offerQuotas sends requests until each quota has reached so many percent of its limit, or until ctx ends. It pauses between two requests.
// Unlike spend, it goes on after a 429, because the ledger refuses if a loan is slow. A 503 fails the test.
func offerQuotas(s *harness.Seller, ctx context.Context, c harness.Customer, percent int, pause time.Duration, nodes ...int) {
	s.T.Helper()
	s.Each(c, func(m *harness.Meter) error {
		tick := time.NewTicker(max(pause, time.Microsecond))
		defer tick.Stop()
		for begun := time.Now(); m.Passed < m.Limit*percent/100 && ctx.Err() == nil; <-tick.C {
			res, err := s.Ask(m, m.UsualCost(), nodes)
			if err != nil || res.Status == http.StatusServiceUnavailable || time.Since(begun) > harness.CountWithin {
				return fmt.Errorf("got %v, %v", res, err)
			}
		}
		return nil
	})
}

// leakChain makes a backend's key, a customer's key with it, and another with that one. It then reports the first as leaked. The
// commands for this differ by level, and an older node would stop at one that it does not know.
func leakChain(t *testing.T, c *harness.Cluster, url string, a harness.Account) {
	t.Helper()
	chain := []string{a.NewKey(t, url, 0, "*").Secret}
	for range 2 {
		chain = append(chain, harness.Must(t, url, harness.Request{Method: "POST", Path: "/api/v1/api-keys", Key: chain[len(chain)-1], Address: a.Address, Body: map[string]any{
			"name": harness.Unique("key"), "organization_id": a.Organization, "owner": "cus_1", "scopes": []string{"triggers:read", "api-keys:manage"},
		}}, http.StatusCreated).Field(t, "key"))
	}
	harness.Everywhere(t, c, harness.Request{Path: "/api/v1/triggers", Key: chain[2], Address: a.Address}, http.StatusOK)
	harness.Must(t, url, harness.Request{Method: "POST", Path: "/api/v1/keys/leaks", Address: harness.NewAddress(), Body: []map[string]string{{"token": chain[0]}}}, http.StatusNoContent)
	for _, key := range chain {
		harness.Everywhere(t, c, harness.Request{Path: "/api/v1/triggers", Key: key, Address: harness.NewAddress()}, http.StatusUnauthorized)
	}
}
