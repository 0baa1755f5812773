package grpcapi_test

import (
	"testing"
	"time"

	commonv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"sluice/authapi"
	"sluice/authapi/apitest/limitstest"
	"sluice/authapi/check/ratelimit"
	"sluice/authapi/policy"
	"sluice/limiter"
)

// newBudget limits the descriptor "user" to 100 a day, by a real limiter.
func newBudget(t *testing.T, change func(*policy.Policy)) *service {
	return newService(t, func(c *authapi.Config) {
		l, err := limiter.Open(limiter.Config{NodeID: "a", Incarnation: 1, Clock: c.Clock})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		l.SetState(limiter.State{HorizonMillis: start.Add(time.Hour).UnixMilli(), Rosters: []limiter.Roster{{Index: 1, Nodes: []string{"a"}}}})
		p := descriptorPolicy("budget", 100, 86400)
		change(&p)
		c.Limits, c.Limit.Policies = limitstest.NewReal(l), []policy.Policy{p}
		c.Limit.Descriptors = []policy.DescriptorRule{{Domain: "edge", Entries: entries("user", ""), Policy: "budget"}}
	})
}

// balance returns what is left for a user, or the debt as a negative number.
func (s *service) balance(user string) int64 {
	s.t.Helper()
	st, _, err := s.api.Checks.LimitDescriptors(s.t.Context(), "edge", []ratelimit.Descriptor{{Entries: entries("user", user)}})
	if err != nil {
		s.t.Fatal(err)
	}
	return st[0].Verdict.Remaining - st[0].Verdict.Debt
}

func TestShouldRateLimit_ChargesAfterTheResponse(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change       func(*policy.Policy)
		looks        int
		first, other int64
	}{
		"retries":      {func(*policy.Policy) {}, 0, -20, 70},
		"two streams":  {func(*policy.Policy) {}, 2, -50, 40},
		"sliding":      {func(p *policy.Policy) { p.Rule.Algorithm = limiter.SlidingWindow }, 1, -20, 70},
		"token bucket": {func(p *policy.Policy) { p.Rule.Algorithm, p.Rule.Burst = limiter.TokenBucket, 100 }, 1, -20, 70},
		"after":        {func(p *policy.Policy) { p.Charge = "after" }, 0, -80, 10},
		"before":       {func(p *policy.Policy) { p.Charge = "before" }, 2, 10, 100},
		"shadow":       {func(p *policy.Policy) { p.Shadow = true }, 1, -20, 10},
	} {
		s := newBudget(t, tt.change)
		s.ask(90, descriptor("user", "a"))
		for range tt.looks {
			s.balance("a")
		}
		for range 3 {
			s.ask(30, descriptor("user", "a"), descriptor("user", "b"))
		}
		if a, b := s.balance("a"), s.balance("b"); a != tt.first || b != tt.other {
			t.Errorf("%s: balances of %d and %d, want %d and %d", name, a, b, tt.first, tt.other)
		}
	}
}

func TestShouldRateLimit_ChargeFillsAnOwnLimit(t *testing.T) {
	t.Parallel()
	s := newBudget(t, func(*policy.Policy) {})
	d := descriptor("user", "a")
	d.Limit = &commonv3.RateLimitDescriptor_RateLimitOverride{RequestsPerUnit: 100, Unit: typev3.RateLimitUnit_HOUR}
	for i, hits := range []uint64{90, 0, 30, 0, 1} {
		d.HitsAddend = wrapperspb.UInt64(hits)
		if resp := s.ask(0, d); (resp.GetOverallCode() == over) != (i >= 2) {
			t.Errorf("call %d with %d hits: %v", i, hits, resp)
		}
	}
	if got, err := s.api.Operator.Subject("descriptor:edge:user=%61"); err != nil || len(got.Buckets) != 2 || got.Buckets[0].Rule.Window != 3600 {
		t.Errorf("%+v, %v; want the bucket in debt and that of the rule", got, err)
	}
}

// If only its cost is too high, a refused call is told what is left.
func TestShouldRateLimit_RemainingIfOnlyTheCostIsTooHigh(t *testing.T) {
	t.Parallel()
	for _, rule := range []limiter.Rule{
		{Limit: 50, Window: 60, Algorithm: limiter.FixedWindow},
		{Limit: 50, Window: 60, Algorithm: limiter.SlidingWindow},
		{Limit: 50, Window: 60, Algorithm: limiter.TokenBucket, Burst: 50},
	} {
		s := newBudget(t, func(p *policy.Policy) { p.Rule, p.Charge = rule, "before" })
		for _, call := range []struct{ hits, left uint32 }{{30, 20}, {30, 20}, {5, 15}} {
			if got := s.ask(call.hits, descriptor("user", "a")).GetStatuses()[0].GetLimitRemaining(); got != call.left {
				t.Errorf("%+v: %d remaining after %d hits, want %d", rule, got, call.hits, call.left)
			}
		}
	}
}
