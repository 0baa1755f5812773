package systemtest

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

	"sluice/limiter/longtest"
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
	variables := slices.Concat([]string{"SLUICE_LIMITS__ANONYMOUS__WINDOW=" + longWindow(), renderPlan}, wide,
		soldVariables([]string{triggers, renderRoute}, renderPolicies))
	c := startCluster(t, options{binary: before, dir: dir, variables: variables})
	s, all := &seller{control: control{c, t}}, []int{1, 2, 3}
	// One customer spends only before the upgrade, and at one node, which borrows for that. The other one spends all the time.
	early, busy := s.newCustomer(1), s.newCustomer(1)
	s.offer(t.Context(), early, 60, 0, 1)
	checker := s.newKey(1, "", ampleQuota)
	debt, percent := s.runIntoDebt(1, checker), 0
	a := register(t, c.urls[0])
	key := a.newKey(t, c.urls[0], 0, "triggers:read")
	everywhere(t, c, request{path: "/api/v1/triggers", key: key.secret, address: a.address}, http.StatusOK)
	acme := newSubscriber(s.control)
	var made []string
	spent := request{path: "/api/v1/auth/verify", address: newAddress()} // over the whole upgrade
	admitted := 0
	check := func(when string) {
		t.Helper()
		for _, url := range c.urls {
			res := must(t, url, request{method: "POST", path: "/api/v1/organizations", token: a.token, address: a.address, body: map[string]any{"name": unique("org")}}, http.StatusCreated)
			made = append(made, res.field(t, "id"))
			fresh := a.newKey(t, url, 0, "triggers:read")
			everywhere(t, c, request{path: "/api/v1/triggers", key: fresh.secret, address: a.address}, http.StatusOK)
			must(t, url, request{method: "DELETE", path: "/api/v1/api-keys/" + fresh.id, token: a.token, address: a.address}, http.StatusNoContent)
			everywhere(t, c, request{path: "/api/v1/triggers", key: fresh.secret, address: newAddress()}, http.StatusUnauthorized)
			leakChain(t, c, url, a)
		}
		acme.spendEverywhere()
		percent += 10
		s.offer(t.Context(), busy, percent, 0, all...)
		if passes(t, c.urls[len(made)%3], spent) {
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
		for i, url := range c.urls {
			if i+1 != node {
				readers.Go(func() { acme.keepSpending(reading, url) })
				readers.Go(func() {
					keepReading(reading, t, url, request{path: "/api/v1/triggers", key: key.secret, address: a.address})
				})
			}
		}
		restart()
	}
	roll := func(node int, program string) {
		t.Helper()
		underLoad(node, func() {
			c.end(t, node)
			c.startProgram(t, program, node)
			c.waitReadyz(t, node, readyWithin)
		})
	}
	check("before")
	roll(1, binary)
	check("node1 is new")
	c.wantLevelKept(t, "also runs on")
	roll(1, before)
	check("node1 is back")
	roll(1, binary)
	var embedded *node.Node
	underLoad(2, func() { embedded = c.embed(t, 2) })
	acme.revokeGrant()
	s.wantSameContents("two are new")
	check("two are new")
	if readRelease(t, previousRelease(t)).Level < state.Level {
		if err := raiseLevel(t, embedded); err == nil || !strings.Contains(err.Error(), fmt.Sprint("level ", state.Level)) {
			t.Errorf("a level that one node cannot read: %v; want a refusal that names the level", err)
		}
	}
	roll(3, binary)
	check("all are new")
	roll(3, before) // nothing that the nodes do by themselves may close the way back
	s.wantSameContents("node3 is back")
	check("node3 is back")
	roll(3, binary)
	c.wantLevelKept(t, "upgrade: the level rises")
	rising, risen := context.WithCancel(t.Context())
	var raise sync.WaitGroup
	defer raise.Wait()
	for _, url := range c.urls {
		raise.Go(func() { acme.keepSpending(rising, url) })
	}
	raise.Go(func() {
		defer risen()
		if err := raiseLevel(t, embedded); err != nil {
			t.Errorf("raise the level: %v", err)
		}
	})
	s.offer(rising, busy, 95, 5*time.Millisecond, all...)
	raise.Wait()
	check("the level has risen")
	acme.settleHold()
	acme.wantBooks()
	s.wantSameContents("the level has risen")
	s.count("a customer who spent during the upgrade", busy, 0, all...)
	s.count("a customer who spent before it", early, 0, all...)
	s.count("a new customer", s.newCustomer(3), 0, all...)
	s.wantDebt(2, checker, debt)
	for _, id := range made {
		must(t, c.urls[len(id)%3], request{path: "/api/v1/organizations/" + id, token: a.token, address: a.address}, http.StatusOK)
	}
	for i := range 30 {
		if passes(t, c.urls[i%3], spent) {
			admitted++
		}
	}
	if admitted != 10 {
		t.Errorf("%d passed over the whole upgrade, want 10", admitted)
	}
}

// wantLevelKept waits for a clean status that shows the previous release's level.
func (c *cluster) wantLevelKept(t *testing.T, notice string) {
	t.Helper()
	eventually(t, readyWithin, "a clean status with the previous level", func() error {
		stdout, _, err := c.command(t, 1, "cluster", "status")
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

// offer sends requests until each quota has reached so many percent of its limit, or until ctx ends. It pauses between two requests.
// Unlike spend, it goes on after a 429, because the ledger refuses if a loan is slow. A 503 fails the test.
func (s *seller) offer(ctx context.Context, c customer, percent int, pause time.Duration, nodes ...int) {
	s.t.Helper()
	s.each(c, func(m *meter) error {
		tick := time.NewTicker(max(pause, time.Microsecond))
		defer tick.Stop()
		for begun := time.Now(); m.passed < m.limit*percent/100 && ctx.Err() == nil; <-tick.C {
			res, err := s.ask(m, m.usualCost(), nodes)
			if err != nil || res.status == http.StatusServiceUnavailable || time.Since(begun) > countWithin {
				return fmt.Errorf("got %v, %v", res, err)
			}
		}
		return nil
	})
}

// leakChain makes a backend's key, a customer's key with it, and another with that one. It then reports the first as leaked. The
// commands for this differ by level, and an older node would stop at one that it does not know.
func leakChain(t *testing.T, c *cluster, url string, a account) {
	t.Helper()
	chain := []string{a.newKey(t, url, 0, "*").secret}
	for range 2 {
		chain = append(chain, must(t, url, request{method: "POST", path: "/api/v1/api-keys", key: chain[len(chain)-1], address: a.address, body: map[string]any{
			"name": unique("key"), "organization_id": a.organization, "owner": "cus_1", "scopes": []string{"triggers:read", "api-keys:manage"},
		}}, http.StatusCreated).field(t, "key"))
	}
	everywhere(t, c, request{path: "/api/v1/triggers", key: chain[2], address: a.address}, http.StatusOK)
	must(t, url, request{method: "POST", path: "/api/v1/keys/leaks", address: newAddress(), body: []map[string]string{{"token": chain[0]}}}, http.StatusNoContent)
	for _, key := range chain {
		everywhere(t, c, request{path: "/api/v1/triggers", key: key, address: newAddress()}, http.StatusUnauthorized)
	}
}
