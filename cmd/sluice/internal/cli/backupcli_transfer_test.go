package cli_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
)

func TestImport_SendsInPieces(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var firsts []string
	lines := 0
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || r.Header.Get("Content-Type") != "application/x-ndjson" || r.URL.Query().Has("dry_run") {
			t.Errorf("called %s %s: %v", r.Method, r.URL, err)
		}
		mu.Lock()
		defer mu.Unlock()
		n := strings.Count(string(body), "line")
		lines += n
		firsts = append(firsts, r.URL.Query().Get("first_line"))
		report := operator.ImportReport{Lines: n, Users: n - 1, Failed: 1, Errors: []operator.ImportError{{Line: lines, Code: "email_taken", Detail: "d"}}}
		if err := json.NewEncoder(w).Encode(report); err != nil {
			t.Error(err)
		}
	})
	path := filepath.Join(t.TempDir(), "in")
	if err := os.WriteFile(path, []byte(strings.Repeat("line\n", operator.ImportPiece+1)+"line"), 0o600); err != nil {
		t.Fatal(err)
	}
	stdout, stderr, code := clitest.Run(t, nil, "import", path, "--admin", address)
	want := fmt.Sprintf("line %d: email_taken: d\nline %d: email_taken: d\n%d lines: %d users and 0 keys added, 0 exist, 2 not taken;", operator.ImportPiece, operator.ImportPiece+2, operator.ImportPiece+2, operator.ImportPiece)
	if code != cli.ExitFailed || !strings.HasPrefix(stdout, want) || !strings.Contains(stderr, fmt.Sprintf("2 of %d lines were not imported", operator.ImportPiece+2)) {
		t.Errorf("code %d, %s%s", code, stdout, stderr)
	}
	if got := strings.Join(firsts, " "); got != fmt.Sprintf("1 %d", operator.ImportPiece+1) {
		t.Errorf("first lines %s", got)
	}
}

func TestImport_DryRunIsOneCall(t *testing.T) {
	t.Parallel()
	text := strings.Repeat("line\n", operator.ImportPiece+1)
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err != nil || string(body) != text || r.URL.Query().Get("dry_run") != "true" {
			t.Errorf("called %s with %d bytes: %v", r.URL, len(body), err)
		}
		if err := json.NewEncoder(w).Encode(operator.ImportReport{Lines: 7, Users: 7}); err != nil {
			t.Error(err)
		}
	})
	path := filepath.Join(t.TempDir(), "in")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	stdout, stderr, code := clitest.Run(t, nil, "import", path, "--dry-run", "--admin", address)
	if code != cli.ExitDone || !strings.HasPrefix(stdout, "7 lines: 7 users and 0 keys would be added") {
		t.Errorf("code %d, %s%s", code, stdout, stderr)
	}
}

func TestImport_WarnsOfEmptyInput(t *testing.T) {
	t.Parallel()
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		json.NewEncoder(w).Encode(operator.ImportReport{Lines: len(strings.Fields(string(body)))})
	})
	for text, warns := range map[string]bool{"": true, "\n \n": true, "line\n": false} {
		path := filepath.Join(t.TempDir(), "in")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, flag := range []string{"--output=json", "--dry-run"} {
			_, stderr, code := clitest.Run(t, nil, "import", path, flag, "--admin", address)
			if code != cli.ExitDone || strings.Contains(stderr, "! the input is empty") != warns {
				t.Errorf("%q with %s: got code %d and %q, want success, and a warning: %t", text, flag, code, stderr, warns)
			}
		}
	}
}

func TestExport_WritesAFile(t *testing.T) {
	t.Parallel()
	cut := false
	address := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"type":"user"}`+"\n")
		if cut {
			w.(http.Flusher).Flush()
			panic(http.ErrAbortHandler)
		}
	})
	path := filepath.Join(t.TempDir(), "out")
	if stdout, stderr, code := clitest.Run(t, nil, "export", path, "--admin", address); code != cli.ExitDone {
		t.Fatalf("code %d, %s%s", code, stdout, stderr)
	}
	if text, err := os.ReadFile(path); err != nil || string(text) != `{"type":"user"}`+"\n" {
		t.Errorf("%s, %v", text, err)
	}
	if _, stderr, code := clitest.Run(t, nil, "export", path, "--admin", address); code != cli.ExitUsage || !strings.Contains(stderr, "exists") {
		t.Errorf("code %d, %s", code, stderr)
	}
	if stdout, _, code := clitest.Run(t, nil, "export", "--admin", address); code != cli.ExitDone || stdout != `{"type":"user"}`+"\n" {
		t.Errorf("code %d, %s", code, stdout)
	}
	cut = true
	broken := filepath.Join(t.TempDir(), "broken")
	if _, _, code := clitest.Run(t, nil, "export", broken, "--admin", address); code != cli.ExitFailed {
		t.Errorf("a cut answer: code %d", code)
	}
	if list, err := os.ReadDir(filepath.Dir(broken)); err != nil || len(list) != 0 {
		t.Errorf("left behind: %v, %v", list, err)
	}
}

// TestImport_TellsOfNamesAndKeys: what an import decided by itself is told, each call's share of it.
func TestImport_TellsOfNamesAndKeys(t *testing.T) {
	t.Parallel()
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		first := r.URL.Query().Get("first_line")
		report := operator.ImportReport{Lines: 1, LeftOut: 2, Unhashed: 3, Names: []operator.GeneratedName{{Line: 1, Username: "ada-" + first, Email: "ada@example.com"}}}
		if err := json.NewEncoder(w).Encode(report); err != nil {
			t.Error(err)
		}
	})
	path := filepath.Join(t.TempDir(), "in")
	if err := os.WriteFile(path, []byte(strings.Repeat("line\n", operator.ImportPiece+1)), 0o600); err != nil {
		t.Fatal(err)
	}
	stdout, stderr, code := clitest.Run(t, nil, "import", path, "--admin", address)
	for _, want := range []string{
		"line 1: ada@example.com has the user name ada-1\n", fmt.Sprintf("line 1: ada@example.com has the user name ada-%d\n", operator.ImportPiece+1),
		"\n4 lines of an export were left out", "\n6 keys were left out: an export has no hashes of keys",
	} {
		if !strings.Contains(stdout, want) {
			t.Errorf("%q is missing", want)
		}
	}
	if code != cli.ExitDone {
		t.Errorf("code %d, %s%s", code, stdout, stderr)
	}
}
