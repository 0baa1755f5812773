package cli_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// says runs a command line, and checks its exit code and that its output has each text. It returns both outputs.
func (o operatorAt) says(wantCode int, line string, texts ...string) string {
	o.t.Helper()
	stdout, stderr, code := clitest.Run(o.t, nil, append(strings.Fields(line), "--admin", o.m.Node.AdminAddr().String())...)
	if code != wantCode {
		o.t.Errorf("%s: got the exit code %d, want %d\n%s%s", line, code, wantCode, stdout, stderr)
	}
	for _, text := range texts {
		if !strings.Contains(stdout+stderr, text) {
			o.t.Errorf("%s: want %q in\n%s%s", line, text, stdout, stderr)
		}
	}
	return stdout + stderr
}

func (o operatorAt) applySettings(text string) {
	o.t.Helper()
	path := filepath.Join(o.t.TempDir(), "settings.toml")
	nodetest.WriteFiles(o.t, map[string][]byte{path: []byte(text)})
	o.must("settings apply --yes --prune " + path)
}

// createKey returns the id and the secret of a new key.
func (o operatorAt) createKey(name string) (id, secret string) {
	o.t.Helper()
	out := o.must("key create --output json " + name)
	return regexp.MustCompile(`key_\w{26}`).FindString(out), regexp.MustCompile(`sk_live_\w{38}`).FindString(out)
}

// forced returns the flags with which a restore replaces the cluster.
func (o operatorAt) forced() string {
	return " --force --yes-replace " + regexp.MustCompile(`clu_\w+`).FindString(o.must("cluster contents"))
}

const (
	// goldRoute needs the plan of nodetest.Generous.
	goldRoute  = `routes = [{ path = "/a", rules = [{ methods = ["GET"], plans = ["gold"] }] }]`
	plainRoute = `routes = [{ path = "/a", rules = [{ methods = ["GET"] }] }]`
)

func TestRestore_AsksTheMembersAboutItsSettings(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous))
	o, other := operatorAt{t, c.Members[0]}, operatorAt{t, c.Members[2]}
	id, secret := o.createKey("k")
	file := filepath.Join(t.TempDir(), "b")
	o.applySettings(goldRoute)
	o.must("backup " + file)
	o.applySettings(plainRoute)
	c.Stop(2)
	other.m.Config.Plans = nil
	c.Start(2)
	c.WaitReady()
	other.wantKeys(http.StatusOK, secret)
	other.says(cli.ExitDone, "why "+id, "passes now")

	for _, at := range []operatorAt{o, other} {
		at.says(cli.ExitFailed, "restore "+file, "node3", "gold", "--force")
	}
	asked, _ := runTyping(t.Context(), o.m.Node.AdminAddr().String(), "restore "+file+o.forced(), strings.NewReader("n\n"))
	if !strings.Contains(asked, "node3") {
		t.Errorf("got the question %q, want node3 in it", asked)
	}
	if got := o.m.Node.SettingsVersion(); got != 2 {
		t.Fatalf("got version %d before the confirmation, want 2", got)
	}
	o.says(cli.ExitFailed, "restore "+file+o.forced(), "the data is restored", "node3", "gold", "sluice settings apply")
	other.wantKeys(http.StatusServiceUnavailable, secret)

	o.says(cli.ExitDone, "why "+id, "a 503 at node3:")
	if got := other.says(cli.ExitDone, "why "+id, "a 503 at node3:"); strings.Contains(got, "the next request") {
		t.Errorf("want no prediction from a node that refuses, got\n%s", got)
	}

	o.applySettings(plainRoute)
	other.wantKeys(http.StatusOK, secret)
	c.Stop(2)
	o.says(cli.ExitDone, "restore "+file+o.forced(), "(node3) was not asked")
}

func TestRestore_NamesAConflictInANewCluster(t *testing.T) {
	t.Parallel()
	old := operatorAt{t, nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]}
	_, secret := old.createKey("k")
	file, settings := filepath.Join(t.TempDir(), "b"), filepath.Join(t.TempDir(), "settings.toml")
	old.applySettings(goldRoute)
	old.must("backup " + file)
	if err := os.WriteFile(settings, []byte(plainRoute), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		settingsFile string // its text replaces the restored settings
		code, status int
	}{{"", cli.ExitFailed, http.StatusServiceUnavailable}, {settings, cli.ExitDone, http.StatusOK}} {
		t.Run(fmt.Sprint(test.status), func(t *testing.T) {
			o := operatorAt{t, nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
				nodetest.Generous(i, cfg)
				cfg.Plans = nil
				cfg.Secrets.Key, cfg.SettingsFile = old.m.Config.Secrets.Key, test.settingsFile
			})).Members[0]}
			o.says(cli.ExitFailed, "restore "+file, "gold", "--force")
			o.says(test.code, "restore "+file+o.forced(), "now has what this backup holds")
			o.wantKeys(test.status, secret)
		})
	}
}
