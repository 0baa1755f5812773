package upgrade

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

const (
	dailyRefill = 1000
	oneDay      = 24 * time.Hour
)

// refillShop is three nodes with a movable clock, which sell credits with a daily refill.
type refillShop struct {
	harness.Control
	clock    *harness.MovableClock
	midnight time.Time // the first after the start
	backend  string
}

// movablePrograms builds the previous release and this version with a movable clock.
func movablePrograms(t *testing.T) (previous, current string) {
	return harness.BuildMovableClockFrom(t, harness.SourcesOf(t, previousCommit(t))).Program, harness.BuildMovableClock(t).Program
}

// startRefillNodes starts an empty cluster at a time.
func startRefillNodes(t *testing.T, program string, at time.Time, variables ...string) *refillShop {
	s := &refillShop{clock: &harness.MovableClock{File: t.TempDir() + "/ahead"}, midnight: at.Truncate(oneDay).Add(oneDay)}
	s.clock.Set(t, at)
	variables = append(variables, "TEST_CLOCK="+s.clock.File, "SLUICE_LIMITS__API_KEY__LIMIT=100000000",
		`SLUICE_LIMITS__POLICIES=[{ name = "credits", by = ["check"], algorithm = "balance" }]`)
	s.Control = harness.Control{T: t, Cluster: harness.NewInitCluster(t, variables...)}
	s.Program = program
	s.InitNodes(t, 3, "")
	return s
}

func openRefillShop(t *testing.T, program string) *refillShop {
	s := startRefillNodes(t, program, time.Now().UTC().Truncate(oneDay).Add(oneDay+12*time.Hour))
	s.backend = s.CreateKey(t, "backend", "--scope", "balances:*")
	return s
}

// call sends a call that must succeed, and returns the id in its response. Any goroutine may use it.
func (s *refillShop) call(node int, method, path string, body any) string {
	res, err := harness.Send(s.URLs[node%3], harness.Request{Method: method, Path: "/api/v1" + path, Key: s.backend, Body: body})
	var made struct{ ID string }
	if err != nil || res.Status >= http.StatusMultipleChoices || json.Unmarshal(res.Body, &made) != nil {
		s.T.Errorf("%s %s: got %v, %v", method, path, res, err)
	}
	return made.ID
}

// subscribe returns the path of a new balance, after a purchase or a withdrawal.
func (s *refillShop) subscribe(node int, name string, amount int) string {
	refill := harness.Object{"amount": dailyRefill, "window": "day"}
	path := "/balances/" + s.call(node, "POST", "/balances", harness.Object{"policy": "credits", "key": name, "refill": refill})
	s.grant(node, path, amount)
	return path
}

func (s *refillShop) grant(node int, balance string, amount int) {
	s.call(node, "POST", balance+"/grants", harness.Object{"amount": amount, "reference": harness.Unique("pay")})
}

func (s *refillShop) hold(node int, balance string) string {
	return "/holds/" + s.call(node, "POST", balance+"/holds", harness.Object{"amount": heldAmount, "ttl_seconds": 86400})
}

func (s *refillShop) settle(node int, hold string, cost int) {
	s.call(node, "POST", hold+"/settle", harness.Object{"cost": cost})
}

// skipTo moves the clock, and waits until every node decides at the new time.
func (s *refillShop) skipTo(at time.Time, balance string) {
	s.clock.Set(s.T, at)
	for _, url := range s.URLs {
		harness.Eventually(s.T, harness.GiveUpAfter, "the node has the new time", func() error {
			res, err := harness.Send(url, harness.Request{Path: "/api/v1" + balance, Key: s.backend})
			var reset int64
			if err == nil {
				_, err = fmt.Sscan(res.Header.Get("X-RateLimit-Reset"), &reset)
			}
			if err != nil || res.Status != http.StatusOK || reset < at.Unix()-1 {
				return fmt.Errorf("got %v with the reset %d, %v", res, reset, err)
			}
			// The reset has the limiter's clock. Balances use the cluster's time, which follows a jump later.
			var b struct {
				Grants []struct {
					ExpiresAt *time.Time `json:"expires_at"`
				}
			}
			err = json.Unmarshal(res.Body, &b)
			for _, grant := range b.Grants {
				if grant.ExpiresAt != nil && !grant.ExpiresAt.After(at) {
					return fmt.Errorf("the balance still has a grant that expires at %v", grant.ExpiresAt)
				}
			}
			return err
		})
	}
}

// wantBooks checks the debt, the holds and the open grants of balances at every node.
func (s *refillShop) wantBooks(when string, want map[string]string) {
	s.T.Helper()
	for _, url := range s.URLs {
		for path, figures := range want {
			var b struct {
				Owed, Held int64
				Grants     []struct{ Remaining int64 }
			}
			res := harness.Must(s.T, url, harness.Request{Path: "/api/v1" + path, Key: s.backend}, http.StatusOK)
			err := json.Unmarshal(res.Body, &b)
			if got := fmt.Sprintf("owed %d, held %d, grants %v", b.Owed, b.Held, b.Grants); err != nil || got != figures {
				s.T.Errorf("%s: got %s, %v; want %s", when, got, err, figures)
			}
		}
	}
}

// TestUpgrade_Refills_Long upgrades a cluster with a debtor, an open hold and refills that are due. No figure may change, whether a
// node continues with its state, replays the old log, or restores the old backup.
func TestUpgrade_Refills_Long(t *testing.T) {
	longtest.Skip(t)
	previous, current := movablePrograms(t)
	t.Parallel()
	s := openRefillShop(t, previous)
	debtor, buyer := s.subscribe(0, "debtor", -6500), s.subscribe(1, "buyer", 5000)
	var active []string
	for i := range 3 {
		active = append(active, s.subscribe(i, fmt.Sprint("active", i), -2500))
	}
	s.skipTo(s.midnight.Add(23*time.Hour), buyer)
	s.grant(0, buyer, 1) // brings the day's refill
	hold := s.hold(2, buyer)
	s.skipTo(s.midnight.Add(oneDay+time.Hour), buyer)

	// Below level 14, the idle day pays nothing.
	catchesUp := readRelease(t, previousRelease(t)).Level >= state.Level14
	owed := map[bool]int{false: 4500, true: 3500}[catchesUp]
	books := map[string]string{debtor: fmt.Sprintf("owed %d, held 0, grants []", owed), buyer: "owed 0, held 300, grants [{1000} {5000} {1}]"}
	s.wantBooks("before", books)
	backup := filepath.Join(t.TempDir(), "backup")
	s.Run(1, "backup", "make", backup)
	for i, balance := range active {
		s.Program = current
		s.Restart(i + 1)
		for at := range 3 { // both versions propose and apply commands for a debtor whose refill is due
			s.grant(i+at, balance, 400)
		}
		s.settle(i, s.hold(i+1, balance), 100)
		s.wantBooks(fmt.Sprint("node", i+1, " is new"), books)
		wantSameContents(s.Control, fmt.Sprint("node", i+1, " is new"))
	}

	s.Cluster.End(t, 3)
	states, _ := filepath.Glob(filepath.Join(filepath.Dir(s.ConfigFile(3)), "*", "state"))
	if len(states) != 1 || os.RemoveAll(states[0]) != nil {
		t.Fatalf("cannot remove the state of node3, which is in %v", states)
	}
	s.Start(3)
	wantSameContents(s.Control, "node3 has replayed the log")

	restored := startRefillNodes(t, current, time.Now().Add(s.clock.Ahead),
		"SLUICE_SECRETS__PREVIOUS_KEY_FILE="+filepath.Join(filepath.Dir(s.ConfigFile(1)), "key.secret"))
	restored.Run(1, "restore", backup)
	restored.backend = s.backend
	restored.skipTo(time.Now().Add(s.clock.Ahead), buyer)
	restored.wantBooks("restored", books)
	restored.End(syscall.SIGTERM, 1, 2, 3)

	var clock nodetest.Clock
	clock.Set(s.clock.Ahead)
	if err := raiseLevel(t, embedNodes(t, s.Cluster, 2, node.WithClock(clock.Now))); err != nil {
		t.Fatal(err)
	}
	s.wantBooks("the level has risen", books)
	s.settle(0, hold, 120) // yesterday's refill pays
	s.grant(0, debtor, 100)
	s.wantBooks("the first commands", map[string]string{
		debtor: fmt.Sprintf("owed %d, held 0, grants []", owed-100), buyer: "owed 0, held 0, grants [{1000} {5000} {1}]",
	})
	later := s.midnight.Add(4*oneDay + time.Hour)
	clock.Set(time.Until(later))
	s.skipTo(later, buyer)
	s.wantBooks("three days later", map[string]string{debtor: fmt.Sprintf("owed %d, held 0, grants []", owed-100-3*dailyRefill)})
}

// TestUpgrade_PeriodEndCostsNoMore_Long sends the same calls across a midnight to the previous release and to this version. None may
// fail, and the log may get at most a tenth more entries.
//
// It keeps the processors busy, so it runs alone. Password hashes have a low priority, and other tests' registrations would time out.
func TestUpgrade_PeriodEndCostsNoMore_Long(t *testing.T) {
	longtest.Skip(t)
	previous, current := movablePrograms(t)
	entries := map[string]int{}
	for name, program := range map[string]string{"previous": previous, "current": current} {
		t.Run(name, func(t *testing.T) { entries[name] = openRefillShop(t, program).crossMidnight() })
	}
	t.Logf("entries of the log: %v", entries)
	if 10*entries["current"] > 11*entries["previous"] {
		t.Errorf("the logs got %v entries, want at most a tenth more", entries)
	}
}

// crossMidnight returns how many entries the log gets while 1,000 balances pass a midnight. A fifth are debtors, and the others have
// holds that span it.
func (s *refillShop) crossMidnight() int {
	const customers, workers = 1000, 16
	each := func(do func(i int)) {
		var all sync.WaitGroup
		for worker := range workers {
			all.Go(func() {
				for i := worker; i < customers && !s.T.Failed(); i += workers {
					do(i)
				}
			})
		}
		all.Wait()
	}
	balances, holds := make([]string, customers), make([]string, customers)
	owes := func(i int) bool { return i%5 == 0 }
	each(func(i int) {
		if owes(i) {
			balances[i] = s.subscribe(i, fmt.Sprint("cus_", i), -1500)
			return
		}
		balances[i] = s.subscribe(i, fmt.Sprint("cus_", i), 5000)
		holds[i] = s.hold(i, balances[i])
	})
	s.skipTo(s.midnight.Add(-30*time.Second), balances[0])
	<-time.After(time.Until(s.midnight.Add(-s.clock.Ahead - 500*time.Millisecond)))
	lastIndex := func() int {
		return harness.SumOfMetric(harness.Scrape(s.T, s.Cluster, 1), "sluice_raft_last_index")
	}
	before := lastIndex()
	each(func(i int) {
		switch {
		case owes(i):
			s.grant(i, balances[i], 1000)
		case i%2 == 0:
			s.settle(i, holds[i], 100)
		}
		s.settle(i, s.hold(i+1, balances[i]), 100)
		s.grant(i, balances[i], -10)
	})
	if now := time.Now().Add(s.clock.Ahead); now.Before(s.midnight) {
		s.T.Errorf("the calls have ended at %v, before midnight", now)
	}
	return lastIndex() - before
}
