package ratelimit_test

import (
	"math"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

const (
	refundPath = "/api/v1/limits/refund"
	resetPath  = "/api/v1/limits/reset"
)

func TestGiveBack_ReturnsWhatWasSpentAndNoMore(t *testing.T) {
	t.Parallel()
	e, _ := newChecks(t, func(c *authapi.Config) { apitest.UseLog(t, c) })
	key := e.PutKey(nil, "limits:check", "limits:reset")
	for _, algorithm := range []string{"sliding_window", "fixed_window", "token_bucket"} {
		body := func(cost int) object {
			return object{"key": "ada", "limit": 5, "window_seconds": 3600, "algorithm": algorithm, "cost": cost}
		}
		giveBack := func(path string, cost int, want object) {
			t.Helper()
			a := e.Send("POST", path, key, body(cost))
			e.Want(a, 200, "")
			apitest.WantFields(t, a.Object(t), want)
		}
		giveBack(refundPath, 1, object{"returned": 0, "remaining": 5})
		check(e, key, body(5))
		index := e.Cluster.Index()
		giveBack(refundPath, 2, object{"returned": 2, "remaining": 2, "allowed": true})
		giveBack(refundPath, 9, object{"returned": 3, "remaining": 5})
		check(e, key, body(4))
		after := body(3)
		after["charge"] = "after"
		check(e, key, after)
		giveBack(resetPath, 1, object{"returned": 7, "remaining": 5})
		if !checkOne(e, key, body(5)).allowed || checkOne(e, key, body(1)).allowed || e.Cluster.Index() != index {
			t.Errorf("%s: after a reset, not exactly the limit passes, or the log has grown", algorithm)
		}
	}
}

func TestGiveBack_Refusals(t *testing.T) {
	t.Parallel()
	e, checker := newChecks(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.Policies = append(c.Limit.Policies, apitest.Balance("credits", policy.ByCheck))
	})
	key, customer := e.PutKey(nil, "limits:reset"), e.PutKey(func(k *state.APIKey) { k.Owner = "acme" }, "*")
	rate := object{"key": "ada", "policy": "logins"}
	for _, path := range []string{refundPath, resetPath} {
		e.Want(e.Send("POST", path, "", rate), 401, "authentication_required")
		e.Want(e.Send("POST", path, checker, rate), 403, "insufficient_scope")
		e.Want(e.Send("POST", path, customer, rate), 403, "insufficient_scope")
		e.Want(e.Send("POST", path, key, object{"key": "ada", "policy": "credits"}), 422, "invalid_input")
		e.Want(e.Send("POST", path, key, object{"key": "ada", "limit": 5, "window": "month"}), 422, "invalid_input")
		e.Want(e.Send("POST", path, key, object{"checks": []object{rate}}), 422, "invalid_input")
		e.Want(e.Do("POST", path, "{", "X-API-Key", key, "Content-Type", "application/json"), 400, "invalid_json")
		e.Want(e.Do("POST", path, "{}", "X-API-Key", key, "Content-Type", "text/plain"), 415, "unsupported_media_type")
		e.Want(e.Send("POST", path, key, object{"key": string(make([]byte, 1<<16))}), 413, "body_too_large")
		e.Cluster.SetLevel(state.Level15)
		e.Want(e.Send("POST", path, key, rate), 409, "conflict")
		e.Cluster.SetLevel(state.Level)
	}
}

func TestCheck_SaysTheWaitInMilliseconds(t *testing.T) {
	t.Parallel()
	e, key := newChecks(t, func(c *authapi.Config) { apitest.UseLog(t, c) })
	body := object{"key": "vendor", "limit": 7, "window_seconds": 3600, "algorithm": "token_bucket", "burst": 1}
	apitest.WantFields(t, check(e, key, body), object{"allowed": true, "retry_after_ms": 0})
	const refill = 3_600_000/7 + 1 // in whole seconds, it would be 515,000
	refused := check(e, key, body)
	if millis := refused["retry_after_ms"].(float64); millis > refill || millis < refill/2 || math.Ceil(millis/1000) != refused["retry_after"] {
		t.Errorf("got %v, want a wait of just under %d ms", refused, refill)
	}
}
