package systemtest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/limiter/longtest"
)

// TestQuotas_Long counts from outside what each event costs a quota. With -v it prints the figures of limiter/quota/DESIGN.md.
// Its clusters keep the processors busy, so they run beside each other and not beside other tests.
func TestQuotas_Long(t *testing.T) {
	longtest.Skip(t)
	for name, run := range map[string]func(*testing.T){
		"restarts":            quotasRestarts,
		"members":             quotasMembers,
		"grown from one node": quotasGrownFromOne,
		"power cuts":          quotasPowerCuts,
		"lost disks":          quotasLostDisks,
		"restore":             quotasRestore,
		"leader killed":       quotasLeaderKilled,
		"invented subjects":   quotasInventedSubjects,
		"lowered limit":       quotasLoweredLimit,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t)
		})
	}
}

func allBut(node int, nodes ...int) []int {
	return slices.DeleteFunc(slices.Clone(nodes), func(n int) bool { return n == node })
}

// stopEach stops each of the nodes in turn. Each time, a customer gets at least 99 % from the others.
func (s *seller) stopEach(event string, customers []customer, nodes ...int) {
	s.t.Helper()
	for i, node := range nodes {
		s.voters(node, len(nodes))
		s.spend(customers[i], 40, nodes...)
		s.end(syscall.SIGTERM, node)
		s.exhaust(customers[i], true, allBut(node, nodes...)...)
		s.expect(fmt.Sprintf("%s, node%d stopped", event, node), customers[i], 1)
		s.start(node)
	}
}

// checkMany sends a call of the check API, and returns how many of its checks are allowed.
func (s *seller) checkMany(node int, key apiKey, checks ...object) (allowed int, err error) {
	res, err := send(s.urls[node-1], request{method: "POST", path: "/api/v1/limits/check-many", key: key.secret, body: object{"checks": checks}})
	var answer struct{ Checks []struct{ Allowed bool } }
	if err != nil || res.status != http.StatusOK || json.Unmarshal(res.body, &answer) != nil {
		return 0, fmt.Errorf("check at node%d: got %v, %v", node, res, err)
	}
	for _, c := range answer.Checks {
		if c.Allowed {
			allowed++
		}
	}
	return allowed, nil
}

// wantAllowed requires that so many of the checks are allowed.
func (s *seller) wantAllowed(what string, want, node int, key apiKey, checks ...object) {
	s.t.Helper()
	if got, err := s.checkMany(node, key, checks...); err != nil || got != want {
		s.t.Errorf("%s: %d of %d checks are allowed at node%d, want %d; %v", what, got, len(checks), node, want, err)
	}
}

func monthlyCheck(key string, limit int) object {
	return object{"key": key, "limit": limit, "window": "month", "time_zone": noonZone()}
}

// newChecks returns n checks with new keys and a limit of 1 a month.
func newChecks(n int) (checks []object) {
	for range n {
		checks = append(checks, monthlyCheck(unique("subject"), 1))
	}
	return checks
}

// runIntoDebt charges 350 after the answer on 100 a month. It returns a check of that quota.
func (s *seller) runIntoDebt(node int, key apiKey) object {
	s.t.Helper()
	name := unique("debtor")
	charge := monthlyCheck(name, 100)
	charge["cost"], charge["charge"] = 350, "after"
	if _, err := s.checkMany(node, key, charge); err != nil {
		s.t.Fatal(err)
	}
	return monthlyCheck(name, 100)
}

// wantDebt requires that the quota of runIntoDebt refuses for this month and the next two.
func (s *seller) wantDebt(node int, key apiKey, check object) {
	s.t.Helper()
	res := must(s.t, s.urls[node-1], request{method: "POST", path: "/api/v1/limits/check", key: key.secret, body: check}, http.StatusOK)
	var answer struct {
		RetryAfter int `json:"retry_after"`
	}
	if err := json.Unmarshal(res.body, &answer); err != nil || answer.RetryAfter < 59*86_400 {
		s.t.Errorf("a quota in debt at node%d: got %v, want a wait of over two months", node, res)
	}
}

func quotasRestarts(t *testing.T) {
	s, all := startSeller(t, 3), []int{1, 2, 3}
	for _, event := range []struct {
		name  string
		sig   syscall.Signal
		nodes []int
	}{
		{"kill -9 of one node", syscall.SIGKILL, []int{1}},
		{"restart of one node", syscall.SIGTERM, []int{2}},
		{"kill -9 of all nodes", syscall.SIGKILL, all},
		{"restart of all nodes", syscall.SIGTERM, all},
	} {
		c := s.regular(all...)
		s.end(event.sig, event.nodes...)
		s.start(event.nodes...)
		s.count(event.name, c, 0, all...)
	}

	checker := s.newKey(1, "", ampleQuota)
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		c := s.regular(all...)
		event := fmt.Sprintf("one node %v", sig)
		s.end(sig, 3)
		s.exhaust(c, true, 1, 2)
		s.expect(event, c, 1)
		s.wantAllowed(event+", first requests", 30, 1, checker, newChecks(30)...)
		s.start(3)
		s.count(event+" and back", c, 0, all...)
	}
}

func quotasPowerCuts(t *testing.T) {
	s, all := startSeller(t, 3), []int{1, 2, 3}
	var c customer
	for _, nodes := range [][]int{{2}, all} {
		event := fmt.Sprintf("power cut on %d of 3 nodes", len(nodes))
		c = s.regular(all...)
		s.cutPower(nodes...)
		s.start(nodes...)
		s.count(event, c, len(nodes), all...)
		if !slices.ContainsFunc(c, func(m *meter) bool { return m.passed < m.limit }) {
			t.Errorf("%s: nothing is lost, so the nodes have kept their files", event)
		}
	}
	s.count("a new customer after the power cut", s.newCustomer(1), 0, all...)

	for _, m := range c {
		if m.passed = 0; m.by == "key" {
			s.run(1, "limits", "reset", m.keys[0].id)
		} else {
			s.run(1, "limits", "reset", m.keys[0].id, "--policy", m.name)
		}
	}
	s.count("a reset after the power cut", c, 0, all...)
}

func quotasMembers(t *testing.T) {
	s := startSeller(t, 3)
	c := s.regular(1, 2, 3)
	s.join(t, 1)
	s.join(t, 1)
	s.voters(1, 5)
	s.spend(c, 60, 1, 2, 3, 4, 5)
	later := []customer{s.regular(1, 2, 3), s.regular(1, 2, 3), s.regular(1, 2, 3)}
	s.remove(1, 4)
	s.voters(4, 4)
	s.remove(2, 4)
	s.count("3 to 5 to 3 nodes", c, 0, 3, 4, 5)

	s.join(t, 4)
	s.voters(4, 4)
	s.remove(3, 4)
	s.stopEach("all machines replaced", later, 4, 5, 6)
}

func quotasGrownFromOne(t *testing.T) {
	s := startSeller(t, 1)
	customers := []customer{s.regular(1), s.regular(1), s.regular(1)}
	s.join(t, 1)
	s.join(t, 1)
	s.stopEach("1 grown to 3", customers, 1, 2, 3)
}

func quotasLostDisks(t *testing.T) {
	s := startSeller(t, 3)
	c := s.regular(1, 2, 3)
	s.end(syscall.SIGKILL, 3)
	if err := os.RemoveAll(filepath.Join(s.dir, "node3")); err != nil {
		t.Fatal(err)
	}
	s.leading()
	s.run(1, "cluster", "remove", "node3")
	s.join(t, 1)
	s.voters(1, 3)
	s.count("a disk lost", c, 1, 1, 2, 4)

	// The leader survives. Another node might lack the last entries, and their units would pass again.
	c = s.regular(1, 2, 4)
	survivor := s.leading()
	s.end(syscall.SIGKILL, allBut(survivor, 1, 2, 4)...)
	s.end(syscall.SIGTERM, survivor)
	s.run(survivor, "cluster", "recover", "--yes", "--dead-since", time.Now().UTC().Format(time.RFC3339Nano))
	s.start(survivor)
	nodes := []int{survivor, s.join(t, survivor), s.join(t, survivor)}
	s.count("recovery from a lost majority", c, 2, nodes...)
	s.count("a new customer after the recovery", s.newCustomer(survivor), 0, nodes...)
}

func quotasRestore(t *testing.T) {
	secret, _, err := offline(t, "secret", "new")
	if err != nil {
		t.Fatal(err)
	}
	sameKey, all := "SLUICE_SECRETS__KEY="+strings.TrimSpace(secret), []int{1, 2, 3}
	from := startSeller(t, 3, sameKey)
	checker := from.newKey(1, "", ampleQuota)
	debtor := from.runIntoDebt(3, checker)
	c, file := from.regular(all...), filepath.Join(t.TempDir(), "backup")
	from.run(2, "backup", file)
	var atBackup customer
	for _, m := range c {
		then := *m
		atBackup = append(atBackup, &then)
	}

	from.spend(c, 60, all...)
	from.run(1, "restore", file, "--force", "--yes-replace", from.clusterID(1))
	from.count("restore into the same cluster", c, 0, all...)
	from.stop()

	into := startSeller(t, 3, sameKey)
	into.run(1, "restore", file)
	into.count("restore into a new cluster, without what was spent after the backup", atBackup, 0, all...)
	into.wantDebt(2, checker, debtor)
}

// quotasLoweredLimit lowers each limit to one unit less than was spent, while the nodes have allowances and unreported counts.
func quotasLoweredLimit(t *testing.T) {
	s, all := startSeller(t, 3), []int{1, 2, 3}
	spread, sticky := s.newCustomer(1), s.newCustomer(1)
	s.spend(sticky, 30, 3)
	s.spend(spread, 30, all...)
	lowered := func(q soldQuota) soldQuota { return soldQuota{q.name, q.limit*30/100 - 1, q.window} }
	var policies []string
	for _, q := range soldQuotas {
		policies = slices.Concat(policies, []string{"[[limits.policies]]"}, lowered(q).policy())
	}
	file := filepath.Join(t.TempDir(), "lower.toml")
	writeExample(t, file, strings.Join(policies, "\n"))
	s.run(1, "policy", "apply", file, "--yes")
	s.each(slices.Concat(spread, sticky), func(m *meter) error {
		if m.by == "key" {
			res, err := send(s.urls[0], request{
				method: "PATCH", path: "/api/v1/api-keys/" + m.keys[0].id, token: s.account.token, body: object{"rate_limit": lowered(m.soldQuota).rateLimit()},
			})
			if err != nil || res.status != http.StatusOK {
				return fmt.Errorf("lower the limit: got %v, %v", res, err)
			}
		}
		<-time.After(holdsWithin) // the promise is about this time
		for range 12 {
			if res, err := s.ask(m, 1, all); err != nil || res.status != http.StatusTooManyRequests {
				return fmt.Errorf("got %v, %v", res, err)
			}
		}
		return nil
	})
}

// quotasLeaderKilled kills the leader while clients call the other nodes. Small quotas need the log for nearly every request,
// so they may get a 503. A busy customer with a large quota has allowances that last through the election.
func quotasLeaderKilled(t *testing.T) {
	s, all := startSeller(t, 3), []int{1, 2, 3}
	c := s.regular(all...)
	large := soldQuota{"large", 100_000, "month"}
	busy := &meter{soldQuota: large, by: "key", keys: []apiKey{s.newKey(1, "", large.rateLimit())}}
	leader := s.leading()
	others := allBut(leader, all...)

	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer func() { stop(); clients.Wait() }()
	warm, again := make(chan struct{}), make(chan struct{})
	// call sends a request at each tick, and calls after with the number of requests so far.
	call := func(m *meter, every time.Duration, after func(n int)) {
		clients.Go(func() {
			tick := time.NewTicker(every)
			defer tick.Stop()
			for n := 1; ctx.Err() == nil && m.passed < m.limit*9/10; n++ {
				<-tick.C
				res, err := s.ask(m, 1, others)
				if err != nil || res.status == http.StatusTooManyRequests || m == busy && res.status != http.StatusOK {
					t.Errorf("%v, after %d units: got %v, %v", m, m.passed, res, err)
				}
				after(n)
			}
		})
	}
	call(busy, 20*time.Millisecond, func(n int) {
		switch n {
		case 100:
			close(warm)
		case 150:
			close(again)
		}
	})
	<-warm
	for _, m := range c {
		call(m, 50*time.Millisecond, func(int) {})
	}
	s.end(syscall.SIGKILL, leader)
	killed := time.Now()
	s.newKey(others[0], "", ampleQuota)
	t.Logf("the log takes entries again after %v", time.Since(killed).Round(time.Millisecond))
	<-again
	stop()
	clients.Wait()
	t.Logf("the leader killed: a busy customer got %d of %d requests", busy.passed, busy.turn)
	s.start(leader)
	s.count("the leader killed under load", c, 0, all...)
}

// quotasInventedSubjects lets one organization fill all the room that it can get. Another organization keeps its debt, and
// its new customers get their quotas, both meanwhile and afterwards.
func quotasInventedSubjects(t *testing.T) {
	const room, calls = 2000, 40
	s, all := startSeller(t, 3, fmt.Sprintf("SLUICE_LIMITS__MAX_ALLOWANCES=%d", room)), []int{1, 2, 3}
	checker := s.newKey(1, "", ampleQuota)
	debtor, meanwhile := s.runIntoDebt(1, checker), s.newCustomer(1)
	inventor := (&seller{control: s.control}).newKey(1, "", ampleQuota)
	var inventing sync.WaitGroup
	defer inventing.Wait()
	for _, node := range all {
		inventing.Go(func() {
			allowed := 0
			for range calls {
				n, err := s.checkMany(node, inventor, newChecks(100)...)
				if allowed += n; err != nil {
					t.Error(err)
					return
				}
			}
			t.Logf("node%d has allowed %d of %d invented subjects", node, allowed, 100*calls)
			if allowed < room/2 {
				t.Errorf("want at least half of the room of %d", room)
			}
		})
	}
	s.count("another organization, while subjects are invented", meanwhile, 0, all...)
	inventing.Wait()
	for _, node := range all {
		if entries := s.quotaMetric(node, "entries"); entries >= room {
			t.Errorf("node%d has %.0f quotas, and no room is left", node, entries)
		}
	}
	s.count("another organization, afterwards", s.newCustomer(1), 0, all...)
	for _, node := range all {
		s.wantAllowed("another organization's new subjects", 50, node, checker, newChecks(50)...)
		s.wantDebt(node, checker, debtor)
	}
	if slices.ContainsFunc(meanwhile, func(m *meter) bool { return m.failed > 0 }) {
		t.Error("another organization got a 503")
	}
}
