package authapi_test

import (
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/raftfsm/state"
)

func (e *edge) resetCode(p person) string {
	e.t.Helper()
	made, err := e.srv.IssueResetCode(e.t.Context(), authapi.Operator{Name: "shop"}, strings.ToUpper(p.email))
	if err != nil || made.Email != p.email {
		e.t.Fatalf("a code for %s: %+v, %v", p.email, made, err)
	}
	return made.Code
}

func (e *edge) useCode(name, code, next string) answer {
	e.t.Helper()
	return e.send("POST", "/api/v1/auth/login", "", object{"username": name, "password": code, "new_password": next})
}

const nextPassword = "seven lamps by the tide"

func TestResetCode_ChangesNothingUntilUsed(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p, other := e.register(), e.register()
	first, second := e.resetCode(p), e.resetCode(p)
	e.want(e.useCode(other.name, first, nextPassword), 401, "invalid_credentials")
	e.want(e.useCode("unknown", first, nextPassword), 401, "invalid_credentials")
	e.want(e.useCode(p.name, first+"a", nextPassword), 401, "invalid_credentials")
	e.want(e.useCode(p.name, first, ""), 403, "password_change_required")
	e.want(e.useCode(p.name, first, "short"), 422, "invalid_input")
	e.login(p)
	e.wantUser(p.token, p.name)

	e.speaksFor(e.useCode(p.name, first+"\n", nextPassword), p.org)
	e.want(e.send("GET", "/api/v1/auth/me", p.token, nil), 401, "invalid_credential")
	e.want(e.useCode(p.name, nextPassword, ""), 200, "")
	for _, ended := range []string{first, second, goodPassword} {
		e.want(e.useCode(p.email, ended, nextPassword+"s"), 401, "invalid_credentials")
	}
	if events := e.operatorEvents("user.reset_code_issued"); len(events) != 2 || events[0].ActorID != "shop" {
		t.Errorf("events = %+v", events)
	}
}

func TestResetCode_Ends(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p := e.register()
	code := e.resetCode(p)
	e.clock.Advance(59 * time.Minute)
	e.want(e.useCode(p.name, code, ""), 403, "password_change_required")
	e.clock.Advance(time.Minute)
	e.want(e.useCode(p.name, code, nextPassword), 401, "invalid_credentials")

	code = e.resetCode(p)
	if _, err := e.srv.SetUserDisabled(t.Context(), authapi.Operator{}, p.id, true, ""); err != nil {
		t.Fatal(err)
	}
	e.want(e.useCode(p.name, code, nextPassword), 401, "invalid_credentials")
	for _, name := range []string{p.name, "unknown"} {
		if _, err := e.srv.IssueResetCode(t.Context(), authapi.Operator{}, name); err == nil {
			t.Errorf("%s got a code", name)
		}
	}
}

func TestResetCode_UnlinksUnlessTheAddressIsVerified(t *testing.T) {
	t.Parallel()
	for _, verified := range []bool{false, true} {
		e := newAccounts(t, nil)
		p := e.register()
		identity := state.Identity{Provider: "github", Subject: "1", UserID: p.id, Email: "stranger@example.com", CreatedAt: 1}
		if verified {
			identity.Email = p.email
		}
		if result, err := e.cluster.Propose(t.Context(), [16]byte{1}, state.LinkIdentity{Identity: identity, SessionID: p.session}); err != nil || result.Refused != "" {
			t.Fatalf("%+v, %v", result, err)
		}
		e.want(e.useCode(p.name, e.resetCode(p), nextPassword), 200, "")
		result, err := e.cluster.Propose(t.Context(), [16]byte{2}, state.UnlinkIdentity{UserID: p.id, Provider: "github"})
		if stayed := result.Refused == ""; err != nil || stayed != verified {
			t.Errorf("verified = %t, the identity stayed = %t, %v", verified, stayed, err)
		}
	}
}
