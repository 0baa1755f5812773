package grpcapi_test

import (
	"testing"
	"time"

	"sluice/authapi/check/gubernatorpb"
	"sluice/authapi/policy"
	"sluice/limiter"
)

// A client that sleeps until reset_time gets all that its limit allows.
func TestGubernator_ResetTimeIsInMilliseconds(t *testing.T) {
	t.Parallel()
	s := newBudget(t, func(*policy.Policy) {})
	s.clock.Advance(250 * time.Millisecond)
	hit := func() *gubernatorpb.RateLimitResp {
		t.Helper()
		resp, err := gubernatorpb.NewV1Client(s.conn).GetRateLimits(within(t), &gubernatorpb.GetRateLimitsReq{
			Requests: []*gubernatorpb.RateLimitReq{{Name: "n", UniqueKey: "k", Hits: 1, Limit: 1, Duration: 100}},
		})
		if err != nil {
			t.Fatal(err)
		}
		return resp.GetResponses()[0]
	}
	for range 2 { // the second is refused, unless the bucket's real time has refilled it
		if ahead := hit().GetResetTime() - s.clock.Now().UnixMilli(); ahead < 1 || ahead > 100 {
			t.Errorf("reset_time is %d ms ahead, want 1 to 100", ahead)
		}
	}
}

func TestShouldRateLimit_ResetIsWithinTheWindow(t *testing.T) {
	t.Parallel()
	for algorithm, want := range map[limiter.Algorithm]time.Duration{limiter.FixedWindow: 750 * time.Millisecond, limiter.SlidingWindow: time.Second} {
		s := newBudget(t, func(p *policy.Policy) { p.Rule = limiter.Rule{Limit: 1, Window: 1, Algorithm: algorithm} })
		s.clock.Advance(250 * time.Millisecond)
		for range 2 {
			if got := s.ask(0, descriptor("user", "ada")).GetStatuses()[0].GetDurationUntilReset().AsDuration(); got != want {
				t.Errorf("algorithm %v: duration_until_reset is %v, want %v", algorithm, got, want)
			}
		}
	}
}
