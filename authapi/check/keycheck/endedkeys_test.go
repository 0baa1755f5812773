package keycheck_test

import (
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

func TestLeaks_EarlierSecretDisablesAKeyThatRotatesItself(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	first := e.KeyWith(p.Token, p.Org, object{"scopes": []string{"api-keys:rotate-self"}})
	rotate := func(by string, grace int) object {
		a := e.Send("POST", apitest.PathOf(first)+"/rotate", by, object{"grace_period_seconds": grace})
		e.Want(a, 200, "")
		return a.Object(t)
	}
	leak := func(keys ...object) {
		for _, key := range keys {
			e.Want(e.Send("POST", "/api/v1/keys/leaks", "", []object{{"token": key["key"]}}), 204, "")
		}
	}
	second := rotate(apitest.SecretOf(first), 0)
	third := rotate(apitest.SecretOf(second), 0)
	fourth := rotate(apitest.SecretOf(third), 600)
	e.WantKeys("before the report", 200, third, fourth)
	leak(first)
	e.WantKeys("after the report", 401, third, fourth)
	apitest.WantFields(t, e.PatchKey(p.Token, first, object{"name": "leaked"}), object{"enabled": false, "disabled_by": "leak"})

	e.PatchKey(p.Token, first, object{"enabled": true})
	leak(first)
	e.WantKeys("after the same report", 200, fourth)
	e.WantKeys("the grace period has ended", 401, third)
	leak(third)
	e.WantKeys("after the report of another secret", 401, fourth)

	fifth := rotate(p.Token, 0)
	e.PatchKey(p.Token, first, object{"enabled": true})
	leak(first, second, third, fourth)
	e.WantKeys("after the repair", 200, fifth)
	sixth := rotate(apitest.SecretOf(fifth), 0)
	leak(fifth)
	e.WantKeys("after a new leak", 401, sixth)
}

func TestEndedKeys_HaveAReason(t *testing.T) {
	t.Parallel()
	const tries = 12
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Limit.Anonymous = apitest.Window(tries, 3600) })
	p, stranger := e.Register(), e.Register()
	service, foreign := apitest.SecretOf(e.KeyWith(p.Token, p.Org, nil)), apitest.SecretOf(e.KeyWith(stranger.Token, stranger.Org, nil))
	madeUp, _ := apitest.NewKey()
	keys := map[any]object{
		"disabled": e.KeyWith(p.Token, p.Org, object{"enabled": false}),
		"expired":  e.KeyWith(p.Token, p.Org, object{"expires_at": e.Clock.Now().Add(2 * time.Second).Format(time.RFC3339)}),
		"revoked":  e.KeyWith(p.Token, p.Org, nil),
		"replaced": e.KeyWith(p.Token, p.Org, nil),
		nil:        {"key": madeUp},
	}
	e.Want(e.Send("DELETE", apitest.PathOf(keys["revoked"]), p.Token, nil), 204, "")
	e.Want(e.Send("POST", apitest.PathOf(keys["replaced"])+"/rotate", p.Token, nil), 200, "")
	e.Clock.Advance(3 * time.Second)
	wantReason := func(reason any) {
		t.Helper()
		a := e.Verify("X-API-Key", apitest.SecretOf(keys[reason]))
		if e.Want(a, 401, "invalid_credential"); a.Object(t)["reason"] != reason || a.Header.Get("Retry-After") != "" {
			t.Errorf("want the reason %v and no Retry-After: %v %s", reason, a.Header, a.Body)
		}
		verdict := e.VerifyKey(service, object{"credential": keys[reason]["key"], "ip": "203.0.113.7"})
		apitest.WantFields(t, verdict, object{"code": "invalid_credential", "reason": reason})
	}
	for reason, key := range keys {
		wantReason(reason)
		apitest.WantFields(t, e.VerifyKey(foreign, object{"credential": key["key"]}), object{"code": "invalid_credential", "reason": nil})
	}
	for range tries {
		wantReason("disabled")
		wantReason("expired")
	}
	e.Want(e.Verify("X-API-Key", madeUp), 429, "rate_limit_exceeded")
}
