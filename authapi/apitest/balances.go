package apitest

import (
	"context"
	"crypto/rand"
	"sync"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/apitest/limitstest"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/limiter/quota/balance"
	"sluice/raftfsm/state"
)

// Balance returns a policy for balances.
func Balance(name string, by policy.Dimension) policy.Policy {
	return PolicyBy(name, limiter.Rule{Algorithm: limiter.Balance}, by)
}

// Slots returns a policy for slots.
func Slots(name string, limit int64, by ...policy.Dimension) policy.Policy {
	return PolicyBy(name, limiter.Rule{Algorithm: limiter.Slots, Limit: limit}, by...)
}

// UseLog gives a configuration from [NewConfig] the limiter that a node has. Its quotas, balances and slots are in the
// fake cluster's log. [Start] calls it if the settings have such a limit.
func UseLog(tb testing.TB, c *authapi.Config, change ...func(*limiter.Config)) *limitstest.Real {
	tb.Helper()
	cluster := c.Cluster.(*authtest.Cluster)
	cfg := limiter.Config{NodeID: "a", Incarnation: 1, Clock: c.Clock, ReadQuotas: cluster.Quota, OtherQuotas: cluster.OtherQuotas}
	for _, f := range change {
		f(&cfg)
	}
	l, err := limiter.Open(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	horizon := Epoch.AddDate(100, 0, 0).UnixMilli()
	if err := cluster.FollowQuotas(horizon, l.QuotaLog().Applied); err != nil {
		tb.Fatal(err)
	}
	l.SetState(limiter.State{HorizonMillis: horizon, Rosters: []limiter.Roster{{Index: 1, Nodes: []string{"a"}}}})
	ctx, cancel := context.WithCancel(context.Background())
	var loop sync.WaitGroup
	loop.Go(func() {
		l.QuotaLog().Sync(ctx, func(ctx context.Context, data []byte) {
			if _, err := cluster.Propose(ctx, [16]byte{}, state.SyncQuotas{Node: "a", Sync: data}); err != nil {
				time.Sleep(10 * time.Millisecond) // as a node pauses before it retries
			}
		})
	})
	tb.Cleanup(func() {
		cancel()
		loop.Wait()
		if err := l.Close(); err != nil {
			tb.Error(err)
		}
	})
	cluster.Clock.OnAdvance = func() { awaitClock(tb, l) }
	limits := limitstest.NewReal(l)
	c.Limits = limits
	return limits
}

// Grant adds units to a balance, which it creates if necessary.
func (e *API) Grant(name quota.BalanceName, amount int64) {
	e.T.Helper()
	Grant(e.T, e.Cluster, name, amount)
}

// Grant is [API.Grant] without a listener.
func Grant(tb testing.TB, cluster *authtest.Cluster, name quota.BalanceName, amount int64) {
	tb.Helper()
	for _, change := range []quota.BalanceChange{{Name: name, Create: true}, {Name: name, Grant: &quota.NewGrant{Reference: rand.Text(), Amount: amount}}} {
		cmd := state.ChangeBalance{Actor: state.Actor{Operator: true}, Change: quota.Encode(change)}
		if result, err := cluster.Propose(tb.Context(), [16]byte([]byte(rand.Text())), cmd); err != nil || result.Refused != "" {
			tb.Fatalf("grant to %+v: %q, %v", name, result.Refused, err)
		}
	}
}

// Statement returns the exact figures of a balance. The server needs [UseLog].
func (e *API) Statement(name quota.BalanceName) balance.Statement {
	view := policy.LimiterOf(e.limits).QuotaLog().Explain(name.ID(), limiter.BucketID{}, limiter.Rule{})
	s, _ := view.Record.BalanceStatement(&view.Book, e.now().UnixMilli(), []quota.View{*view})
	return s
}

// awaitClock waits until l has followed a jump of the clock. It decides no rate until it has raised its high-water mark
// in the background.
func awaitClock(tb testing.TB, l *limiter.Limiter) {
	deadline := time.Now().Add(Timeout)
	for tick := time.Tick(time.Millisecond); l.Stats().Held; <-tick {
		if time.Now().After(deadline) {
			tb.Error("the limiter has not followed the clock")
			return
		}
	}
}
