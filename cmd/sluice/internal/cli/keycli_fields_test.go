package cli_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi/account/organization"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
)

// Each field of keys can be set, changed, removed and seen on the command line.
func TestKeyFields_HaveTheirFlags(t *testing.T) {
	t.Parallel()
	rows := map[string]struct{ flag, argument, value string }{ // `key show` prints the JSON value as the argument
		"owner":            {"owner", "acme", `"acme"`},
		"metadata":         {"metadata", "plan=pro", `{"plan":"pro"}`},
		"allowed_networks": {"network", "192.0.2.0/24", `["192.0.2.0/24"]`},
	}
	for _, name := range organization.KeyFieldNames() {
		if name == "enabled" { // it has the commands enable and disable
			continue
		}
		row, ok := rows[name]
		if !ok {
			t.Errorf("%s needs a flag in package keycli, and a row in this test", name)
			continue
		}
		flag := " --" + row.flag + " " + row.argument
		for args, want := range map[string]string{
			"create ci --organization org_1" + flag: row.value,
			"update key_1" + flag:                   row.value,
			"update key_1 --clear " + row.flag:      "null",
		} {
			sent, _ := runKeyCommand(t, args, `{"id":"key_1"}`)
			if string(sent[name]) != want && string(sent[name+"_patch"]) != want {
				t.Errorf("`key %s` sends %s as %q, want %s", args, name, sent[name], want)
			}
		}
		if _, shown := runKeyCommand(t, "show key_1", fmt.Sprintf(`{"id":"key_1",%q:%s}`, name, row.value)); !strings.Contains(shown, row.argument) {
			t.Errorf("`key show` lacks the %s %s:\n%s", name, row.argument, shown)
		}
	}
}

// runKeyCommand runs `sluice key` against a public API that gives one answer. It returns the body of the last request, and the output.
func runKeyCommand(t *testing.T, args, answer string) (sent map[string]json.RawMessage, stdout string) {
	t.Helper()
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		sent = nil
		json.NewDecoder(r.Body).Decode(&sent) // a GET has no body
		fmt.Fprint(w, answer)
	})
	stdout, stderr, code := clitest.Run(t, []string{"SLUICE_URL=http://" + address, "SLUICE_API_KEY=sk_mine"}, strings.Fields("key "+args)...)
	if code != cli.ExitDone {
		t.Errorf("`key %s` exits with %d: %s", args, code, stderr)
	}
	return sent, stdout
}
