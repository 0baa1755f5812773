package cli_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/secret"
)

func TestAdminClient_Errors(t *testing.T) {
	t.Parallel()
	token := secret.New()
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "Bearer "+token {
			fmt.Fprint(w, "{}")
			return
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, `{"status":403,"code":"forbidden","detail":"not from there"}`)
	})
	other := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") })
	moved := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "http://"+address+"/v1/cluster", http.StatusFound)
	})
	dir := t.TempDir()
	off := filepath.Join(dir, "off.toml")
	on := filepath.Join(dir, "on.toml")
	text := "initial_members = [\"127.0.0.1:7100\"]\npeer.listen = \"127.0.0.1:7100\"\nsecrets.cluster = \"" + secret.New() + "\"\nsecrets.key = \"" + secret.New() + "\"\n"
	for path, admin := range map[string]string{off: "admin.listen = \"\"\n", on: "admin.listen = \"" + address + "\"\nadmin.token = \"" + token + "\"\n"} {
		if err := os.WriteFile(path, []byte(text+admin), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, test := range []struct {
		args      []string
		variables []string
		code      int
		stderr    string
	}{
		{[]string{"--admin", address}, nil, cli.ExitFailed, "forbidden: not from there"},
		{[]string{"--admin", address}, []string{"SLUICE_ADMIN__TOKEN=" + token}, cli.ExitDone, ""},
		{[]string{"--config", on}, nil, cli.ExitDone, ""},
		{[]string{"--config", off}, nil, cli.ExitUsage, "admin.listen is empty"},
		{[]string{"--config", on, "--admin", address}, nil, cli.ExitUsage, "both select the node"},
		{[]string{"--config", on + ".not"}, nil, cli.ExitUsage, "no such file"},
		{nil, []string{"SLUICE_ADMIN=http://" + address + "/", "SLUICE_ADMIN__TOKEN=" + token}, cli.ExitDone, ""},
		{[]string{"--admin", "http://" + address}, []string{"SLUICE_ADMIN=nonsense", "SLUICE_ADMIN__TOKEN=" + token}, cli.ExitDone, ""},
		{nil, []string{"SLUICE_ADMIN=nonsense"}, cli.ExitUsage, "SLUICE_ADMIN: want host:port"},
		{[]string{"--admin", "nonsense"}, nil, cli.ExitUsage, "want host:port"},
		{[]string{"--admin", address, "--output", "xml"}, nil, cli.ExitUsage, "--output"},
		{[]string{"--admin", address, "--timeout", "1ms"}, nil, cli.ExitUsage, "--timeout: want 100ms to 1h"},
		{[]string{"--admin", "127.0.0.1:1"}, nil, cli.ExitFailed, "the node at http://127.0.0.1:1 is not running"},
		{[]string{"--admin", "unix:" + on + ".not"}, nil, cli.ExitFailed, "its log says why: see `journalctl -u sluice`"},
		{[]string{"--admin", other}, nil, cli.ExitFailed, "the response is not from a Sluice node"},
		{[]string{"--admin", moved}, nil, cli.ExitFailed, "not an admin listener?"},
	} {
		_, stderr, code := clitest.Run(t, test.variables, append([]string{"cluster", "status"}, test.args...)...)
		if code != test.code || !strings.Contains(stderr, test.stderr) || strings.Contains(stderr, token) {
			t.Errorf("%v: code %d, %s; want %d, %s", test.args, code, stderr, test.code, test.stderr)
		}
	}
}

func TestSend_ReadsOAuthErrors(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]string{
		`{"status":503,"code":"cluster_unavailable","detail":"no leader","error":"temporarily_unavailable"}`: "cluster_unavailable: no leader",
		`{"message":"down"}`: "not Sluice's API?",
	} {
		address := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, body)
		})
		client, err := adminclient.NewPublic(shell.Env{}, "http://"+address)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := client.Send(t.Context(), adminapi.Endpoint{Pattern: "POST /oauth2/revoke"}, nil, "", nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", body, err, want)
		}
	}
}
