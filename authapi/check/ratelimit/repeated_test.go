package ratelimit_test

import (
	"testing"

	"sluice/authapi/apitest"
)

func TestChargeAfter_IsSpentOncePerIdempotencyKey(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	key, other := apitest.SecretOf(e.KeyWith(p.Token, p.Org, nil)), apitest.SecretOf(e.KeyWith(p.Token, p.Org, nil))
	check := func(cost int, charge string) apitest.Object {
		return apitest.Object{"key": "cus_1", "limit": 100, "window_seconds": 60, "cost": cost, "charge": charge}
	}
	send := func(by, id string, body apitest.Object) apitest.Answer {
		return e.Send("POST", "/api/v1/limits/check", by, body, "Idempotency-Key", id)
	}
	wantLeft := func(a apitest.Answer, left int) {
		t.Helper()
		e.Want(a, 200, "")
		apitest.WantFields(t, a.Object(t), apitest.Object{"remaining": left})
	}
	e.Want(send(key, "a", check(-1, "after")), 422, "invalid_input") // a failure frees the key
	first := send(key, "a", check(10, "after"))
	wantLeft(first, 90)
	wantLeft(send(other, "a", check(10, "after")), 80)
	if again := send(key, "a", check(10, "after")); again.Body != first.Body || again.Header.Get("Idempotency-Replayed") != "true" {
		t.Errorf("the repetition got %v %q, want %q", again.Header, again.Body, first.Body)
	}
	e.Want(send(key, "a", check(11, "after")), 422, "idempotency_key_reused")
	for range 2 {
		batch := apitest.Object{"checks": []any{check(1, "before"), check(9, "after")}}
		e.Want(e.Send("POST", "/api/v1/limits/check-many", key, batch, "Idempotency-Key", "b"), 200, "")
	}
	wantLeft(send(key, "a", check(1, "before")), 69)
}
