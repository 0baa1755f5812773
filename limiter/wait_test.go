package limiter

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
)

// A node that joined in the midst of a window has nothing there. Its first request passes, though an answer takes longer than requests
// wait for shares: most of the limit is there.
func TestGuest_FirstRequestPasses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openCluster(t, 1, nil)
		c.delay = 20 * time.Millisecond
		c.names = append(c.names, "guest")
		c.state = State{HorizonMillis: sim.TestStart + 7_200_000, Rosters: []Roster{
			{Index: 1, Nodes: c.names[:1]}, {Index: 2, FromMillis: sim.TestStart + 7_200_000, Nodes: c.names},
		}}
		c.node(0).SetState(c.state)
		guest := c.open(t, 1, nil)
		rule := Rule{Limit: 1000, Window: 3600, Algorithm: SlidingWindow}
		if o, v := take(guest, rule, "s", 1); o != Admitted {
			t.Errorf("the first request: %v %+v", o, v)
		}
		// What is used up is refused as soon as that is known.
		take(c.node(0), rule, "used", 1000)
		waitFor(t, "the news", func() error {
			if v := guest.Peek(Charge{Bucket: guest.Bucket("p", rule, []byte("used")), Rule: rule, Cost: 1}); v.Outcome == Admitted {
				return errors.New("it counts on the others")
			}
			return nil
		})
		waits := guest.Stats().Waits
		if o, v := take(guest, rule, "used", 1); o != Refused || guest.Stats().Waits != waits {
			t.Errorf("nothing is left: %v %+v", o, v)
		}
	})
}

func TestLimiter_SlowNetwork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openCluster(t, 0, nil)
		c.delay, c.names = 15*time.Millisecond, []string{"a", "b", "c"}
		c.state.Rosters[0].Nodes = c.names
		for i := range c.names {
			c.open(t, i, nil)
		}
		for _, rule := range []Rule{{Algorithm: FixedWindow}, {Algorithm: SlidingWindow}, {Algorithm: TokenBucket, Burst: 5}} {
			rule.Limit, rule.Window = 5, 3600
			for i := range 6 {
				if o, v := take(c.node(0), rule, "s", 1); (o == Admitted) != (i < 5) {
					t.Errorf("%+v, request %d: %+v", rule, i+1, v)
				}
			}
		}
	})
}

func TestWait_OneTenantCannotFillASharedQueue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openCluster(t, 0, nil)
		c.delay, c.names = 5*time.Millisecond, []string{"a", "b", "c"}
		c.state.Rosters[0].Nodes = c.names
		for i := range c.names {
			c.open(t, i, nil)
		}
		l, rl := c.node(0), Rule{Limit: 30_000, Window: 3600, Algorithm: FixedWindow}
		request := func(tenant Tenant) Outcome {
			return l.Take([]Charge{
				{Bucket: l.Bucket("key", rl, []byte{byte(tenant)}), Rule: rl, Cost: 1, Tenant: tenant},
				{Bucket: l.Bucket("p", rl, []byte("route")), Rule: rl, Cost: 1},
			}, make([]Verdict, 2))
		}
		take(l, rl, "route", 10_000) // the node's whole share
		var flood sync.WaitGroup
		for range table.MaxWaiters {
			flood.Go(func() { request(1) })
		}
		synctest.Wait()
		if o := request(2); o != Admitted {
			t.Errorf("another tenant's request has the outcome %d, want it admitted", o)
		}
		if flood.Wait(); len(l.sharing.of) != 0 {
			t.Errorf("requests still count as waiting: %v", l.sharing.of)
		}
	})
}
