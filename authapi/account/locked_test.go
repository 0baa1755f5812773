package account_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

// signInAs signs in with Google. Unless the address is vouched for, the person has a private account there.
func (e mailer) signInAs(subject, address string, vouched bool, query string) apitest.Answer {
	e.T.Helper()
	e.IDP.Set(idp.User{Subject: subject, Email: address})
	e.IDP.Fail(idp.Faults{Claims: func(claims jwt.MapClaims) {
		if !vouched {
			delete(claims, "hd")
		}
	}})
	defer e.IDP.Fail(idp.Faults{})
	return e.SignIn(e.Browser(), "google", query)
}

func TestLocked_LosesItsAddress(t *testing.T) {
	t.Parallel()
	// The holder's address shows the result, so the ways ignore their errors.
	ways := map[string]struct {
		command uint16
		take    func(e mailer, address string)
	}{
		"user create": {state.TypeRegisterUser, func(e mailer, address string) {
			e.Server.Operator.CreateUser(e.T.Context(), apitest.Operator, "made", address, false)
		}},
		"user set-email": {state.TypeSetEmail, func(e mailer, address string) {
			e.Server.Operator.SetEmail(e.T.Context(), apitest.Operator, e.Register().ID, address)
		}},
		"user set-email --verified": {state.TypeVerifyEmail, func(e mailer, address string) {
			e.Server.Operator.SetVerifiedEmail(e.T.Context(), apitest.Operator, e.Register().ID, address)
		}},
		"import": {state.TypeImportAccounts, func(e mailer, address string) {
			e.Server.Operator.Importer(operator.Operator{}).Import(e.T.Context(), strings.NewReader(apitest.Encode(object{"type": "user", "email": address})), 1, false)
		}},
		"provider": {state.TypeRegisterIdentity, func(e mailer, address string) { e.signInAs("1", address, true, "") }},
		"new address at the provider": {state.TypeSetEmail, func(e mailer, address string) {
			e.signInAs("1", "previous@example.com", true, "")
			e.signInAs("1", address, true, "")
		}},
	}
	losses := map[string]int{"locked": 1, "disabled": 1, "verified meanwhile": 0, "setting turned off": 0}
	for name, way := range ways {
		for holder, want := range losses {
			t.Run(name+"/"+holder, func(t *testing.T) {
				t.Parallel()
				e := startMailer(t, func(c *authapi.Config) { c.Auth.RequireVerifiedEmail = holder != "setting turned off" })
				p := e.Ready("google").Register()
				user, _ := e.Cluster.User(p.ID)
				user.MustVerify = true
				switch holder {
				case "disabled":
					user.DisabledAt = 1
				case "verified meanwhile":
					e.Cluster.BeforeNext(way.command, func() { e.Want(e.confirm(p.Token, e.inbox.Next(p.Email).Code()), 200, "") })
				}
				e.Cluster.PutUser(*user)
				way.take(e, p.Email)
				now, err := e.Server.Operator.FindUser(p.Email)
				if err != nil {
					t.Fatal(err)
				}
				if lost := now.ID != p.ID; lost != (want == 1) {
					t.Errorf("the address is lost: got %t, want %t", lost, !lost)
				}
				if got := len(e.EveryEvent(map[string]string{"event": "user.email_lost"}).Data); got != want {
					t.Errorf("got %d events, want %d", got, want)
				}
				if _, err := e.Server.Operator.FindUser(p.Name); err != nil {
					t.Errorf("got %v, want the account to stay", err)
				}
			})
		}
	}
}

func TestLocked_ARegistrationPointsToTheReset(t *testing.T) {
	t.Parallel()
	const address = "vera@example.com"
	e := startMailer(t, requireVerified)
	e.Ready("google")
	stranger := e.signInAs("1", address, false, "").Object(t)["token"].(string)
	e.inbox.Next(address)
	register := func(headers ...string) apitest.Answer {
		return e.Send("POST", "/api/v1/auth/register", "", object{"email": address, "password": apitest.GoodPassword}, headers...)
	}
	for _, a := range []apitest.Answer{register(), register("Idempotency-Key", "k"), e.signInAs("2", address, false, "")} {
		if a.Status != 409 || !strings.Contains(a.Body, forgotPath) {
			t.Fatalf("got %d %s, want a 409 that names the reset", a.Status, a.Body)
		}
	}
	wantAddress(e.API, stranger, address, false, true)
	wantAddress(e.API, useCode(e.API, address, e.forgot(address), nextPassword).Object(t)["token"].(string), address, true, false)
	e.Want(e.Send("GET", mePath, stranger, nil), 401, "")
	e.Want(e.signInAs("1", address, false, ""), 409, "email_in_use")
}

func TestLocked_CorrectsAtOnce(t *testing.T) {
	t.Parallel()
	const right = "right@example.com"
	e := startMailer(t, requireVerified)
	p, other := e.Register(), e.Register()
	mistyped, code := e.inbox.Next(p.Email).Code(), e.changeCode(p, right)
	wantAddress(e.API, p.Token, right, false, true)
	e.Want(e.confirm(p.Token, mistyped), 422, "invalid_input")

	e.changeCode(other, right)
	wantAddress(e.API, other.Token, other.Email, false, true)
	e.Want(e.confirm(other.Token, code), 422, "invalid_input")

	phone := useCode(e.API, right, apitest.GoodPassword, "").Object(t)["token"].(string)
	e.Want(e.confirm(phone, code), 200, "")
	wantAddress(e.API, p.Token, right, true, false)
	e.wantMails(p.Email, 1)
}

func TestLocked_ACorrectionLosesItsRaces(t *testing.T) {
	t.Parallel()
	const next = "next@example.com"
	for status, first := range map[int]func(e mailer, p apitest.Person, code string){
		401: func(e mailer, p apitest.Person, _ string) { useCode(e.API, p.Email, e.forgot(p.Email), nextPassword) },
		409: func(e mailer, p apitest.Person, code string) { e.confirm(p.Token, code) },
		202: func(e mailer, _ apitest.Person, _ string) { e.Import(object{"type": "user", "email": next}) },
	} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			t.Parallel()
			e := startMailer(t, requireVerified)
			p := e.Register()
			code := e.inbox.Next(p.Email).Code()
			e.Cluster.BeforeNext(state.TypeSetEmail, func() { first(e, p, code) })
			e.Want(e.Send("POST", emailPath, p.Token, object{"email": next, "password": apitest.GoodPassword}), status, "")
			if user, err := e.Server.Operator.FindUser(p.ID); err != nil || user.Email != p.Email {
				t.Errorf("got the address %q (%v), want %q", user.Email, err, p.Email)
			}
		})
	}
}

func TestLocked_AResetCodeFollowsItsAddress(t *testing.T) {
	t.Parallel()
	e := startMailer(t, requireVerified)
	first, second := e.Register(), e.Register()
	e.inbox.Next(first.Email)
	code := e.forgot(first.Email)
	e.changeCode(first, "away@example.com")
	e.Want(useCode(e.API, first.Name, code, nextPassword), 401, "invalid_credentials")
	e.changeCode(second, first.Email)
	e.SpeaksFor(useCode(e.API, first.Email, code, nextPassword), second.Org)
	e.Want(useCode(e.API, first.Email, code, apitest.GoodPassword), 401, "invalid_credentials")
}

func TestLocked_AResetCodeOutlastsAnAccountThatWasNotLocked(t *testing.T) {
	t.Parallel()
	e := startMailer(t, requireVerified)
	older, locked := e.registerVerified(), e.Register()
	code := e.forgot(older.Email)
	e.Want(e.Send("DELETE", mePath, older.Token, object{"password": apitest.GoodPassword}), 204, "")
	e.changeCode(locked, older.Email)
	e.SpeaksFor(useCode(e.API, older.Email, code, nextPassword), locked.Org)
}
