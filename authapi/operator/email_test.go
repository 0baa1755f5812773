package operator_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

func wantVerified(e *apitest.API, name string, want bool) {
	e.T.Helper()
	if user, err := e.Server.Operator.FindUser(name); err != nil || user.EmailVerified != want {
		e.T.Errorf("%s is %+v (%v), want verified = %t", name, user, err, want)
	}
}

func TestImport_VerifiesOnlyTheAccountsThatItCreates(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	stranger := e.Register()
	line := func(email string, verified any) apitest.Object {
		return apitest.Object{"type": "user", "email": email, "email_verified": verified}
	}
	report := e.Import(line("ada@example.com", true), line("bob@example.com", false), line("cyra@example.com", nil), line(stranger.Email, true))
	if report.Users != 3 || report.Failed != 1 || !strings.HasPrefix(report.Errors[0].Detail, "email_verified") {
		t.Errorf("the report is %+v, want three users and a difference", report)
	}
	if report := e.Import(line("ada@example.com", nil)); report.Exist != 1 {
		t.Errorf("the report of a line without a value is %+v, want no difference", report)
	}
	for name, want := range map[string]bool{"ada": true, "bob": false, "cyra": false, stranger.Name: false} {
		wantVerified(e, name, want)
	}

	var export bytes.Buffer
	if err := operator.WriteExport(&export, clusterExport{c: e.Cluster}); err != nil {
		t.Fatal(err)
	}
	other := apitest.StartAccounts(t, nil)
	if report, err := other.Server.Operator.Importer(operator.Operator{}).Import(t.Context(), &export, 1, false); err != nil || report.Failed != 0 {
		t.Fatalf("the import of an export: %+v, %v", report, err)
	}
	wantVerified(other, "ada", true)
	wantVerified(other, "bob", false)
}

// With open sign-up and no mail, a stranger can register a colleague's address before an operator adds that colleague.
func TestOperators_GiveNoRoleToAnUnprovenAddress(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	operators := e.Server.Operator
	stranger, verified, byName := e.Register(), e.Register(), e.Register()
	_, err := operators.SetVerifiedEmail(t.Context(), apitest.Operator, verified.ID, verified.Email)
	created, err2 := operators.CreateUser(t.Context(), apitest.Operator, "colleague", "colleague@example.com", false)
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{stranger.Email: false, verified.Email: true, created.Email: true, byName.ID: true} {
		_, err := operators.AddMember(t.Context(), apitest.Operator, operator.DefaultOrgID, name, state.RoleAdmin, "")
		if (err == nil) != want || !want && !strings.Contains(err.Error(), stranger.ID) {
			t.Errorf("adding %s gives %v; want success: %t", name, err, want)
		}
	}
}

// A stranger could register with a colleague's address, wait for what an operator gives to it, and then correct the address.
func TestOperators_GiveNothingToALockedAccount(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Auth.RequireVerifiedEmail = true })
	p, repairs := e.Register(), e.Server.Operator
	for _, verified := range []bool{false, true} {
		if _, err := repairs.AddMember(t.Context(), apitest.Operator, operator.DefaultOrgID, p.Email, state.RoleAdmin, ""); (err == nil) != verified {
			t.Errorf("verified = %t: adding a member gives %v", verified, err)
		}
		report := e.Import(apitest.Object{"type": "api_key", "name": "old", "owner": p.Email, "key": "old_7c1f0b9e4a2d48e6b35a90d1c8f27e64"})
		if (report.Keys == 1) != verified {
			t.Errorf("verified = %t: the report of a key's import is %+v", verified, report)
		}
		if _, err := repairs.SetVerifiedEmail(t.Context(), apitest.Operator, p.ID, p.Email); err != nil {
			t.Fatal(err)
		}
	}
}
