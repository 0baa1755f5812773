package account_test

import (
	"encoding/hex"
	"strings"
	"sync"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/credential"
	"sluice/raftfsm/state"
)

// TestIdempotency_BackupOpensNoAnswer: the state and the key for secrets at rest together hold no key and no token.
func TestIdempotency_BackupOpensNoAnswer(t *testing.T) {
	t.Parallel()
	var sealer credential.Sealer
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { sealer = cfg.Sealer })
	p := e.Register()
	reg := object{"username": "backed-up", "email": "backed-up@example.com", "password": apitest.GoodPassword}
	body := object{"name": "k", "organization_id": p.Org, "scopes": []string{"*"}}
	// opened is what somebody reads who has both.
	opened := func() (text string) {
		t.Helper()
		answers, err := e.Cluster.Answers(nil, 100)
		if err != nil || len(answers) == 0 {
			t.Fatalf("%d answers, %v", len(answers), err)
		}
		for _, a := range answers {
			plain, err := sealer.Open("idempotency:"+hex.EncodeToString(a.Scope), a.SealedBody)
			if err != nil {
				t.Fatal(err)
			}
			text += string(plain)
		}
		return text
	}

	made := e.Send("POST", "/api/v1/api-keys", p.Token, body, "Idempotency-Key", "new")
	e.Want(made, 201, "")
	rotate := "/api/v1/api-keys/" + made.Object(t)["id"].(string) + "/rotate"
	rotated := e.Send("POST", rotate, p.Token, nil, "Idempotency-Key", "rotated")
	e.Want(rotated, 200, "")
	registered := e.Send("POST", "/api/v1/auth/register", "", reg, "Idempotency-Key", "registered")
	e.Want(registered, 201, "")
	text := opened()
	for name, secret := range map[string]any{
		"key": made.Object(t)["key"], "rotated key": rotated.Object(t)["key"], "token": registered.Object(t)["token"], "refresh token": registered.Object(t)["refresh_token"],
	} {
		if strings.Contains(text, secret.(string)) {
			t.Errorf("a backup and the key for secrets at rest open the %s", name)
		}
	}
	for _, c := range []struct {
		path, credential, key string
		body                  any
		first                 apitest.Answer
	}{
		{"/api/v1/api-keys", p.Token, "new", body, made}, {rotate, p.Token, "rotated", nil, rotated}, {"/api/v1/auth/register", "", "registered", reg, registered},
	} {
		if again := e.Send("POST", c.path, c.credential, c.body, "Idempotency-Key", c.key); again.Status != c.first.Status || again.Body != c.first.Body {
			t.Errorf("%s repeated: %d %s", c.key, again.Status, again.Body)
		}
	}
}

func TestIdempotencyKey(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, q := e.Register(), e.Register()
	body := object{"name": "k & l", "organization_id": p.Org, "scopes": []string{"events:read"}}
	first := e.Send("POST", "/api/v1/api-keys", p.Token, body, "Idempotency-Key", "abc-1")
	e.Want(first, 201, "")
	for _, form := range []string{"abc-1", `"abc-1"`} {
		again := e.Send("POST", "/api/v1/api-keys", p.Token, body, "Idempotency-Key", form)
		e.Want(again, 201, "")
		if again.Body != first.Body || again.Header.Get("Idempotency-Replayed") != "true" {
			t.Errorf("repeated as %s: %s, first %s", form, again.Body, first.Body)
		}
	}
	other := object{"name": "k2", "organization_id": p.Org, "scopes": []string{"events:read"}}
	e.Want(e.Send("POST", "/api/v1/api-keys", p.Token, other, "Idempotency-Key", "abc-1"), 422, "idempotency_key_reused")
	// Another credential's key is another key.
	e.Want(e.Send("POST", "/api/v1/organizations", q.Token, object{"name": "Q"}, "Idempotency-Key", "abc-1"), 201, "")
	for _, bad := range []string{"", strings.Repeat("x", 256), `"open`, `"a"b"`, `"\x"`, "tab\there"} {
		e.Want(e.Send("POST", "/api/v1/api-keys", p.Token, body, "Idempotency-Key", bad), 400, "invalid_idempotency_key")
	}

	key := "/api/v1/api-keys/" + first.Object(t)["id"].(string) + "/rotate"
	rotated := e.Send("POST", key, p.Token, nil, "Idempotency-Key", "r")
	e.Want(rotated, 200, "")
	again := e.Send("POST", key, p.Token, nil, "Idempotency-Key", "r")
	if again.Status != 200 || again.Body != rotated.Body {
		t.Errorf("rotated again: %d %s, first %s", again.Status, again.Body, rotated.Body)
	}

	reg := object{"username": "idem-user", "email": "idem@example.com", "password": apitest.GoodPassword}
	one := e.Send("POST", "/api/v1/auth/register", "", reg, "Idempotency-Key", "reg")
	e.Want(one, 201, "")
	two := e.Send("POST", "/api/v1/auth/register", "", reg, "Idempotency-Key", "reg")
	if two.Status != 201 || two.Body != one.Body {
		t.Errorf("registered again: %d %s", two.Status, two.Body)
	}
	e.Want(e.Send("POST", "/api/v1/auth/register", "", reg, "Idempotency-Key", "reg", "X-Forwarded-For", "192.0.2.9"), 409, "username_taken")
}

func TestIdempotencyKey_InFlight(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	entered, leave := make(chan struct{}), make(chan struct{})
	var once sync.Once
	e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if _, ok := cmd.(state.RegisterUser); ok {
			once.Do(func() { close(entered); <-leave })
		}
		return false, nil
	})
	reg := object{"username": "in-flight", "email": "in-flight@example.com", "password": apitest.GoodPassword}
	done := make(chan apitest.Answer)
	go func() { done <- e.Send("POST", "/api/v1/auth/register", "", reg, "Idempotency-Key", "k") }()
	<-entered
	a := e.Send("POST", "/api/v1/auth/register", "", reg, "Idempotency-Key", "k")
	close(leave)
	e.Want(a, 409, "idempotency_key_in_use")
	e.Want(<-done, 201, "")
}
