package account_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
	"sluice/raftfsm/state"
)

// forgot returns a mailed reset code.
func (e mailer) forgot(address string) string {
	e.T.Helper()
	e.Want(e.Send("POST", forgotPath, "", object{"email": address}), 202, "")
	for {
		m := e.inbox.Next(address)
		if m.Subject != passwordSubject {
			return m.Code()
		}
	}
}

// from returns the header of a client with this number.
func from(client int) []string {
	return []string{"X-Forwarded-For", fmt.Sprintf("10.0.%d.%d", client/256, client%256)}
}

func TestForgot_ShowsNoAccount(t *testing.T) {
	t.Parallel()
	e := startMailer(t)
	known, disabled, observer := e.Register(), e.Register(), e.Register()
	if _, err := e.Server.Operator.SetUserDisabled(t.Context(), apitest.Operator, disabled.ID, true, ""); err != nil {
		t.Fatal(err)
	}
	e.Ready("google").IDP.Set(idp.User{Subject: "1", Name: "federated", Email: "federated@example.com"})
	e.Want(e.SignIn(e.Browser(), "google", ""), 200, "")
	e.Import(object{"type": "user", "email": "imported@example.com"})

	var first [30]apitest.Answer
	for i, name := range []string{strings.ToUpper(known.Name), disabled.Email, "federated", "imported", "nobody@example.com", "not a name"} {
		for n := range first {
			a := e.Send("POST", forgotPath, "", object{"username": name}, from(i)...)
			a.Header.Del("X-Request-Id")
			a.Header.Del("Date")
			if i == 0 {
				first[n] = a
			}
			if e.Want(a, 202, ""); a.Body != first[n].Body || !maps.EqualFunc(a.Header, first[n].Header, slices.Equal) {
				t.Fatalf("%s gets %+v, and an account %+v", name, a, first[n])
			}
		}
		e.AwaitMail()
		// Neither does what is left of the client's limit.
		e.Want(e.Send("POST", emailPath, observer.Token, object{}, from(i)...), 429, "rate_limit_exceeded")
	}
	e.wantMails(known.Email, 5)
	e.wantMails("imported@example.com", 5)
	e.wantMails("", 10)
	for _, body := range []object{{}, {"username": "a", "email": "a@example.com"}} {
		if fields := e.Fields(e.Send("POST", forgotPath, "", body)); !fields["username"] {
			t.Errorf("%v: the wrong fields are %v, want username", body, fields)
		}
	}
}

func TestForgot_AnswersBeforeItWrites(t *testing.T) {
	t.Parallel()
	e := startMailer(t)
	p := e.Register()
	answered := make(chan struct{})
	e.Cluster.SetOnPropose(func(state.Command) (bool, error) {
		select {
		case <-answered:
		case <-t.Context().Done():
		}
		return false, nil
	})
	e.Want(e.Send("POST", forgotPath, "", object{"email": p.Email}), 202, "")
	close(answered)
	e.SpeaksFor(useCode(e.API, p.Email, e.inbox.Next(p.Email).Code(), nextPassword), p.Org)
}

func TestForgot_NeedsPasswords(t *testing.T) {
	t.Parallel()
	e := startMailer(t, func(c *authapi.Config) { c.Auth.NoPasswords = true })
	e.Want(e.Send("POST", forgotPath, "", object{"email": "ada@example.com"}), 403, "passwords_disabled")
}

func TestForgot_VerifiesAndListsWhatStays(t *testing.T) {
	t.Parallel()
	e := startMailer(t)
	p := e.Register()
	key, revoked := e.CreateKey(p.Token, p.Org, "*"), e.CreateKey(p.Token, p.Org, "*")
	e.Want(e.Send("DELETE", apitest.PathOf(revoked), p.Token, nil), 204, "")
	e.Cluster.PutIdentity(state.Identity{Provider: "github", Subject: "1", UserID: p.ID, Email: "stranger@example.com"})
	app := enrol(e.API, p.Token)

	reset := object{"email": p.Email, "password": e.forgot(p.Email), "new_password": nextPassword}
	e.Want(e.Send("POST", "/api/v1/auth/login", "", reset), 403, "code_required")
	wantAddress(e.API, p.Token, p.Email, false, false)
	reset["code"] = app.code(1)
	a := e.Send("POST", "/api/v1/auth/login", "", reset)
	token, _ := e.SpeaksFor(a, p.Org)
	wantAddress(e.API, token, p.Email, true, false)
	e.Want(e.VerifyBearer(p.Token), 401, "invalid_credential")
	e.Want(e.VerifyBearer(apitest.SecretOf(key)), 200, "")
	stays := a.Object(t)["standing_access"].(object)
	if keys := stays["api_keys"].([]any); len(keys) != 1 || keys[0].(object)["id"] != key["id"] || len(stays["identities"].([]any)) != 0 {
		t.Errorf("the response lists %v, want the key %s and no identity", stays, key["id"])
	}

	// Now the address is proved, so the next reset leaves the identities alone.
	e.Cluster.PutIdentity(state.Identity{Provider: "github", Subject: "2", UserID: p.ID, Email: "private@example.com"})
	a = e.Send("POST", "/api/v1/auth/login", "", object{"email": p.Email, "password": e.forgot(p.Email), "new_password": apitest.GoodPassword, "code": app.recovery[0]})
	if e.Want(a, 200, ""); len(a.Object(t)["standing_access"].(object)["identities"].([]any)) != 1 {
		t.Errorf("the response is %s, want one identity", a.Body)
	}
}

// A stranger has registered with the address. From many networks, the stranger asks for codes, and replaces the account at will.
// Whenever the address's owner asks, one of the mails must have a valid code.
func TestForgot_AStrangerLeavesAValidCode(t *testing.T) {
	t.Parallel()
	const address = "vera@example.com"
	for seed := range uint64(3) {
		random := rand.New(rand.NewPCG(seed, 0))
		e := startMailer(t, requireVerified)
		register := func(client int) {
			e.Want(e.Send("POST", "/api/v1/auth/register", "", object{"email": address, "password": apitest.GoodPassword}, from(client)...), 201, "")
		}
		ask := func(client int) {
			e.Want(e.Send("POST", forgotPath, "", object{"email": address}, from(client)...), 202, "")
		}
		register(0)
		for step := range 40 {
			for range random.IntN(7) {
				ask(step)
			}
			e.AwaitMail()
			if random.IntN(3) == 0 {
				token := useCode(e.API, address, apitest.GoodPassword, "").Object(t)["token"].(string)
				e.Want(e.Send("DELETE", mePath, token, object{"password": apitest.GoodPassword}), 204, "")
				register(step)
			}
			e.Clock.Advance([]time.Duration{time.Second, 5 * time.Minute, 59 * time.Minute, 65 * time.Minute}[random.IntN(4)])
			ask(1000 + step)
			e.AwaitMail()
			valid := false
			for _, m := range slices.Backward(e.inbox.Messages(address)) {
				if strings.Contains(m.Link(), "kind=reset") && !valid {
					a := e.Send("POST", "/api/v1/auth/login", "", object{"email": address, "password": m.Code()}, from(2000+random.IntN(60000))...)
					valid = a.Problem(t).Code == "password_change_required"
				}
			}
			if !valid {
				t.Fatalf("seed %d, step %d: the owner has no valid code", seed, step)
			}
		}
	}
}
