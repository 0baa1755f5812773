package operator_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

func startLocking(t *testing.T) *apitest.API {
	t.Helper()
	return apitest.StartAccounts(t, func(c *authapi.Config) { c.Auth.RequireVerifiedEmail = true })
}

func personalKeyLine(owner string) apitest.Object {
	return apitest.Object{"type": "api_key", "name": "old", "owner": owner, "key": "old_7c1f0b9e4a2d48e6b35a90d1c8f27e64" + owner}
}

func wantOutcome(t *testing.T, r operator.ImportReport, want string) {
	t.Helper()
	if got := fmt.Sprintf("%d users, %d keys, %d exist, %d updated, %d failed", r.Users, r.Keys, r.Exist, r.Updated, r.Failed); got != want {
		t.Errorf("got %s, want %s; errors: %v", got, want, r.Errors)
	}
}

func TestImport_NamesALockedAccountOnlyByItsID(t *testing.T) {
	t.Parallel()
	e := startLocking(t)
	p := e.Register()
	user := apitest.Object{"type": "user", "id": p.ID, "username": p.Name, "email": p.Email}
	wantOutcome(t, e.Import(user, personalKeyLine(p.ID)), "0 users, 1 keys, 1 exist, 0 updated, 0 failed")
	wantOutcome(t, e.Import(personalKeyLine(p.Name), personalKeyLine(p.Email)), "0 users, 0 keys, 0 exist, 0 updated, 2 failed")
}

// The stranger unlocks the account with another address, at any time.
func TestImport_GivesAStrangerNoKey(t *testing.T) {
	t.Parallel()
	for unlockAt := range 4 {
		t.Run(fmt.Sprint("unlocked before import ", unlockAt), func(t *testing.T) {
			t.Parallel()
			e := startLocking(t)
			p := e.Register()
			lines := []any{apitest.Object{"type": "user", "username": p.Name, "email": p.Email}, personalKeyLine(p.Name), personalKeyLine(p.Email)}
			for i, step := range []struct {
				lines []any
				want  string
			}{
				{lines, "1 users, 1 keys, 0 exist, 0 updated, 1 failed"},
				{lines[1:], "0 users, 0 keys, 1 exist, 0 updated, 1 failed"},
				{lines, "0 users, 0 keys, 2 exist, 0 updated, 1 failed"},
			} {
				if i == unlockAt {
					if _, err := e.Server.Operator.SetVerifiedEmail(t.Context(), apitest.Operator, p.ID, "eve@example.com"); err != nil {
						t.Fatal(err)
					}
				}
				wantOutcome(t, e.Import(step.lines...), step.want)
			}
			if keys, err := e.Cluster.Keys(p.Org, "", 1); len(keys) != 0 || err != nil {
				t.Errorf("the stranger has the keys %v (%v), want none", keys, err)
			}
		})
	}
}

func TestImport_AStrangerRegistersMeanwhile(t *testing.T) {
	t.Parallel()
	for _, line := range []apitest.Object{{"type": "user", "username": "rosa", "email": "rosa@example.com"}, personalKeyLine("rosa")} {
		e := startLocking(t)
		e.Cluster.BeforeNext(state.TypeImportAccounts, func() {
			e.Send("POST", "/api/v1/auth/register", "", apitest.Object{"email": "rosa@example.com", "password": apitest.GoodPassword})
		})
		report, err := e.Server.Operator.Importer(operator.Operator{}).Import(t.Context(), strings.NewReader(apitest.Encode(line)), 1, false)
		if err != nil {
			t.Fatal(err)
		}
		wantOutcome(t, report, "0 users, 0 keys, 0 exist, 0 updated, 1 failed")
	}
}

func TestImport_ABackupTakesTheAddressFromALockedAccount(t *testing.T) {
	t.Parallel()
	e := startLocking(t)
	user := state.User{ID: "usr_1", Username: "ada", Email: e.Register().Email, EmailVerified: true, PersonalOrg: "org_1"}
	var lines bytes.Buffer
	if err := operator.WriteBackupLines(&lines, []state.BackupRow{{User: &user, Organization: &state.Organization{ID: "org_1", Personal: true}}}); err != nil {
		t.Fatal(err)
	}
	report, err := e.Server.Operator.Importer(operator.Operator{}).Import(t.Context(), &lines, 1, false)
	if err != nil {
		t.Fatal(err)
	}
	wantOutcome(t, report, "1 users, 0 keys, 0 exist, 0 updated, 0 failed")
	wantVerified(e, user.Email, true)
}

func TestImport_TakesAnExportWithLostAddresses(t *testing.T) {
	t.Parallel()
	e, other := startLocking(t), startLocking(t)
	first, second := e.Register(), e.Register()
	e.Import(apitest.Object{"type": "user", "email": first.Email}, apitest.Object{"type": "user", "email": second.Email})
	var export bytes.Buffer
	if err := operator.WriteExport(&export, clusterExport{c: e.Cluster}); err != nil {
		t.Fatal(err)
	}
	var lines []any
	for line := range strings.Lines(export.String()) {
		lines = append(lines, json.RawMessage(line))
	}
	wantOutcome(t, e.Import(lines...), "0 users, 0 keys, 4 exist, 0 updated, 0 failed")

	other.Import(apitest.Object{"type": "user", "username": first.Name, "email": "namesake@example.com"})
	wantOutcome(t, other.Import(lines...), "4 users, 0 keys, 0 exist, 0 updated, 0 failed")
	wantOutcome(t, other.Import(lines...), "0 users, 0 keys, 4 exist, 0 updated, 0 failed")
	wantOutcome(t, other.Import(apitest.Object{"type": "user", "username": "no-id", "email": ""}), "0 users, 0 keys, 0 exist, 0 updated, 1 failed")
}

func TestImport_TakesBackAVerifiedMark(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	line := apitest.Object{"type": "user", "email": "ada@example.com", "email_verified": true}
	e.Import(line)
	line["email_verified"] = false
	line["id"] = e.Register().ID
	wantOutcome(t, e.Import(line), "0 users, 0 keys, 0 exist, 0 updated, 1 failed")
	delete(line, "id")
	wantOutcome(t, e.Import(line, line), "0 users, 0 keys, 1 exist, 1 updated, 0 failed")
	wantVerified(e, "ada", false)
}
