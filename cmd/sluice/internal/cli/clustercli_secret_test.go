package cli_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/adminapi"
	"sluice/node/secret"
)

func TestSecret_StatusAndRotate(t *testing.T) {
	t.Parallel()
	status := adminapi.SecretsStatus{
		Key: "aaaa", Configured: "bbbb", Nodes: []adminapi.SecretsNode{{ID: "nod_a", Name: "one", Alive: true, Keys: []string{"bbbb", "aaaa"}}, {ID: "nod_b"}},
	}
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.Method + " " + r.URL.Path {
		case "GET /v1/secrets":
			if err := json.NewEncoder(w).Encode(status); err != nil {
				t.Error(err)
			}
		case "GET /v1/cluster":
			if err := json.NewEncoder(w).Encode(adminapi.ClusterStatus{Cluster: "c", Secrets: &status}); err != nil {
				t.Error(err)
			}
		case "POST /v1/secrets/rotate":
			var in adminapi.RotateSecrets
			if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
				t.Error(err)
			}
			if !in.Force {
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusConflict)
				fmt.Fprint(w, `{"status":409,"code":"conflict","detail":"nod_b does not answer"}`)
				return
			}
			fmt.Fprint(w, `{"key":"bbbb","previous":"aaaa"}`)
		default:
			t.Errorf("called %s %s", r.Method, r.URL.Path)
		}
	})
	say := func(want int, words ...string) string {
		t.Helper()
		stdout, stderr, code := clitest.Run(t, nil, append(words, "--admin", address)...)
		if code != want {
			t.Errorf("%v: code %d, %s", words, code, stderr)
		}
		return stdout + stderr
	}
	if text := say(cli.ExitDone, "secret", "status"); !strings.Contains(text, "under key aaaa") || !strings.Contains(text, "nod_a  one   yes    bbbb aaaa\n") ||
		!strings.Contains(text, "nod_b  -     no     -\n") || !strings.Contains(text, "would seal under bbbb") || !strings.Contains(text, "no leader reports") {
		t.Errorf("before:\n%s", text)
	}
	if text := say(cli.ExitFailed, "secret", "rotate"); !strings.Contains(text, "nod_b does not answer") {
		t.Errorf("refused: %s", text)
	}
	if text := say(cli.ExitDone, "secret", "rotate", "--force"); !strings.Contains(text, "under bbbb from now on; aaaa is needed until") {
		t.Errorf("rotate: %s", text)
	}
	status.Key = "bbbb"
	status.Progress = &adminapi.SecretsProgress{Leader: "nod_a", Key: "bbbb", Records: 10, Checked: 4, Resealed: 3, CheckedAt: time.Unix(0, 0)}
	for _, words := range [][]string{{"secret", "status"}, {"cluster", "status"}} {
		if text := say(cli.ExitDone, words...); !strings.Contains(text, "4 of 10 records checked, 3 changed. Wait, and keep the previous keys") {
			t.Errorf("%v under way:\n%s", words, text)
		}
	}
	status.Progress.Checked, status.Progress.Resealed = 10, 0
	if text := say(cli.ExitDone, "cluster", "status"); strings.Contains(text, "re-encrypting") {
		t.Errorf("cluster status tells of a pass that has found nothing:\n%s", text)
	}
	status.Progress.Done, status.Unused = true, []string{"aaaa"}
	if text := say(cli.ExitDone, "secret", "status"); !strings.Contains(text, "all 10 records are sealed under it\nnot needed any more by the nodes, "+
		"so take it out of secrets.previous_key_file: aaaa\nkeep a copy outside the cluster: a backup from before") {
		t.Errorf("done:\n%s", text)
	}
	if text := say(cli.ExitDone, "cluster", "status"); strings.Contains(text, "seal") {
		t.Errorf("cluster status tells of what is done:\n%s", text)
	}
	status.Problems = []string{"3 secrets at rest cannot be opened"}
	if text := say(cli.ExitFailed, "secret", "status"); !strings.Contains(text, "! 3 secrets at rest") {
		t.Errorf("a problem:\n%s", text)
	}
}

func TestSecretConvert(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(`"`+secret.New()+"\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	stdout, stderr, code := clitest.Run(t, nil, "secret", "convert", path)
	if code != cli.ExitDone || !strings.HasPrefix(stdout, "sltext_") || strings.Count(stdout, "\n") != 1 {
		t.Errorf("code %d, %s%s", code, stdout, stderr)
	}
	if _, _, code := clitest.Run(t, nil, "secret", "convert", path+".not"); code != cli.ExitUsage {
		t.Errorf("no such file: code %d", code)
	}
}
