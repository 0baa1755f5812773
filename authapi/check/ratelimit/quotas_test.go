package ratelimit_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/limitstest"
	"sluice/authapi/check/ratelimit"
	"sluice/authapi/policy"
	"sluice/limiter"
)

func newQuotaChecks(t *testing.T) (e *apitest.API, quotas *limitstest.Quotas, key string) {
	e, key = newChecks(t, func(c *authapi.Config) {
		quotas = apitest.UseQuotas(t, c)
		c.Limit.Policies = []policy.Policy{apitest.PolicyBy("sold", apitest.Monthly(5), policy.ByDescriptor)}
		c.Limit.Descriptors = []policy.DescriptorRule{{Domain: "d", Entries: []policy.DescriptorEntry{{Key: "k"}}, Policy: "sold"}}
	})
	return e, quotas, key
}

// monthlyHit returns a request of Gubernator's API for a limit of 5 a month.
func monthlyHit(key int, behavior int) string {
	return fmt.Sprintf(`{"name":"n","unique_key":"%d","hits":1,"limit":5,"duration":4,"behavior":%d}`, key, behavior)
}

const (
	gregorian = 4
	drain     = 32
)

func TestCheckMany_QuotasWaitTogether(t *testing.T) {
	t.Parallel()
	e, quotas, key := newQuotaChecks(t)
	const repeats = 10 // of the first key
	var checks []object
	for i := range 100 {
		checks = append(checks, object{"key": strconv.Itoa(max(i, repeats-1)), "limit": 5, "window": "month"})
	}
	quotas.Gather(len(checks))
	for i, o := range check(e, key, object{"checks": checks})["checks"].([]any) {
		allowed, left := true, int64(4)
		if i < repeats {
			allowed, left = i < 5, int64(max(4-i, 0))
		}
		if got := verdictOf(t, o.(object)); got.allowed != allowed || got.left != left {
			t.Errorf("check %d: %+v, want allowed %v and %d left", i, got, allowed, left)
		}
	}
}

func TestGetRateLimits_QuotasWaitTogether(t *testing.T) {
	t.Parallel()
	e, quotas, key := newQuotaChecks(t)
	var hits []string
	for i := range 250 {
		hits = append(hits, monthlyHit(i, gregorian))
	}
	quotas.Gather(len(hits))
	got := getRateLimits(e, key, `{"requests":[`+strings.Join(hits, ",")+`]}`).Responses
	if len(got) != len(hits) || got[len(hits)-1].Remaining != "4" {
		t.Errorf("got %+v, want 4 left of each", got)
	}
}

func TestQuota_PostponedIsNotUsedUp(t *testing.T) {
	t.Parallel()
	e, quotas, key := newQuotaChecks(t)
	quotas.Refuse.Store(uint32(limiter.ReasonSilent))
	soon := apitest.Epoch.Add(time.Second)
	want := verdict{limit: 5, left: 5, wait: 1, reset: soon.Format(time.RFC3339)}
	if got := checkOne(e, key, object{"key": "k", "limit": 5, "window": "week"}); got != want {
		t.Errorf("check: %+v, want %+v", got, want)
	}
	if got := checkOne(e, key, object{"key": "k", "limit": 5, "window": "day"}); !got.allowed {
		t.Errorf("a day of a check: %+v, want it to be a rate", got)
	}
	hit := getRateLimits(e, key, `{"requests":[`+monthlyHit(1, gregorian|drain)+`]}`).Responses[0]
	if hit.Status != "OVER_LIMIT" || hit.Remaining != "5" || hit.ResetTime != strconv.FormatInt(e.Clock.Now().UnixMilli()+1000, 10) {
		t.Errorf("Gubernator: %+v, want 5 left and a reset in a second", hit)
	}
	statuses, over, err := e.Server.Checks.LimitDescriptors(t.Context(), "d", []ratelimit.Descriptor{{Entries: []policy.DescriptorEntry{{Key: "k", Value: "v"}}, Cost: 2}})
	if err != nil || !over || statuses[0].Remaining != 5 || statuses[0].UntilReset != time.Second {
		t.Errorf("descriptor: %+v, %v, %v; want 5 left and a reset in a second", statuses, over, err)
	}
}

// roomless has no room for quotas with a limit of 7, nor for debts with a limit of 8.
type roomless struct{ *limitstest.Real }

func (l roomless) Prepare(c limiter.Charge) limiter.Verdict {
	if c.Rule.Limit == 7 {
		return limiter.Verdict{Outcome: limiter.Refused, Reason: limiter.ReasonRoom, RetryAfter: 1}
	}
	if c.Rule.Limit == 8 {
		return limiter.Verdict{Outcome: limiter.Refused, Reason: limiter.ReasonDebt, RetryAfter: 1}
	}
	return l.Real.Prepare(c)
}

func TestCheckMany_WithoutRoomChargesNothing(t *testing.T) {
	t.Parallel()
	e, key := newChecks(t, func(c *authapi.Config) { c.Limits = roomless{apitest.UseLog(t, c)} })
	a := e.Send("POST", checksPath, key, object{"checks": []object{
		{"key": "k", "limit": 5, "window": "day"},
		{"key": "k", "limit": 5, "window": "day", "charge": "after"},
		{"key": "k", "limit": 7, "window": "month", "charge": "after"},
	}})
	if e.Want(a, 429, "rate_limit_exceeded"); !strings.Contains(a.Problem(t).Detail, "too many quotas") {
		t.Errorf("got %s, want too many quotas named", a.Body)
	}
	a = e.Send("POST", checksPath, key, object{"checks": []object{
		{"key": "k", "limit": 5, "window": "day", "charge": "after"},
		{"key": "k", "limit": 8, "window_seconds": 60, "cost": 9, "charge": "after"},
	}})
	if e.Want(a, 429, "rate_limit_exceeded"); !strings.Contains(a.Problem(t).Detail, "are in debt") {
		t.Errorf("got %s, want the debts named", a.Body)
	}
	if got := checkOne(e, key, object{"key": "k", "limit": 5, "window": "day", "cost": 0}); got.left != 5 {
		t.Errorf("%+v, want nothing spent", got)
	}
}
