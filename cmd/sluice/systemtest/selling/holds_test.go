package selling

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

const (
	holdLoops    = 8
	holdUnits    = 300
	holdCost     = 7
	retryWithin  = 5 * time.Second
	attemptLimit = time.Second // after which a client tries the next node
)

// holdSeller is a backend that holds and settles at any node, and retries as the clients do.
type holdSeller struct {
	harness.Control
	backend, key, balance string

	preferred         atomic.Int32 // the node that gets each first attempt
	settled, replayed atomic.Int64
	mu                sync.Mutex
	longestWait       time.Duration // from a call's first 409, which shows that there is a leader, to its hold
}

// TestHolds_SurviveTheirNodes_Long kills and pauses the node that eight loops of holds use, as leader and as follower.
func TestHolds_SurviveTheirNodes_Long(t *testing.T) {
	longtest.Skip(t)
	harness.Binary()
	t.Parallel()
	c := harness.StartInitCluster(t, 3, "SLUICE_LIMITS__API_KEY__LIMIT=100000000", "SLUICE_LIMITS__ANONYMOUS__LIMIT=100000",
		`SLUICE_LIMITS__POLICIES=[{ name = "credits", by = ["owner"], algorithm = "balance" }]`)
	s := &holdSeller{Control: harness.Control{Cluster: c, T: t}}
	s.backend = c.CreateKey(t, "backend", "--scope", "balances:*", "--scope", "tokens:introspect")
	s.key = c.CreateKey(t, "acme", "--owner", "acme")
	s.preferred.Store(1)
	s.balance = "/balances/" + s.call("POST", "/balances", harness.Object{"policy": "credits", "owner": "acme"}, "").Field(t, "id")
	s.call("POST", s.balance+"/grants", harness.Object{"amount": 1_000_000_000, "reference": "pay_1"}, "")

	running, stop := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	defer loops.Wait()
	defer stop()
	for i := range holdLoops {
		loops.Go(func() { s.keepHolding(running, i%2 == 0) })
	}
	const faults = 8
	for round := range faults {
		victim := s.Leading()
		if round%2 == 1 {
			victim = otherNodes(victim)[0]
		}
		s.preferred.Store(int32(victim))
		s.awaitSettlements(25)
		pauses := round >= 6
		if pauses {
			s.Signal(syscall.SIGSTOP, victim)
			defer s.Signal(syscall.SIGCONT, victim) // a paused node cannot stop after a failure
		} else {
			s.End(syscall.SIGKILL, victim)
		}
		s.awaitSettlements(3 * holdLoops)
		if pauses {
			s.Signal(syscall.SIGCONT, victim)
			s.WaitReadyz(t, victim, harness.GiveUpAfter)
		} else {
			s.Start(victim)
		}
	}
	stop()
	loops.Wait()

	harness.Eventually(t, harness.UsagePatience, "each hold is billed once, and none stays", func() error {
		var got struct{ Spent, Held int64 }
		if err := json.Unmarshal(s.call("GET", s.balance, nil, "").Body, &got); err != nil || got.Spent != holdCost*s.settled.Load() || got.Held != 0 {
			return fmt.Errorf("got %+v, %v; want %d spent", got, err, holdCost*s.settled.Load())
		}
		return nil
	})
	t.Logf("%d holds through %d faults; %d were replayed, and the longest conflict took %v", s.settled.Load(), faults, s.replayed.Load(), s.longestWait)
	if s.replayed.Load() == 0 || s.longestWait > retryWithin {
		t.Errorf("want some replayed holds, each within %v", retryWithin)
	}
}

func (s *holdSeller) awaitSettlements(count int64) {
	s.T.Helper()
	want := s.settled.Load() + count
	longtest.WaitUntil(s.T, harness.UsagePatience, "further holds are settled", func() bool { return s.settled.Load() >= want || s.T.Failed() })
}

// keepHolding opens and settles holds until ctx ends, by keys/verify or at the balance.
func (s *holdSeller) keepHolding(ctx context.Context, verifies bool) {
	path, body := s.balance+"/holds", harness.Object{"amount": holdUnits, "on_expiry": "charge"}
	if verifies {
		path, body = "/keys/verify", harness.Object{"credential": s.key, "hold": holdUnits}
	}
	for ctx.Err() == nil && !s.T.Failed() {
		res := s.call("POST", path, body, harness.Unique("hold"))
		var got struct {
			ID     string
			HoldID string `json:"hold_id"`
		}
		if err := json.Unmarshal(res.Body, &got); err != nil || got.ID+got.HoldID == "" {
			s.T.Errorf("got %v, want a hold", res)
			return
		}
		if res.Header.Get("Idempotency-Replayed") != "" {
			s.replayed.Add(1)
		}
		s.call("POST", "/holds/"+got.ID+got.HoldID+"/settle", harness.Object{"cost": holdCost}, "")
		s.settled.Add(1)
	}
}

// call tries the nodes in turn until one has decided. once is the Idempotency-Key, or "".
func (s *holdSeller) call(method, path string, body any, once string) harness.Response {
	r := harness.Request{
		Method: method, Path: "/api/v1" + path, Key: s.backend, Body: body,
		Client: &http.Client{Timeout: attemptLimit, Transport: harness.PlainClient.Transport},
	}
	if once != "" {
		r.Header = map[string]string{"Idempotency-Key": once}
	}
	var firstConflict time.Time
	retry := time.NewTicker(50 * time.Millisecond)
	defer retry.Stop()
	for node, began := int(s.preferred.Load()), time.Now(); ; node = node%3 + 1 {
		res, err := harness.Send(s.URLs[node-1], r)
		conflict := res.Status == http.StatusConflict && once != ""
		if conflict && firstConflict.IsZero() {
			firstConflict = time.Now()
		}
		undecided := err != nil || conflict || res.Status == http.StatusServiceUnavailable
		if undecided && time.Since(began) < 30*time.Second {
			<-retry.C
			continue
		}
		if err != nil || res.Status >= http.StatusBadRequest {
			s.T.Errorf("%s %s: got %v, %v", method, path, res, err)
		}
		if !firstConflict.IsZero() {
			s.mu.Lock()
			s.longestWait = max(s.longestWait, time.Since(firstConflict))
			s.mu.Unlock()
		}
		return res
	}
}
