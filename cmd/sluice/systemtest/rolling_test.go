package systemtest

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"sluice/limiter/longtest"
)

// steadyClient sends evenly spaced checks, at 90 % of its limit.
type steadyClient struct {
	check         object
	window        time.Duration
	perWindow     int
	sent, refused int
}

// run sends until stop is closed. The function ask sends one check, and reports whether it was allowed. If the machine stalls, the
// client does not catch up, so it never has more than perWindow checks in a window.
func (c *steadyClient) run(stop <-chan struct{}, ask func(check object) bool) {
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

// waitCleanStatus waits until the status at the first node shows no problem.
func (c control) waitCleanStatus() {
	c.t.Helper()
	eventually(c.t, 3*readyWithin, "the status is clean", func() error {
		if stdout, stderr, err := c.command(c.t, 1, "cluster", "status"); err != nil {
			return fmt.Errorf("%w: %s%s", err, stdout, stderr)
		}
		return nil
	})
}

// TestRestart_RollingRefusesNobody_Long restarts three nodes as docs/operate/nodes.md says. They are down for 4, 8 and 12 seconds.
// No steady client is refused, and a real Prometheus fires no alert. Then each node is killed in turn.
func TestRestart_RollingRefusesNobody_Long(t *testing.T) {
	longtest.Skip(t)
	program := needProgram(t, "prometheus")
	t.Parallel()
	s := startSeller(t, 3, "SLUICE_LIMITS__ANONYMOUS__WINDOW="+longWindow(), "SLUICE_LIMITS__ANONYMOUS__LIMIT=100")
	key := s.newKey(1, "", ampleQuota)
	s.waitCleanStatus()
	waitScrapes, wantNoAlert := s.watchAlerts(program)
	var down atomic.Int64
	endLightLoad := s.sendLightLoad(key, &down)
	defer endLightLoad()
	ask := func(check object) bool {
		node := 1 + rand.IntN(3)
		if node == int(down.Load()) {
			node = 1 + (node+rand.IntN(2))%3
		}
		allowed, err := s.checkMany(node, key, check)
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
					check:  object{"key": unique("steady"), "limit": r.limit, "window_seconds": r.seconds, "algorithm": algorithm},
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
		s.end(syscall.SIGTERM, node)
		stopped := time.Since(stopping)
		if node == 1 {
			begin() // these clients are new to the stopped node
		}
		<-time.After(time.Duration(node) * 4 * time.Second) // the time for which the node is down
		starting := time.Now()
		s.start(node)
		down.Store(0)
		s.waitCleanStatus()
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
	s.killInTurn()
}

// killInTurn spends 20 of an anonymous limit of 100, then kills each node and starts it again. At least 60 of the other 80 must pass.
func (c control) killInTurn() {
	t := c.t
	r := request{path: "/api/v1/auth/verify", address: newAddress()}
	for i := range 20 {
		if !passes(t, c.urls[i%3], r) {
			t.Fatalf("request %d of the first twenty is refused", i+1)
		}
	}
	for node := 1; node <= 3; node++ {
		c.end(syscall.SIGKILL, node)
		c.startNode(t, node)
		c.waitReadyz(t, node, 2*readyWithin)
	}
	admitted, refused := 0, 0
	for i := 0; refused < 12; i++ {
		if passes(t, c.urls[i%3], r) {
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
