package policy_test

import (
	"testing"

	"sluice/authapi/policy"
	"sluice/limiter"
)

// The limiter says "in a millisecond" if the units exist, and it cannot know when they arrive. A client that obeyed would spin.
func TestRetryMillis_NeverAsksForABusyLoop(t *testing.T) {
	t.Parallel()
	const now = 1_800_000_000_000
	for reason, want := range map[limiter.Reason]int64{
		limiter.ReasonUsedUp: 1, limiter.ReasonWait: 10, limiter.ReasonQueue: 10,
		limiter.ReasonSilent: 1000, limiter.ReasonUnreachable: 1000, limiter.ReasonLost: 1000, limiter.ReasonRunning: 1000,
	} {
		v := limiter.Verdict{Outcome: limiter.Refused, Reason: reason, RetryAfter: 1, ResetAtMillis: now + 1}
		if got := policy.RetryMillis(&v, v.RetryAfter, now); got != want {
			t.Errorf("reason %d: the wait is %d ms, want %d", reason, got, want)
		}
	}
}
