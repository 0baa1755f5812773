package organization_test

import (
	"strings"
	"testing"
	"time"

	"sluice/authapi/apitest"
	"sluice/authapi/operator"
)

func TestRotateKey_Expired(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	key := e.KeyWith(p.Token, e.Team(p), apitest.Object{"expires_at": e.Clock.Now().Add(time.Minute).Format(time.RFC3339)})
	rotate := func(headers ...string) apitest.Answer {
		return e.Send("POST", apitest.PathOf(key)+"/rotate", p.Token, nil, headers...)
	}
	first := rotate("Idempotency-Key", "in time")
	e.Want(first, 200, "")
	e.Clock.Advance(2 * time.Minute)

	for _, a := range []apitest.Answer{rotate(), rotate("Idempotency-Key", "too late")} {
		e.Want(a, 409, "conflict")
		if !strings.Contains(a.Body, "expires_at") {
			t.Errorf("got %s, want it to name expires_at", a.Body)
		}
	}
	if again := rotate("Idempotency-Key", "in time"); again.Body != first.Body {
		t.Errorf("the repetition got %s, want %s", again.Body, first.Body)
	}
	_, err := e.Server.Operator.RotateKey(t.Context(), operator.Operator{}, key["id"].(string), 0, "")
	if err == nil || !strings.Contains(err.Error(), "expires_at") {
		t.Errorf("the operator got %v, want a refusal that names expires_at", err)
	}

	e.PatchKey(p.Token, key, apitest.Object{"expires_at": nil})
	e.WantKeys("without the expiry", 200, rotate().Object(t))
}
