package systemtest

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// steadyClient sends evenly spaced checks, at 90 % of its limit.
type steadyClient struct {
	check         harness.Object
	window        time.Duration
	perWindow     int
	sent, refused int
}

// run sends until stop is closed. The function ask sends one check, and reports whether it was allowed. If the machine stalls, the
// client does not catch up, so it never has more than perWindow checks in a window.
func (c *steadyClient) run(stop <-chan struct{}, ask func(check harness.Object) bool) {
	answered := make([]time.Time, c.perWindow)
	pace := time.NewTicker(c.window / time.Duration(c.perWindow))
	defer pace.Stop()
	for ; ; c.sent++ {
		earlier := &answered[c.sent%c.perWindow]
		select {
		case <-time.After(time.Until(earlier.Add(c.window))):
		case <-stop:
			return
		}
		if !ask(c.check) {
			c.refused++
		}
		*earlier = time.Now()
		select {
		case <-pace.C:
		case <-stop:
			c.sent++
			return
		}
	}
}

// TestRestart_RollingRefusesNobody_Long restarts three nodes as docs/operate/nodes.md says. They are down for 4, 8 and 12 seconds.
// No steady client is refused, and a real Prometheus fires no alert. Then each node is killed in turn.
func TestRestart_RollingRefusesNobody_Long(t *testing.T) {
	longtest.Skip(t)
	program := harness.NeedProgram(t, "prometheus")
	t.Parallel()
	s := harness.StartSeller(t, 3, "SLUICE_LIMITS__ANONYMOUS__WINDOW="+harness.LongWindow(), "SLUICE_LIMITS__ANONYMOUS__LIMIT=100")
	key := s.NewKey(1, "", harness.AmpleQuota)
	s.WaitCleanStatus()
	waitScrapes, wantNoAlert := watchAlerts(s.Control, program)
	var down atomic.Int64
	endLightLoad := sendLightLoad(s, key, &down)
	defer endLightLoad()
	ask := func(check harness.Object) bool {
		node := 1 + rand.IntN(3)
		if node == int(down.Load()) {
			node = 1 + (node+rand.IntN(2))%3
		}
		allowed, err := s.CheckMany(node, key, check)
		if err != nil {
			t.Errorf("%v at node%d: %v", check, node, err)
		} else if allowed == 0 {
			t.Logf("%s: %v is refused at node%d", time.Now().UTC().Format(time.StampMilli), check, node)
		}
		return allowed == 1
	}
	var clients []*steadyClient
	var running sync.WaitGroup
	stop := make(chan struct{})
	end := sync.OnceFunc(func() { close(stop); running.Wait() })
	defer end()
	begin := func() {
		for _, algorithm := range []string{"fixed_window", "sliding_window", "token_bucket"} {
			for _, r := range []struct{ limit, seconds int }{{20, 1}, {100, 60}, {10, 60}} {
				c := &steadyClient{
					check:  harness.Object{"key": harness.Unique("steady"), "limit": r.limit, "window_seconds": r.seconds, "algorithm": algorithm},
					window: time.Duration(r.seconds) * time.Second, perWindow: r.limit * 9 / 10,
				}
				clients = append(clients, c)
				running.Go(func() { c.run(stop, ask) })
			}
		}
	}
	begin()
	for node := 1; node <= 3; node++ {
		<-time.After(3 * time.Second) // as an operator waits
		down.Store(int64(node))
		stopping := time.Now()
		s.End(syscall.SIGTERM, node)
		stopped := time.Since(stopping)
		if node == 1 {
			begin() // these clients are new to the stopped node
		}
		<-time.After(time.Duration(node) * 4 * time.Second) // the time for which the node is down
		starting := time.Now()
		s.Start(node)
		down.Store(0)
		s.WaitCleanStatus()
		t.Logf("node%d: stopped in %v, clean status %v after its start", node, stopped, time.Since(starting))
	}
	waitScrapes()
	end()
	endLightLoad()
	sent := 0
	for _, c := range clients {
		if sent += c.sent; c.refused > 0 || c.sent < 5 {
			t.Errorf("%v: %d of %d refused", c.check, c.refused, c.sent)
		}
	}
	t.Logf("%d checks", sent)
	wantNoAlert()
	killInTurn(s.Control)
}

// killInTurn spends 20 of an anonymous limit of 100, then kills each node and starts it again. At least 60 of the other 80 must pass.
func killInTurn(c harness.Control) {
	t := c.T
	r := harness.Request{Path: "/api/v1/health", Address: harness.NewAddress()}
	for i := range 20 {
		if !harness.Passes(t, c.URLs[i%3], r) {
			t.Fatalf("request %d of the first twenty is refused", i+1)
		}
	}
	for node := 1; node <= 3; node++ {
		c.End(syscall.SIGKILL, node)
		c.StartNode(t, node)
		c.WaitReadyz(t, node, 2*harness.ReadyWithin)
	}
	admitted, refused := 0, 0
	for i := 0; refused < 12; i++ {
		if harness.Passes(t, c.URLs[i%3], r) {
			admitted++
			refused = 0
		} else {
			refused++
		}
	}
	t.Logf("20 before the kills, %d after them", admitted)
	if admitted > 80 || admitted < 60 {
		t.Errorf("%d more passed after the kills, want 60 to 80", admitted)
	}
}
