package cli_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/clitest"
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
