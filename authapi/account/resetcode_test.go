package account_test

import (
	"strings"
	"testing"
	"time"

	"sluice/authapi/account"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

func resetCode(e *apitest.API, p apitest.Person) string {
	e.T.Helper()
	made, err := e.Server.Operator.IssueResetCode(e.T.Context(), operator.Operator{Name: "shop"}, strings.ToUpper(p.Email))
	if err != nil || made.Email != p.Email {
		e.T.Fatalf("a code for %s: %+v, %v", p.Email, made, err)
	}
	return made.Code
}

func useCode(e *apitest.API, name, code, next string) apitest.Answer {
	e.T.Helper()
	return e.Send("POST", "/api/v1/auth/login", "", object{"username": name, "password": code, "new_password": next})
}

const nextPassword = "seven lamps by the tide"

func TestResetCode_ChangesNothingUntilUsed(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, other := e.Register(), e.Register()
	first, second := resetCode(e, p), resetCode(e, p)
	e.Want(useCode(e, other.Name, first, nextPassword), 401, "invalid_credentials")
	e.Want(useCode(e, "unknown", first, nextPassword), 401, "invalid_credentials")
	e.Want(useCode(e, p.Name, first+"a", nextPassword), 401, "invalid_credentials")
	e.Want(useCode(e, p.Name, first, ""), 403, "password_change_required")
	e.Want(useCode(e, p.Name, first, "short"), 422, "invalid_input")
	e.Login(p)
	e.WantUser(p.Token, p.Name)

	e.SpeaksFor(useCode(e, p.Name, first+"\n", nextPassword), p.Org)
	e.Want(e.Send("GET", "/api/v1/auth/me", p.Token, nil), 401, "invalid_credential")
	e.Want(useCode(e, p.Name, nextPassword, ""), 200, "")
	for _, ended := range []string{first, second, apitest.GoodPassword} {
		e.Want(useCode(e, p.Email, ended, nextPassword+"s"), 401, "invalid_credentials")
	}
	if events := e.OperatorEvents("user.reset_code_issued"); len(events) != 2 || events[0].ActorID != "shop" {
		t.Errorf("events = %+v", events)
	}
}

func TestResetCode_Ends(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	code := resetCode(e, p)
	e.Clock.Advance(59 * time.Minute)
	e.Want(useCode(e, p.Name, code, ""), 403, "password_change_required")
	e.Clock.Advance(time.Minute)
	e.Want(useCode(e, p.Name, code, nextPassword), 401, "invalid_credentials")

	code = resetCode(e, p)
	if _, err := e.Server.Operator.SetUserDisabled(t.Context(), operator.Operator{}, p.ID, true, ""); err != nil {
		t.Fatal(err)
	}
	e.Want(useCode(e, p.Name, code, nextPassword), 401, "invalid_credentials")
	for _, name := range []string{p.Name, "unknown"} {
		if _, err := e.Server.Operator.IssueResetCode(t.Context(), operator.Operator{}, name); err == nil {
			t.Errorf("%s got a code", name)
		}
	}
}

func TestResetCode_UnlinksUnlessTheAddressIsVerified(t *testing.T) {
	t.Parallel()
	for _, verified := range []bool{false, true} {
		e := apitest.StartAccounts(t, nil)
		p := e.Register()
		identity := state.Identity{Provider: "github", Subject: "1", UserID: p.ID, Email: "stranger@example.com", CreatedAt: 1}
		if verified {
			identity.Email = p.Email
		}
		if result, err := e.Cluster.Propose(t.Context(), [16]byte{1}, state.LinkIdentity{Identity: identity, SessionID: p.Session}); err != nil || result.Refused != "" {
			t.Fatalf("%+v, %v", result, err)
		}
		e.Want(useCode(e, p.Name, resetCode(e, p), nextPassword), 200, "")
		result, err := e.Cluster.Propose(t.Context(), [16]byte{2}, state.UnlinkIdentity{UserID: p.ID, Provider: "github"})
		if stayed := result.Refused == ""; err != nil || stayed != verified {
			t.Errorf("verified = %t, the identity stayed = %t, %v", verified, stayed, err)
		}
	}
}

func TestSignInGuard_RestartsWithANewPassword(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	lockOut := func() {
		for range 10 {
			e.Want(useCode(e, p.Name, "a previous password", ""), 401, "invalid_credentials")
		}
		e.Want(useCode(e, p.Name, "a previous password", ""), 429, "rate_limit_exceeded")
	}
	lockOut()
	e.Want(e.Send("POST", "/api/v1/auth/password", p.Token, object{"current_password": apitest.GoodPassword, "new_password": nextPassword}), 204, "")
	lockOut()
	e.Want(useCode(e, p.Name, resetCode(e, p), apitest.GoodPassword), 200, "")
	e.Login(p)
	lockOut()
	made, err := e.Server.Operator.ResetPassword(t.Context(), operator.Operator{}, p.Name, account.Cleanup{})
	if err != nil {
		t.Fatal(err)
	}
	e.Want(useCode(e, p.Name, made.Password, nextPassword), 200, "")
}
