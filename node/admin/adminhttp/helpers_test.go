package adminhttp

import (
	"os"
	"path/filepath"
	"testing"

	"sluice/node/secret"
)

func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "node.toml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// minimal is the least that is valid, the secrets aside.
const minimal = `initial_members = ["127.0.0.1:7100"]
peer.listen = "127.0.0.1:7100"
`

func secretVariables() []string {
	return []string{"SLUICE_SECRETS__CLUSTER=" + secret.New(), "SLUICE_SECRETS__KEY=" + secret.New(), "PATH=/bin"}
}
