package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/secret"
)

func TestConfigCheck_TellsWhatAvailabilityCosts(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "node.toml")
	text := "initial_members = [\"127.0.0.1:1\", \"127.0.0.1:2\", \"127.0.0.1:3\"]\npeer.listen = \"127.0.0.1:1\"\nlimits.on_isolation = \"available\"\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	variables := []string{"SLUICE_SECRETS__CLUSTER=" + secret.New(), "SLUICE_SECRETS__KEY=" + secret.New()}
	stdout, stderr, code := clitest.Run(t, variables, "config", "check", "--config", path)
	if code != cli.ExitDone || !strings.Contains(stdout, "limits.anonymous may be exceeded by up to 4 a window for each node that is cut off") {
		t.Errorf("code %d, %q, %q", code, stdout, stderr)
	}
	if want := `note: restore_shares_after is "0s": after a power loss`; !strings.Contains(stdout, want) {
		t.Errorf("the check prints %q, want %q", stdout, want)
	}
}
