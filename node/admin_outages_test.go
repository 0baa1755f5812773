package node_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/operator/explain"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/nodetest"
)

// wantOutage waits until the status has only this outage, or none if code is "", and no cause. Its warning must contain text.
func wantOutage(t *testing.T, m *nodetest.Member, code, text string) {
	t.Helper()
	nodetest.WaitFor(t, "the status", func() error {
		s, err := nodetest.ClusterStatus(m)
		switch {
		case err != nil:
			return err
		case len(s.Causes) > 0:
			return fmt.Errorf("the causes are %q, want none", s.Causes)
		case s.Warnings == nil:
			return errors.New("the warnings are null, want a list")
		case !slices.Equal(s.Outages, strings.Fields(code)):
			return fmt.Errorf("the outages are %q, want %q", s.Outages, code)
		case code != "" && !strings.Contains(s.Warnings[0], text):
			return fmt.Errorf("the first warning is %q, want %q in it", s.Warnings[0], text)
		}
		return nil
	})
	if code == "" {
		return
	}
	if got := nodetest.Metric(t, m.Node, fmt.Sprintf("sluice_outage{code=%q}", code)); got != 1 {
		t.Errorf("the metric of %s is %v, want 1", code, got)
	}
}

func TestStatus_NamesAFailingBackup(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		cfg.Backup.Dir = filepath.Join(file, "backups")
	}))
	wantOutage(t, c.Members[0], "backup_failing", "not a directory")
}

func TestStatus_NamesAFailingAccessLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	broken := filepath.Join(dir, "access.log")
	if err := os.Symlink(filepath.Join(dir, "missing", "access.log"), broken); err != nil {
		t.Fatal(err)
	}
	m := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		cfg.AccessLog.Path = broken
	})).Members[0]
	wantOutage(t, m, "access_log_failing", "no such file or directory")

	// A reload opens the file again, even if the configuration is wrong.
	if err := os.Remove(broken); err != nil {
		t.Fatal(err)
	}
	m.Node.Reload(func() (config.Config, error) { return config.Config{}, os.ErrInvalid })
	nodetest.WaitFor(t, "the new file", func() error {
		_, err := os.Stat(broken)
		return err
	})
}

func TestStatus_NamesANodeThatKeepsRestarting(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		earlier int
		ago     time.Duration
		orderly bool // each earlier run was asked to stop
		want    string
	}{
		{4, 29 * time.Minute, false, "restarting"}, {3, time.Minute, false, ""}, {8, 31 * time.Minute, false, ""},
		{8, time.Minute, true, ""}, {9, 80 * time.Minute, true, "restarting"}, {12, 92 * time.Minute, true, ""},
	} {
		t.Run(fmt.Sprint(tt.earlier, " starts ", tt.ago, " ago"), func(t *testing.T) {
			t.Parallel()
			c := nodetest.New(t, 1, nodetest.WithConfig(nodetest.Admin))
			dir, err := datadir.Open(c.Members[0].Dir, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			for i := range tt.earlier {
				_, err := dir.NoteStart(time.Now().Add(time.Duration(i)*time.Second-tt.ago), tt.earlier)
				if err == nil && tt.orderly {
					err = dir.NoteStop()
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			dir.Close()
			c.Start(0)
			c.WaitReady()
			wantOutage(t, c.Members[0], tt.want, "keeps restarting")
		})
	}
}

func TestStatus_NamesTheLossOfAllRoutes(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Admin)).Members[0]
	const none, some = "routes = []\n", `routes = [{ name = "app", path = "/app", rules = [{ methods = ["GET"] }] }]`
	for version, step := range []struct{ text, want string }{
		{none, ""}, {some, ""}, {none, "routes_gone"}, {none + "[limits.api_key]\nlimit = 7", "routes_gone"}, {some, ""},
	} {
		nodetest.Exchange(t, "PUT", nodetest.AdminURL(m)+"/settings", "", adminapi.SettingsPut{Text: &step.text, ExpectedVersion: new(uint64(version)), Prune: true}, nil, 200)
		wantOutage(t, m, step.want, "`sluice settings rollback 2`")
	}
}

func TestStatus_KnowsTheCallersAfterACleanRestart(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Admin))
	m := c.Members[0]
	nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", nodetest.SignUp(t, m, "ada").Token, nil, nil, http.StatusOK)
	start := func(recent int) {
		c.Start(0)
		c.WaitReady()
		nodetest.WaitFor(t, "the callers in the status", func() error {
			s, err := nodetest.ClusterStatus(m)
			if err == nil && s.Callers.Recent != recent {
				return fmt.Errorf("got %+v, want %d recent", s.Callers, recent)
			}
			return err
		})
	}
	c.Stop(0)
	start(1)

	c.Stop(0)
	nodetest.WriteFiles(t, map[string][]byte{filepath.Join(m.Dir, "callers.json"): []byte("{")})
	start(0)
	if !strings.Contains(c.Log(), "the callers from before this start are not known") {
		t.Error("the log does not mention the damaged file")
	}
}

func TestStatusAndWhy_NameAnOuterProxy(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		cfg.TrustedProxies, cfg.Limits.Anonymous.Limit = []string{"127.0.0.0/8"}, 3
	})).Members[0]
	const proxy, other = "203.0.113.80", "198.51.100.1"
	for i := range 10 {
		nodetest.Verify(t, m, fmt.Sprintf("192.0.2.%d, %s", i, proxy))
		nodetest.Verify(t, m, other)
	}
	s, err := nodetest.ClusterStatus(m)
	if err != nil || len(s.Causes) > 0 || !strings.Contains(fmt.Sprint(s.Warnings), proxy) {
		t.Errorf("got the causes %q, the warnings %q and %v, want only a warning about %s", s.Causes, s.Warnings, err, proxy)
	}
	for subject, want := range map[string]bool{proxy: true, "192.0.2.9": true, other: false} {
		var answer explain.Answer
		nodetest.Exchange(t, "POST", nodetest.AdminURL(m)+"/why", "", explain.Question{Subject: subject}, &answer, http.StatusOK)
		if got := strings.Contains(answer.Subject.Note, proxy); got != want {
			t.Errorf("the note about %s is %q; it names the proxy: %t, want %t", subject, answer.Subject.Note, got, want)
		}
	}
}

// The limiter goes by the node's own clock. By the cluster's time its mark would seem to run out, and the alert would blame the disk.
func TestMetrics_AClockThatIsBehindLeavesTheMarkAhead(t *testing.T) {
	t.Parallel()
	clocks, option := nodetest.Clocks(3)
	c := nodetest.Start(t, 3, option, nodetest.WithConfig(nodetest.Admin))
	i := c.Followers()[0]
	n := c.Members[i].Node
	clocks[i].Set(-time.Hour)
	nodetest.WaitFor(t, "the check of the clock", func() error {
		if nodetest.Metric(t, n, `sluice_check_failing{check="clock"}`) != 1 {
			return fmt.Errorf("node %d passes it", i)
		}
		return nil
	})
	if ahead := nodetest.Metric(t, n, "sluice_limit_mark_ahead_seconds{}"); ahead < -60 {
		t.Errorf("the mark is %v s ahead, want a few seconds, and not the error of the clock", ahead)
	}
}
