package operator_test

import (
	"encoding/json"
	"strings"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

// backupLines returns the lines of rows.
func backupLines(t *testing.T, rows ...state.BackupRow) string {
	t.Helper()
	var lines strings.Builder
	if err := operator.WriteBackupLines(&lines, rows); err != nil {
		t.Fatal(err)
	}
	return lines.String()
}

// wantRefusal imports one line, and wants it refused with a detail.
func wantRefusal(e *apitest.API, line, detail string) {
	e.T.Helper()
	report, err := e.Server.Operator.Importer(operator.Operator{}).Import(e.T.Context(), strings.NewReader(line), 1, false)
	if err != nil || len(report.Errors) != 1 || !strings.Contains(report.Errors[0].Detail, detail) {
		e.T.Errorf("the import says %+v, %v; want one refusal with %q", report, err, detail)
	}
}

func TestImport_GivesNoDeletedPersonsKeyToANewcomer(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	const secret = "old_7c1f0b9e4a2d48e6b35a90d1c8f27e64"
	key := object{"type": "api_key", "name": "old", "owner": "grace@example.com", "key": secret}
	e.Import(object{"type": "user", "username": "grace", "email": "grace@example.com"}, key)
	e.WantKeys("imported", 200, key)
	mustDeleteUser(e, "grace")
	if _, err := e.Cluster.Propose(t.Context(), [16]byte{1}, state.PruneEnded{}); err != nil {
		t.Fatal(err)
	}
	e.Import(object{"type": "user", "username": "newcomer", "email": "grace@example.com"})
	if report := e.Import(key); report.Failed != 1 {
		t.Errorf("the second import says %+v, want the line refused", report)
	}
	e.WantKeys("imported again", 401, key)
}

func TestImportBackup_KeyThatLeaksAfterItsOwnersDeletionStaysRevoked(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	key := e.KeyWith(p.Token, p.Org, object{"owner": "acme"})
	stored, err := e.Cluster.Key(key["id"].(string))
	if err != nil {
		t.Fatal(err)
	}
	deletion := state.DeleteOwner{OrganizationID: p.Org, Owner: "acme", Actor: state.Actor{Operator: true}}
	if _, err := e.Cluster.Propose(t.Context(), [16]byte{1}, deletion); err != nil {
		t.Fatal(err)
	}
	e.Want(e.Send("POST", "/api/v1/keys/leaks", "", []object{{"token": key["key"]}}), 204, "")
	wantRefusal(e, backupLines(t, state.BackupRow{Key: stored, Named: true}), "stays revoked")
	e.WantKeys("after the import", 401, key)
}

func TestImportBackup_RefusesLines(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	member := backupLines(t, state.BackupRow{Member: &state.Membership{OrganizationID: "org_1", UserID: "usr_1", Role: state.RoleOwner}})
	wantRefusal(e, strings.Replace(member, `"owner"`, `"viewer"`, 1), "role: differs from the backup")
	wantRefusal(e, `{"type":"member","record":"AAAA"}`, "record: is damaged")

	user := state.User{ID: "usr_1", Username: "ada", PersonalOrg: "org_1", FactorAt: 1, SealedTOTP: "AAAA"}
	wantRefusal(e, backupLines(t, state.BackupRow{User: &user, Organization: &state.Organization{ID: "org_1", Personal: true}}), "secrets.previous_key_file")

	// The largest metadata makes a backup's line longer than any other may be.
	large := backupLines(t, state.BackupRow{Owner: &state.Owner{OrganizationID: "org_1", ID: "acme", Metadata: state.Metadata(strings.Repeat("x", 27<<10))}})
	report, err := e.Server.Operator.Importer(operator.Operator{}).Import(t.Context(), strings.NewReader(large), 1, false)
	if err != nil || len(report.Errors) != 1 || report.Errors[0].Code != state.CodeNotFound {
		t.Errorf("the import says %+v, %v; want only that the organization is not found", report, err)
	}
	other, _ := json.Marshal(object{"type": "user", "email": "a@example.com", "username": strings.Repeat("x", len(large))})
	wantRefusal(e, string(other), "is longer than 32 KiB")
}
