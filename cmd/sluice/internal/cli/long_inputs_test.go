package cli_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

func TestImport_SendsAnOverlongLineAsTheDryRunDoes(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "keys.ndjson")
	long := `{"type":"api_key","key":"s3cret","name":"` + strings.Repeat("n", 3<<20) + `"}`
	if err := os.WriteFile(file, []byte("{}\n"+long+"\n{}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	sent := make(chan string, 2)
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		sent <- string(body)
		fmt.Fprint(w, `{"lines":3}`)
	})
	for _, dry := range []string{"--dry-run=true", "--dry-run=false"} {
		if _, stderr, code := clitest.Run(t, nil, "import", file, dry, "--admin", address); code != 0 {
			t.Fatalf("%s: exit code %d: %s", dry, code, stderr)
		}
	}
	if dry, real := <-sent, <-sent; dry != real || strings.Count(real, "\n") != 3 || strings.Contains(real, "s3cret") {
		t.Errorf("got %.80q and %.80q, want the same three lines without the key", dry, real)
	}
}

// importAtNode imports text at a new node, first as a dry run. It returns the reports and the warnings of both.
func importAtNode(t *testing.T, text string) (reports [2]operator.ImportReport, warnings [2]string) {
	t.Helper()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]
	variables, file := []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}, filepath.Join(t.TempDir(), "in.ndjson")
	nodetest.WriteFiles(t, map[string][]byte{file: []byte(text)})
	if _, stderr, code := clitest.Run(t, variables, "org", "set-seller", "default"); code != 0 {
		t.Fatal(stderr)
	}
	for i, dry := range []string{"--dry-run=true", "--dry-run=false"} {
		stdout, stderr, _ := clitest.Run(t, variables, "import", file, dry, "--output", "json")
		if err := json.NewDecoder(strings.NewReader(stdout)).Decode(&reports[i]); err != nil {
			t.Fatalf("%s: %v: %s", dry, err, stderr)
		}
		warnings[i] = stderr
	}
	return reports, warnings
}

func TestImport_RemembersARefusedOwnerInLaterPieces(t *testing.T) {
	t.Parallel()
	line := func(kind, owner, more string) string {
		return fmt.Sprintf(`{"type":%q,"organization_id":%q,"owner":%q,%s}`, kind, state.DefaultOrgID, owner, more)
	}
	key := func(owner string) string {
		return line("api_key", owner, `"name":"k","key":"a-long-enough-secret-of-`+owner+`"`)
	}
	text := line("owner", "acme", `"plan":"Mistyped","enabled":false`) + strings.Repeat("\n", 2*operator.ImportPiece) + key("globex") + "\n" + key("acme")
	reports, _ := importAtNode(t, text)
	if r := reports[1]; r.Lines != 3 || r.Keys != 1 || r.Failed != 2 || r.Errors[1].Line != 2*operator.ImportPiece+2 {
		t.Errorf("got %+v, want the owner and its key refused, and the other key added", r)
	}
	if diff := cmp.Diff(reports[1], reports[0]); diff != "" {
		t.Errorf("the reports differ (-import +dry run):\n%s", diff)
	}
}

func TestImport_WarnsOfAnImplausibleHash(t *testing.T) {
	t.Parallel()
	const hash = "$pbkdf2-sha256$i=5$AAECAwQFBgcICQoLDA0ODw$/O3AbyV3jLMhF05SyhzjiTxeqn9aqMOkL8NZAKVymzQ"
	_, warnings := importAtNode(t, `{"type":"user","email":"ada@example.com","password_hash":"`+hash+`"}`)
	for _, got := range warnings {
		if want := "under 1,000 iterations"; !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
}
