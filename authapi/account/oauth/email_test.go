package oauth_test

import (
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
	"sluice/authapi/operator"
)

func wantEmails(x *apitest.OAuth, ofAccount, ofIdentity string) {
	x.T.Helper()
	if user, err := x.Server.Operator.FindUser(ofAccount); err != nil || user.Username != "cyra" {
		x.T.Errorf("%s belongs to %q (%v), want cyra", ofAccount, user.Username, err)
	}
	if identity, _ := x.Cluster.Identity("google", "1"); identity.Email != ofIdentity {
		x.T.Errorf("the identity has the address %s, want %s", identity.Email, ofIdentity)
	}
}

func TestEmail_FollowsTheProvider(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	signInAs := func(address string, verified bool) string {
		x.IDP.Set(idp.User{Subject: "1", Name: "cyra", Email: address, Unverified: !verified})
		return tokenFrom(x, "google")
	}
	signInAs("old@example.com", true)
	signInAs("new@example.com", false)
	wantEmails(x, "old@example.com", "old@example.com")
	signInAs("New@example.com", true)
	wantEmails(x, "new@example.com", "new@example.com")

	x.IDP.Set(idp.User{Subject: "2", Name: "successor", Email: "old@example.com"})
	x.WantUser(tokenFrom(x, "google"), "successor")
	token := signInAs("old@example.com", true)
	wantEmails(x, "new@example.com", "old@example.com")
	if events := x.Events(token, "?event=user.email_changed"); len(events) != 2 || events[0]["result"] != "failure" {
		t.Errorf("the events are %v, want a change and then a failure", events)
	}
}

func TestEmail_CorrectedByAnOperator(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	x.IDP.Set(idp.User{Subject: "1", Name: "cyra", Email: cyrasAddress})
	tokenFrom(x, "google")
	reset, err := x.Server.Operator.IssueResetCode(t.Context(), operator.Operator{}, "cyra")
	if err != nil {
		t.Fatal(err)
	}
	for address, accepted := range map[string]bool{"no address": false, x.Register().Email: false, "Work@example.com": true} {
		if _, err := x.Server.Operator.SetEmail(t.Context(), operator.Operator{Name: "olga"}, "cyra", address); (err == nil) != accepted {
			t.Errorf("%q: the error is %v, want accepted = %t", address, err, accepted)
		}
	}
	x.Want(useOneTime(x, reset.Code), 401, "invalid_credentials")
	x.IDP.Set(idp.User{Subject: "1", Email: "private@example.com"})
	tokenFrom(x, "google")
	wantEmails(x, "work@example.com", "private@example.com")
	if events := x.OperatorEvents("user.email_changed"); len(events) != 1 || events[0].ActorID != "olga" {
		t.Errorf("the events are %+v, want one by olga", events)
	}
}

func TestEmail_TrustMovesNoAccount(t *testing.T) {
	t.Parallel()
	x := startCompany(t, false)
	createCyra(x)
	tokenFrom(x, "trusted")
	x.IDP.Set(idp.User{Subject: "1", Email: "new@example.com", Unverified: true})
	tokenFrom(x, "trusted")
	if user, _ := x.Server.Operator.FindUser("cyra"); user.Email != cyrasAddress {
		t.Errorf("the address is %s, want %s", user.Email, cyrasAddress)
	}
}

func TestEmail_AnOldImportOpensNoOtherAccount(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	line := object{"type": "user", "username": "cyra", "email": "old@example.com", "password_hash": cyrasHash}
	wantRefused := func(when string) {
		t.Helper()
		if report := x.Import(line); report.Failed != 1 || report.Updated != 0 {
			t.Errorf("%s: the report is %+v, want one failure and no change", when, report)
		}
	}
	x.Import(line)
	if _, err := x.Server.Operator.SetEmail(t.Context(), operator.Operator{}, "cyra", "new@example.com"); err != nil {
		t.Fatal(err)
	}
	wantRefused("the address is free")
	x.IDP.Set(idp.User{Subject: "2", Name: "bob", Email: "old@example.com"})
	tokenFrom(x, "google")
	wantRefused("bob has the address")
	delete(line, "username")
	wantRefused("the line has only the address")
}
