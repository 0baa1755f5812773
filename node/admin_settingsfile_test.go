package node_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/nodetest"
)

func TestSettingsFile_IsAppliedOnceForEachChange(t *testing.T) {
	t.Parallel()
	const delivered, byHand = "limits.user.limit = 5\n", "limits.user.limit = 6\n"
	path := filepath.Join(t.TempDir(), "settings.toml")
	deliver := func(text string) {
		t.Helper()
		nodetest.WriteFiles(t, map[string][]byte{path + ".new": []byte(text)})
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
	}
	deliver(delivered)
	c := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		cfg.SettingsFile = path
	}))
	m := c.Members[0]
	wantVersion := func(want uint64) {
		t.Helper()
		nodetest.WaitFor(t, "the settings", func() error {
			if got := m.Node.SettingsVersion(); got != want {
				return fmt.Errorf("version %d is in force, want %d", got, want)
			}
			return nil
		})
	}
	wantVersion(1)
	nodetest.Exchange(t, http.MethodPut, nodetest.AdminURL(m)+"/settings", "",
		adminapi.SettingsPut{Text: new(byHand), ExpectedVersion: new(uint64(1))}, nil, http.StatusOK)

	c.Stop(0)
	deliver("limits.user.limt = 7\n")
	c.Start(0)
	c.WaitReady()
	wantOutage(t, m, "settings_file_failing", "settings_file:1:")

	// The warning ends only after the node has read the file again. That text was applied already.
	deliver(delivered)
	wantOutage(t, m, "", "")
	wantVersion(2)

	// A text that is in force already is stored too. Otherwise it would undo the operator's next change.
	deliver(byHand)
	wantVersion(3)
}

func TestSettingsFile_WaitsUntilTheNodesAgree(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := func(i int) string { return filepath.Join(dir, fmt.Sprint(i)) }
	nodetest.WriteFiles(t, map[string][]byte{path(0): []byte("limits.user.limit = 5\n"), path(1): []byte("limits.user.limit = 6\n")})
	c := nodetest.Start(t, 2, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		cfg.SettingsFile = path(i)
	}))
	leader := c.Members[c.Leader()]
	wantOutage(t, leader, "settings_file_failing", "has another text")
	if got := leader.Node.SettingsVersion(); got != 0 {
		t.Errorf("version %d is in force, want 0: each new leader would apply its own file", got)
	}
}
