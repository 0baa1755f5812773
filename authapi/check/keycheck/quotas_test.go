package keycheck_test

import (
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/limitstest"
	"sluice/authapi/policy"
	"sluice/limiter"
)

// newSold starts a server on which each key has 50 units a month. It returns the key of a service too.
func newSold(t *testing.T) (e *apitest.API, quotas *limitstest.Quotas, service string) {
	e = apitest.StartAccounts(t, func(c *authapi.Config) {
		quotas = apitest.UseQuotas(t, c)
		c.Limit.Policies = []policy.Policy{apitest.PolicyBy("sold", apitest.Monthly(50), policy.ByKey)}
	})
	return e, quotas, e.PutKey(nil, "tokens:introspect")
}

func TestKeyVerify_SaysWhatIsLeft(t *testing.T) {
	t.Parallel()
	e, quotas, service := newSold(t)
	key := e.PutKey(nil, "events:read")
	for _, step := range []struct {
		cost, left, requests float64
		valid                bool
	}{{30, 20, 0, true}, {30, 20, 0, false}, {5, 15, 3, true}} {
		got := e.VerifyKey(service, object{"credential": key, "cost": step.cost})
		apitest.WantFields(t, got, object{"valid": step.valid})
		apitest.WantFields(t, got["rate_limit"], object{"remaining": step.left, "remaining_requests": step.requests})
	}
	quotas.Refuse.Store(uint32(limiter.ReasonSilent))
	got := e.VerifyKey(service, object{"credential": key})
	if got["code"] != "rate_limit_exceeded" || !strings.Contains(got["detail"].(string), "other nodes hold them") {
		t.Errorf("got %v, want a refusal because of other nodes", got)
	}
	soon := apitest.Epoch.Add(time.Second).Format(time.RFC3339)
	apitest.WantFields(t, got["rate_limit"], object{"remaining": 15.0, "remaining_requests": 0.0, "retry_after": 1.0, "reset_at": soon})
}

func TestKeyVerifyMany_QuotasWaitTogether(t *testing.T) {
	t.Parallel()
	e, quotas, service := newSold(t)
	const repeats = 10
	same := object{"credential": e.PutKey(nil, "events:read"), "cost": 10}
	var checks []object
	for i := range 100 {
		if checks = append(checks, same); i >= repeats {
			checks[i] = object{"credential": e.PutKey(nil, "events:read")}
		}
	}
	quotas.Gather(len(checks))
	for i, got := range verifyKeys(e, service, checks...) {
		valid, left := true, 49
		if i < repeats {
			valid, left = i < 5, max(40-10*i, 0)
		}
		apitest.WantFields(t, got, object{"valid": valid})
		apitest.WantFields(t, got.(object)["rate_limit"], object{"remaining": float64(left)})
	}
}
