package edge_test

import (
	"fmt"
	"io"
	"net/http"
	"runtime"
	"sync/atomic"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// waitingWays has a function for each way in. It sends a request with a key, and returns the status.
var waitingWays = map[string]func(e *apitest.API, key string) int{
	"gateway": func(e *apitest.API, key string) int {
		return e.Do("GET", "/api/v1/events", "", "X-API-Key", key).Status
	},
	"check": func(e *apitest.API, key string) int { return e.Verify("X-API-Key", key).Status },
	"API": func(e *apitest.API, key string) int {
		return e.Do("GET", "/api/v1/auth/me", "", "X-API-Key", key).Status
	},
	"gRPC": func(e *apitest.API, key string) int {
		headers := []web.HeaderPair{{Name: "x-api-key", Value: key}}
		return e.Server.Edge.CheckDescribed(&edge.Description{Method: "GET", Host: "a", Path: "/api/v1/events", Headers: headers}).Status
	},
}

func serveNothing(http.ResponseWriter, *http.Request) {}

// A stale node catches up while the request waits. What it learns then decides the request.
func TestWait_JudgesByTheRenewedState(t *testing.T) {
	t.Parallel()
	for name, send := range waitingWays {
		for _, revoked := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, revoked: %v", name, revoked), func(t *testing.T) {
				e := apitest.StartGateway(t, serveNothing, nil)
				var stored state.APIKey
				key := e.PutKey(func(k *state.APIKey) { stored = *k }, "events:read")
				want := http.StatusOK
				if revoked {
					stored.RevokedAt, want = apitest.Epoch.UnixMilli(), http.StatusUnauthorized
				}
				e.Cluster.OnCatchUp = func() {
					e.Cluster.PutKey(stored)
					e.Cluster.Stale.Store(false)
				}
				if got := send(e, key); got != http.StatusOK {
					t.Fatalf("before: got %d", got)
				}
				e.Cluster.Stale.Store(true)
				if got := send(e, key); got != want {
					t.Errorf("got %d, want %d", got, want)
				}
			})
		}
	}
}

// undecidedOnce is a limiter whose next decision is undecided, once a reason is set.
type undecidedOnce struct {
	policy.Limits
	reason atomic.Uint32
	cost   int64 // unless it is 0, other costs are decided
}

func (l *undecidedOnce) Take(charges []limiter.Charge, verdicts []limiter.Verdict) limiter.Outcome {
	var reason limiter.Reason
	if l.cost == 0 || l.cost == charges[0].Cost {
		reason = limiter.Reason(l.reason.Swap(0))
	}
	if reason == 0 {
		return l.Limits.Take(charges, verdicts)
	}
	for i := range charges {
		verdicts[i] = limiter.Verdict{Outcome: limiter.Undecided, Reason: reason}
	}
	return limiter.Undecided
}

func TestWait_ForTheLimiter(t *testing.T) {
	t.Parallel()
	for name, send := range waitingWays {
		t.Run(name, func(t *testing.T) {
			limits := new(undecidedOnce)
			e := apitest.StartGateway(t, serveNothing, func(c *authapi.Config, _ *route.Route) { limits.Limits, c.Limits = c.Limits, limits })
			key := e.PutKey(nil, "events:read")
			for reason, want := range map[limiter.Reason]int{limiter.ReasonMark: 200, limiter.ReasonHorizon: 200, limiter.ReasonRoom: 503} {
				limits.reason.Store(uint32(reason))
				if got := send(e, key); got != want {
					t.Errorf("%v: got %d, want %d", reason, got, want)
				}
			}
			if got := e.Verify("X-API-Key", key).Header.Get("X-RateLimit-Remaining"); got != "997" {
				t.Errorf("%s units remain, want 997: each admitted request pays once", got)
			}
		})
	}
}

// TryTake leaves each decision to Take.
func (l *undecidedOnce) TryTake([]limiter.Charge, []limiter.Verdict) (limiter.Outcome, bool) {
	return 0, true
}

func TestWait_CheckAPI(t *testing.T) {
	t.Parallel()
	limits := &undecidedOnce{cost: 7}
	e := apitest.Start(t, func(c *authapi.Config) { limits.Limits, c.Limits = c.Limits, limits })
	limits.reason.Store(uint32(limiter.ReasonHorizon))
	a := e.Send("POST", "/api/v1/limits/check", e.PutKey(nil, "limits:check"), apitest.Object{"key": "a", "limit": 10, "window_seconds": 60, "cost": 7})
	if got := a.Object(t); got["allowed"] != true || got["remaining"] != 3.0 || limits.reason.Load() != 0 {
		t.Errorf("got %v, want one charge after one undecided attempt", got)
	}
}

// A hold needs the claim of its Idempotency-Key, which a call with an unknown credential has not made.
func TestWait_NotForAHoldOfAnUnknownKey(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) { apitest.UseLog(t, c) })
	unknown, _ := apitest.NewKey()
	service, before := e.PutKey(nil, "*"), e.Cluster.CatchUps()
	e.Cluster.SetUnavailable(state.ErrUnavailable)
	defer e.Cluster.SetUnavailable(nil)
	e.Want(e.Send("POST", "/api/v1/keys/verify", service, apitest.Object{"credential": unknown, "hold": 5}, "Idempotency-Key", "a"), 503, "")
	if got := e.Cluster.CatchUps() - before; got != 1 {
		t.Errorf("the call has tried %d times to catch up, want once", got)
	}
}

// A seller's own call spends nothing, so the check of its customer's key may be the first to meet the mark.
func TestWait_CheckOfAService(t *testing.T) {
	t.Parallel()
	limits := &undecidedOnce{cost: 7}
	e := apitest.Start(t, func(c *authapi.Config) { limits.Limits, c.Limits = c.Limits, limits })
	service, customer := e.PutKey(nil, "tokens:introspect"), e.PutKey(nil)
	limits.reason.Store(uint32(limiter.ReasonMark))
	if got := e.VerifyKey(service, apitest.Object{"credential": customer, "cost": 7}); got["valid"] != true || limits.reason.Load() != 0 {
		t.Errorf("got %v, want a valid key after one undecided attempt", got)
	}
}

// The client has left by the time at which the node could decide its request.
func TestWait_ClientThatLeavesPaysNothing(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells that a client has left")
	}
	t.Parallel()
	var forwarded atomic.Int64
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) { forwarded.Add(1) }, nil)
	key := e.PutKey(nil, "events:read")
	client := dialWire(e)
	renewed := make(chan struct{})
	e.Cluster.OnCatchUp = func() {
		client.conn.Close()
		e.Cluster.Stale.Store(false)
		close(renewed)
	}
	e.Cluster.Stale.Store(true)
	io.WriteString(client.conn, "GET /api/v1/events HTTP/1.1\r\nHost: a\r\nX-API-Key: "+key+"\r\n\r\n")
	apitest.Eventually(t, "the request has waited, and ended", func() bool {
		select {
		case <-renewed:
			return e.Server.Acceptor.Connections().Open == 0
		default:
			return false
		}
	})
	if got := e.Verify("X-API-Key", key).Header.Get("X-RateLimit-Remaining"); got != "999" || forwarded.Load() != 0 {
		t.Errorf("%s units remain, and %d requests were forwarded, want 999 and none", got, forwarded.Load())
	}
}
