package ratelimit

import (
	"math"
	"strings"
	"testing"

	"sluice/authapi/check/gubernatorpb"
	"sluice/limiter"
	"sluice/limiter/calendar"
)

// What a request means as a limit of ours.
func TestGetRateLimits_Rules(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name string
		req  *gubernatorpb.RateLimitReq
		want limiter.Rule
		err  string
	}{
		{"a window", &gubernatorpb.RateLimitReq{Limit: 10, Duration: 60_000}, limiter.Rule{Limit: 10, Window: 60, Algorithm: limiter.FixedWindow}, ""},
		{"burst means nothing to it", &gubernatorpb.RateLimitReq{Limit: 10, Duration: 1000, Burst: 50}, limiter.Rule{Limit: 10, Window: 1, Algorithm: limiter.FixedWindow}, ""},
		{"less than a second", &gubernatorpb.RateLimitReq{Limit: 10, Duration: 100}, limiter.Rule{Limit: 100, Window: 1, Algorithm: limiter.TokenBucket, Burst: 10}, ""},
		{"no whole seconds", &gubernatorpb.RateLimitReq{Limit: 3, Duration: 1500}, limiter.Rule{Limit: 6, Window: 3, Algorithm: limiter.TokenBucket, Burst: 3}, ""},
		{"one millisecond", &gubernatorpb.RateLimitReq{Limit: 1, Duration: 1}, limiter.Rule{Limit: 1000, Window: 1, Algorithm: limiter.TokenBucket, Burst: 1}, ""},
		{"a leaky bucket", &gubernatorpb.RateLimitReq{Limit: 10, Duration: 60_000, Algorithm: 1}, limiter.Rule{Limit: 10, Window: 60, Algorithm: limiter.TokenBucket, Burst: 10}, ""},
		{"with a burst", &gubernatorpb.RateLimitReq{Limit: 10, Duration: 60_000, Algorithm: 1, Burst: 3}, limiter.Rule{Limit: 10, Window: 60, Algorithm: limiter.TokenBucket, Burst: 3}, ""},
		{"too long to be exact", &gubernatorpb.RateLimitReq{Limit: 10, Duration: 2_678_399_001, Algorithm: 1}, limiter.Rule{Limit: 10, Window: 2_678_400, Algorithm: limiter.TokenBucket, Burst: 10}, ""},
		{"nothing passes", &gubernatorpb.RateLimitReq{Limit: 0, Duration: 1, Algorithm: 1}, limiter.Rule{Window: 1, Algorithm: limiter.FixedWindow}, ""},
		{"minutes", &gubernatorpb.RateLimitReq{Limit: 10, Duration: 0, Behavior: 4}, limiter.Rule{Limit: 10, Window: 60, Algorithm: limiter.FixedWindow}, ""},
		{"hours", &gubernatorpb.RateLimitReq{Limit: 10, Duration: 1, Behavior: 4 | 2}, limiter.Rule{Limit: 10, Window: 3600, Algorithm: limiter.FixedWindow}, ""},
		{"days, leaky", &gubernatorpb.RateLimitReq{Limit: 10, Duration: 2, Behavior: 4, Algorithm: 1}, limiter.Rule{Limit: 10, Window: 86400, Algorithm: limiter.TokenBucket, Burst: 10}, ""},
		{"leaky weeks", &gubernatorpb.RateLimitReq{Limit: 10, Duration: 3, Behavior: 4, Algorithm: 1}, limiter.Rule{}, "DURATION_IS_GREGORIAN"},
		{"months", &gubernatorpb.RateLimitReq{Limit: 10, Duration: 4, Behavior: 4}, limiter.Rule{Limit: 10, Window: int64(calendar.Month), Algorithm: limiter.FixedWindow}, ""},
		{"no duration", &gubernatorpb.RateLimitReq{Limit: 10}, limiter.Rule{}, "'duration'"},
		{"a negative one", &gubernatorpb.RateLimitReq{Limit: 10, Duration: -1000}, limiter.Rule{}, "'duration'"},
		{"too long", &gubernatorpb.RateLimitReq{Limit: 10, Duration: 2_678_400_001}, limiter.Rule{}, "'duration'"},
		{"a negative limit", &gubernatorpb.RateLimitReq{Limit: -1, Duration: 1000}, limiter.Rule{}, "'limit'"},
		{"no limit", &gubernatorpb.RateLimitReq{Limit: math.MaxInt64, Duration: 1000}, limiter.Rule{Limit: 1e12, Window: 1, Algorithm: limiter.FixedWindow}, ""},
		{"no limit in milliseconds", &gubernatorpb.RateLimitReq{Limit: math.MaxInt64, Duration: 100}, limiter.Rule{Limit: 1e12, Window: 1, Algorithm: limiter.TokenBucket, Burst: 1e12}, ""},
		{"a negative burst", &gubernatorpb.RateLimitReq{Limit: 1, Duration: 1000, Algorithm: 1, Burst: -1}, limiter.Rule{}, "'burst'"},
		{"hits given back", &gubernatorpb.RateLimitReq{Limit: 1, Duration: 1000, Hits: -1}, limiter.Rule{}, "'hits'"},
		{"another algorithm", &gubernatorpb.RateLimitReq{Limit: 1, Duration: 1000, Algorithm: 2}, limiter.Rule{}, "'algorithm'"},
	} {
		tt.req.Name, tt.req.UniqueKey = "n", "k"
		rule, detail := gubernatorRule(tt.req)
		if tt.err != "" {
			if !strings.Contains(detail, tt.err) {
				t.Errorf("%s: %+v, error %q, want one of %s", tt.name, rule, detail, tt.err)
			}
			continue
		}
		if detail != "" || rule != tt.want {
			t.Errorf("%s: %+v, error %q, want %+v", tt.name, rule, detail, tt.want)
		}
	}
}
