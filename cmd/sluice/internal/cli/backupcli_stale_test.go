package cli_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/internal/cli"
	"sluice/limiter/base/longtest"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/nodetest"
	"sluice/raftfsm/backupfile"
)

// A power cut discards the state, and leaves any earlier version of the commit index. One node of two then starts, twice.
func TestBackup_AfterAPowerCut_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const warning = "no leader confirms"
	c := nodetest.Start(t, 2, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		nodetest.FrequentSnapshots(i, cfg)
		cfg.Auth.OnStale = "serve" // the state's age alone then refuses no key
	}))
	o := operatorAt{t, c.Members[0]}
	commitFile := filepath.Join(o.m.Dir, datadir.RaftDir, "committed")
	commitIndex := func() []byte {
		text, err := os.ReadFile(commitFile)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	revoked, secret := o.createKey("revoked")
	nodetest.WaitSnapshot(t, c, 0)
	c.Stop(0)
	o.m.Config.Raft.SnapshotThreshold, o.m.Config.Raft.TrailingLogs = 1000, 2000
	c.Start(0)
	c.WaitReady()
	o.applySettings(plainRoute)
	early := commitIndex()
	o.must("key revoke " + revoked)
	revokedAt := time.Now()
	created, _ := o.createKey("created")
	if got := o.says(cli.ExitDone, "key list"); strings.Contains(got, warning) {
		t.Errorf("want no warning with a leader, got\n%s", got)
	}
	c.Stop(0)
	c.Stop(1)
	stoppedAt := time.Now()

	for _, test := range []struct {
		name   string
		index  []byte
		listed string
		latest time.Time
	}{{"stored", commitIndex(), created, stoppedAt}, {"old", early, revoked, revokedAt}, {"missing", nil, revoked, revokedAt}} {
		if err := errors.Join(os.RemoveAll(filepath.Join(o.m.Dir, datadir.StateDir)), os.WriteFile(commitFile, test.index, 0o600)); err != nil {
			t.Fatal(err)
		}
		for start := range 2 {
			t.Logf("the commit index is %s, start %d", test.name, start+1)
			c.Start(0)
			nodetest.WaitFor(t, "Raft", func() error { return o.m.Node.Health()[0].Err })
			nodetest.Exchange(t, "GET", nodetest.PublicURL(o.m)+"/api/v1/auth/verify", secret, nil, nil, http.StatusServiceUnavailable)
			o.says(cli.ExitDone, "key list", warning, test.listed)
			o.says(cli.ExitDone, "settings show", warning)
			var header backupfile.Header
			if err := json.Unmarshal([]byte(o.must("backup --stale --output json "+filepath.Join(t.TempDir(), "b"))), &header); err != nil {
				t.Fatal(err)
			}
			if earliest := stoppedAt.Add(-2 * time.Second); header.WrittenAt.Before(earliest) {
				t.Errorf("got a backup that was written at %s, want %s at the earliest", header.WrittenAt, earliest)
			}
			if header.CreatedAt.After(test.latest) {
				t.Errorf("got a backup of %s, want %s at the latest", header.CreatedAt, test.latest)
			}
			c.Stop(0)
		}
	}
	c.Start(0)
	c.Start(1)
	o.wantKeys(http.StatusUnauthorized, secret)
}
