package cli_test

import (
	"os"
	"path/filepath"
	"testing"

	"sluice/authapi/operator"
	"sluice/node/nodetest"
)

// The restore at the end needs no --force, so none of the commands before it has stored the organization.
func TestCommands_FindDefaultAtANewNode(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Admin)).Members[0]
	at := []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}
	const id = operator.DefaultOrgID
	backup, lines := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "lines")
	text := `{"type":"api_key","name":"old","organization_id":"` + id + `","key":"the-first-old-key"}` + "\n" +
		`{"type":"owner","organization_id":"` + id + `","owner":"acme"}` + "\n"
	if err := os.WriteFile(lines, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	runCommandSteps(t, []commandStep{
		{at, "org list", 0, "^" + id + ".*: default"},
		{at, "org show default --output json", 0, `(?s)"created_at": "2.*"seller": true`},
		{at, "member list default", 0, ""},
		{at, "invitation list default", 0, ""},
		{at, "owner list", 0, ""},
		{at, "balance list default", 0, ""},
		{at, "key list --organization default", 0, ""},
		{at, "key stats", 0, `COMPLETE\n0 `},
		{at, "key usage --organization default", 0, ""},
		{at, "key periods --organization default", 0, ""},
		{at, "audit --organization default", 0, ""},
		{at, "why default", 0, "^organization " + id},
		{at, "limits explain default", 0, "^organization " + id},
		{at, "import --dry-run " + lines, 0, "1 keys"},
		{at, "limits free " + id, 0, ""},

		{at, "owner show acme", 1, "no such owner"},
		{at, "owner set acme --plan gold", 2, "plan"},
		{at, "org set-plan default gold", 2, "plan"},
		{at, "balance create default credits", 2, "policy"},
		{at, "member add default ada", 1, "no such user"},
		{at, "org delete default --yes", 1, "cannot be deleted"},

		{at, "backup " + backup, 0, ""},
		{at, "restore " + backup, 0, ""},
	})
}
