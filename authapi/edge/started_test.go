package edge_test

import (
	"errors"
	"maps"
	"net/http"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/check/gubernatorpb"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// leaderlessLimits is a limiter that leaves every request undecided, for lack of a leader.
type leaderlessLimits struct{ policy.Limits }

func (leaderlessLimits) Take(_ []limiter.Charge, verdicts []limiter.Verdict) limiter.Outcome {
	for i := range verdicts {
		verdicts[i] = limiter.Verdict{Outcome: limiter.Undecided, Reason: limiter.ReasonHorizon, RetryAfter: 1}
	}
	return limiter.Undecided
}

func (l leaderlessLimits) TryTake(charges []limiter.Charge, verdicts []limiter.Verdict) (limiter.Outcome, bool) {
	return l.Take(charges, verdicts), false
}

// startingWays returns waitingWays, and the ways in that only ask about limits.
func startingWays() map[string]func(e *apitest.API, key string) int {
	ways := maps.Clone(waitingWays)
	ways["Gubernator over HTTP"] = func(e *apitest.API, key string) int {
		item := apitest.Object{"name": "n", "unique_key": "k", "hits": 1, "limit": 5, "duration": 60_000}
		return e.Send("POST", "/v1/GetRateLimits", key, apitest.Object{"requests": []apitest.Object{item}}).Status
	}
	ways["Gubernator over gRPC"] = func(e *apitest.API, _ string) int {
		item := &gubernatorpb.RateLimitReq{Name: "n", UniqueKey: "k", Hits: 1, Limit: 5, Duration: 60_000}
		_, err := e.Server.Checks.GetRateLimits(e.T.Context(), "", &gubernatorpb.GetRateLimitsReq{Requests: []*gubernatorpb.RateLimitReq{item}})
		if errors.Is(err, state.ErrUnavailable) {
			return http.StatusServiceUnavailable
		}
		return http.StatusOK
	}
	return ways
}

// The wait for the start and all later waits share one bound. A node that has been starting for long holds no request.
func TestStart_ObeysTheBoundsForWaiting(t *testing.T) {
	const never, late = time.Hour, 1300 * time.Millisecond
	for way, send := range startingWays() {
		bound := 1500 * time.Millisecond
		if way == "gateway" {
			bound = 5 * time.Second
		}
		for _, tc := range []struct {
			name            string
			sendAt, startAt time.Duration
			decides         bool
			want            time.Duration
		}{
			{"a short start", 0, late, true, late},
			{"a long start", 0, never, false, bound},
			{"no leader after the start", 0, late, false, bound},
			{"late in a long start", 6 * time.Second, never, false, 0},
		} {
			t.Run(way+", "+tc.name, apitest.Bubbled(func(t *testing.T) {
				started := make(chan struct{})
				e := apitest.StartGateway(t, serveNothing, func(c *authapi.Config, _ *route.Route) {
					c.Started = started
					if !tc.decides {
						c.Limits = leaderlessLimits{c.Limits}
					}
				})
				e.Cluster.SetHealth(replica.HealthCheck{Name: "limiter", Err: state.ErrUnavailable})
				key := e.PutKey(nil, "events:read", "limits:check")
				defer time.AfterFunc(tc.startAt, func() { close(started) }).Stop()
				time.Sleep(tc.sendAt)
				began := time.Now()
				status := send(e, key)
				took := time.Since(began)
				if took != tc.want || (status == http.StatusOK) != tc.decides {
					t.Errorf("got %d after %v, want a response after %v that passes: %v", status, took, tc.want, tc.decides)
				}
			}))
		}
	}
}
