package selling

import (
	"context"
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

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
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
func stopEach(s *harness.Seller, event string, customers []harness.Customer, nodes ...int) {
	s.T.Helper()
	for i, node := range nodes {
		s.Voters(node, len(nodes))
		spend(s, customers[i], 40, nodes...)
		s.End(syscall.SIGTERM, node)
		s.Exhaust(customers[i], true, allBut(node, nodes...)...)
		s.Expect(fmt.Sprintf("%s, node%d stopped", event, node), customers[i], 1)
		s.Start(node)
	}
}

// wantAllowed requires that so many of the checks are allowed.
func wantAllowed(s *harness.Seller, what string, want, node int, key harness.APIKey, checks ...harness.Object) {
	s.T.Helper()
	if got, err := s.CheckMany(node, key, checks...); err != nil || got != want {
		s.T.Errorf("%s: %d of %d checks are allowed at node%d, want %d; %v", what, got, len(checks), node, want, err)
	}
}

// newChecks returns n checks with new keys and a limit of 1 a month.
func newChecks(n int) (checks []harness.Object) {
	for range n {
		checks = append(checks, harness.MonthlyCheck(harness.Unique("subject"), 1))
	}
	return checks
}

func quotasRestarts(t *testing.T) {
	s, all := harness.StartSeller(t, 3), []int{1, 2, 3}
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
		c := regularCustomer(s, all...)
		s.End(event.sig, event.nodes...)
		s.Start(event.nodes...)
		s.Count(event.name, c, 0, all...)
	}

	checker := s.NewKey(1, "", harness.AmpleQuota)
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		c := regularCustomer(s, all...)
		event := fmt.Sprintf("one node %v", sig)
		s.End(sig, 3)
		s.Exhaust(c, true, 1, 2)
		s.Expect(event, c, 1)
		wantAllowed(s, event+", first requests", 30, 1, checker, newChecks(30)...)
		s.Start(3)
		s.Count(event+" and back", c, 0, all...)
	}
}

func quotasPowerCuts(t *testing.T) {
	s, all := harness.StartSeller(t, 3), []int{1, 2, 3}
	var c harness.Customer
	for _, nodes := range [][]int{{2}, all} {
		event := fmt.Sprintf("power cut on %d of 3 nodes", len(nodes))
		c = regularCustomer(s, all...)
		s.CutPower(nodes...)
		s.Start(nodes...)
		s.Count(event, c, len(nodes), all...)
		if !slices.ContainsFunc(c, func(m *harness.Meter) bool { return m.Passed < m.Limit }) {
			t.Errorf("%s: nothing is lost, so the nodes have kept their files", event)
		}
	}
	s.Count("a new customer after the power cut", s.NewCustomer(1), 0, all...)

	for _, m := range c {
		if m.Passed = 0; m.By == "key" {
			s.Run(1, "limits", "reset", m.Keys[0].ID)
		} else {
			s.Run(1, "limits", "reset", m.Keys[0].ID, "--policy", m.Name)
		}
	}
	s.Count("a reset after the power cut", c, 0, all...)
}

func quotasMembers(t *testing.T) {
	s := harness.StartSeller(t, 3)
	c := regularCustomer(s, 1, 2, 3)
	s.Join(t, 1)
	s.Join(t, 1)
	s.Voters(1, 5)
	spend(s, c, 60, 1, 2, 3, 4, 5)
	later := []harness.Customer{regularCustomer(s, 1, 2, 3), regularCustomer(s, 1, 2, 3), regularCustomer(s, 1, 2, 3)}
	removeNode(s.Control, 1, 4)
	s.Voters(4, 4)
	removeNode(s.Control, 2, 4)
	s.Count("3 to 5 to 3 nodes", c, 0, 3, 4, 5)

	s.Join(t, 4)
	s.Voters(4, 4)
	removeNode(s.Control, 3, 4)
	stopEach(s, "all machines replaced", later, 4, 5, 6)
}

func quotasGrownFromOne(t *testing.T) {
	s := harness.StartSeller(t, 1)
	customers := []harness.Customer{regularCustomer(s, 1), regularCustomer(s, 1), regularCustomer(s, 1)}
	s.Join(t, 1)
	s.Join(t, 1)
	stopEach(s, "1 grown to 3", customers, 1, 2, 3)
}

func quotasLostDisks(t *testing.T) {
	s := harness.StartSeller(t, 3)
	c := regularCustomer(s, 1, 2, 3)
	s.End(syscall.SIGKILL, 3)
	if err := os.RemoveAll(filepath.Join(s.Dir, "node3")); err != nil {
		t.Fatal(err)
	}
	s.Leading()
	s.Run(1, "cluster", "remove", "node3")
	s.Join(t, 1)
	s.Voters(1, 3)
	s.Count("a disk lost", c, 1, 1, 2, 4)

	// The leader survives. Another node might lack the last entries, and their units would pass again.
	c = regularCustomer(s, 1, 2, 4)
	survivor := s.Leading()
	s.End(syscall.SIGKILL, allBut(survivor, 1, 2, 4)...)
	s.End(syscall.SIGTERM, survivor)
	s.Run(survivor, "cluster", "recover", "--yes", "--dead-since", time.Now().UTC().Format(time.RFC3339Nano))
	s.Start(survivor)
	nodes := []int{survivor, s.Join(t, survivor), s.Join(t, survivor)}
	s.Count("recovery from a lost majority", c, 2, nodes...)
	s.Count("a new customer after the recovery", s.NewCustomer(survivor), 0, nodes...)
}

func quotasRestore(t *testing.T) {
	secret, _, err := harness.Offline(t, "secret", "new")
	if err != nil {
		t.Fatal(err)
	}
	sameKey, all := "SLUICE_SECRETS__KEY="+strings.TrimSpace(secret), []int{1, 2, 3}
	from := harness.StartSeller(t, 3, sameKey)
	checker := from.NewKey(1, "", harness.AmpleQuota)
	debtor := from.RunIntoDebt(3, checker)
	c, file := regularCustomer(from, all...), filepath.Join(t.TempDir(), "backup")
	from.Run(2, "backup", file)
	var atBackup harness.Customer
	for _, m := range c {
		then := *m
		atBackup = append(atBackup, &then)
	}

	spend(from, c, 60, all...)
	from.Run(1, "restore", file, "--force", "--yes-replace", from.ClusterID(1))
	from.Count("restore into the same cluster", c, 0, all...)
	from.Stop()

	into := harness.StartSeller(t, 3, sameKey)
	into.Run(1, "restore", file)
	into.Count("restore into a new cluster, without what was spent after the backup", atBackup, 0, all...)
	into.WantDebt(2, checker, debtor)
}

// quotasLoweredLimit lowers each limit to one unit less than was spent, while the nodes have allowances and unreported counts.
func quotasLoweredLimit(t *testing.T) {
	s, all := harness.StartSeller(t, 3), []int{1, 2, 3}
	spread, sticky := s.NewCustomer(1), s.NewCustomer(1)
	spend(s, sticky, 30, 3)
	spend(s, spread, 30, all...)
	lowered := func(q harness.SoldQuota) harness.SoldQuota {
		return harness.SoldQuota{Name: q.Name, Limit: q.Limit*30/100 - 1, Window: q.Window}
	}
	var policies []string
	for _, q := range harness.SoldQuotas {
		policies = slices.Concat(policies, []string{"[[limits.policies]]"}, lowered(q).Policy())
	}
	file := filepath.Join(t.TempDir(), "lower.toml")
	harness.WriteExample(t, file, strings.Join(policies, "\n"))
	s.Run(1, "settings", "apply", file, "--yes", "--prune")
	s.Each(slices.Concat(spread, sticky), func(m *harness.Meter) error {
		if m.By == "key" {
			res, err := harness.Send(s.URLs[0], harness.Request{
				Method: "PATCH", Path: "/api/v1/api-keys/" + m.Keys[0].ID, Token: s.Account.Token, Body: harness.Object{"rate_limit": lowered(m.SoldQuota).RateLimit()},
			})
			if err != nil || res.Status != http.StatusOK {
				return fmt.Errorf("lower the limit: got %v, %v", res, err)
			}
		}
		<-time.After(harness.HoldsWithin) // the promise is about this time
		for range 12 {
			if res, err := s.Ask(m, 1, all); err != nil || res.Status != http.StatusTooManyRequests {
				return fmt.Errorf("got %v, %v", res, err)
			}
		}
		return nil
	})
}

// quotasLeaderKilled kills the leader while clients call the other nodes. Small quotas need the log for nearly every request,
// so they may get a 503. A busy customer with a large quota has allowances that last through the election.
func quotasLeaderKilled(t *testing.T) {
	s, all := harness.StartSeller(t, 3), []int{1, 2, 3}
	c := regularCustomer(s, all...)
	large := harness.SoldQuota{Name: "large", Limit: 100_000, Window: "month"}
	busy := &harness.Meter{SoldQuota: large, By: "key", Keys: []harness.APIKey{s.NewKey(1, "", large.RateLimit())}}
	leader := s.Leading()
	others := allBut(leader, all...)

	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer func() { stop(); clients.Wait() }()
	warm, again := make(chan struct{}), make(chan struct{})
	// call sends a request at each tick, and calls after with the number of requests so far.
	call := func(m *harness.Meter, every time.Duration, after func(n int)) {
		clients.Go(func() {
			tick := time.NewTicker(every)
			defer tick.Stop()
			for n := 1; ctx.Err() == nil && m.Passed < m.Limit*9/10; n++ {
				<-tick.C
				res, err := s.Ask(m, 1, others)
				if err != nil || res.Status == http.StatusTooManyRequests || m == busy && res.Status != http.StatusOK {
					t.Errorf("%v, after %d units: got %v, %v", m, m.Passed, res, err)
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
	s.End(syscall.SIGKILL, leader)
	killed := time.Now()
	s.NewKey(others[0], "", harness.AmpleQuota)
	t.Logf("the log takes entries again after %v", time.Since(killed).Round(time.Millisecond))
	<-again
	stop()
	clients.Wait()
	t.Logf("the leader killed: a busy customer got %d of %d requests", busy.Passed, busy.Turn)
	s.Start(leader)
	s.Count("the leader killed under load", c, 0, all...)
}

// quotasInventedSubjects lets one organization fill all the room that it can get. Another organization keeps its debt, and
// its new customers get their quotas, both meanwhile and afterwards.
func quotasInventedSubjects(t *testing.T) {
	const room, calls = 2000, 40
	s, all := harness.StartSeller(t, 3, fmt.Sprintf("SLUICE_LIMITS__MAX_ALLOWANCES=%d", room)), []int{1, 2, 3}
	checker := s.NewKey(1, "", harness.AmpleQuota)
	debtor, meanwhile := s.RunIntoDebt(1, checker), s.NewCustomer(1)
	inventor := (&harness.Seller{Control: s.Control}).NewKey(1, "", harness.AmpleQuota)
	var inventing sync.WaitGroup
	defer inventing.Wait()
	for _, node := range all {
		inventing.Go(func() {
			allowed := 0
			for range calls {
				n, err := s.CheckMany(node, inventor, newChecks(100)...)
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
	s.Count("another organization, while subjects are invented", meanwhile, 0, all...)
	inventing.Wait()
	for _, node := range all {
		if entries := quotaMetric(s, node, "entries"); entries >= room {
			t.Errorf("node%d has %.0f quotas, and no room is left", node, entries)
		}
	}
	s.Count("another organization, afterwards", s.NewCustomer(1), 0, all...)
	for _, node := range all {
		wantAllowed(s, "another organization's new subjects", 50, node, checker, newChecks(50)...)
		s.WantDebt(node, checker, debtor)
	}
	if slices.ContainsFunc(meanwhile, func(m *harness.Meter) bool { return m.Failed > 0 }) {
		t.Error("another organization got a 503")
	}
}
