package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/config"
	"sluice/node/nodetest"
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

func TestConfigCheck_ComparesWithTheLiveSettings(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		cfg.Plans = map[string]config.RuleConfig{"gold": cfg.Limits.User}
	}))
	m, dir := c.Members[0], t.TempDir()
	address, path, settings := m.Node.AdminAddr().String(), filepath.Join(dir, "node.toml"), filepath.Join(dir, "settings.toml")
	check := func(dataDir, more string, want int, text string) {
		t.Helper()
		nodetest.WriteFiles(t, map[string][]byte{path: fmt.Appendf(nil,
			"data_dir = %q\ninitial_members = [%q]\npeer.listen = %[2]q\nadmin.listen = %q\nsecrets = { cluster = %q, key = %q }\n%s",
			dataDir, m.Config.Peer.Listen, address, secret.New(), secret.New(), more)})
		stdout, stderr, code := clitest.Run(t, nil, "config", "check", "--config", path)
		if code != want || !strings.Contains(stdout+stderr, text) {
			t.Errorf("code %d, want %d, and %q in\n%s%s", code, want, text, stdout, stderr)
		}
	}
	const gold, typo = "plans.gold.limit = 5\n", `"FETCH" is not a registered HTTP method`
	nodetest.WriteFiles(t, map[string][]byte{settings: []byte(`routes = [{ path = "/a", rules = [{ methods = ["FETCH"], plans = ["gold"] }] }]`)})
	if stdout, stderr, code := clitest.Run(t, nil, "settings", "apply", settings, "--yes", "--admin", address); code != cli.ExitDone || !strings.Contains(stdout, typo) {
		t.Fatalf("settings apply: code %d, and no warning in %s%s", code, stdout, stderr)
	}
	check(m.Dir, gold, cli.ExitDone, "note: settings version 1: routes[0].rules[0].methods: "+typo)
	check(m.Dir, "", cli.ExitUsage, "refuses all requests:\nsettings version 1:1:")
	check(filepath.Join(dir, "another"), "", cli.ExitDone, "not compared with the live settings: its node has not run")
	c.Stop(0)
	check(m.Dir, "", cli.ExitDone, "not compared with the live settings: no node listens at "+address)
}
