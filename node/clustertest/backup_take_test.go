package clustertest_test

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"sluice/authapi/web"
	"sluice/limiter/base/longtest"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/raftfsm/backupfile"
)

// keyFile writes a new backup key.
func keyFile(t *testing.T) (path string, key backupfile.Key) {
	t.Helper()
	text, _, err := backupfile.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(t.TempDir(), "backup.key")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if key, err = backupfile.ReadKeyFile(path); err != nil {
		t.Fatal(err)
	}
	return path, key
}

func TestAdminBackup_FromAnyNode_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	path, configured := keyFile(t)
	_, asked := keyFile(t)
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		if i == 2 {
			cfg.Backup.KeyFile = path
		}
	}))
	nodetest.SignUp(t, c.Members[0], "anna")
	nodetest.WaitFor(t, "the same from every node, with nothing written meanwhile", func() error {
		var first string
		for i, m := range c.Members {
			var summary backupfile.Summary
			nodetest.Exchange(t, "GET", nodetest.AdminURL(m)+"/contents", "", nil, &summary, 200)
			h, contents, err := backupfile.Inspect(bytes.NewReader(nodetest.TakeBackup(t, m, "")), configured.Identities)
			switch {
			case err != nil:
				t.Fatalf("node %d: error is %v, want nil", i, err)
			case h.Encrypted() != (i == 2):
				t.Fatalf("node %d: Encrypted is %v, want %v", i, h.Encrypted(), i == 2)
			case h.NodeID != m.Node.ID():
				t.Fatalf("node %d: NodeID is %q, want %q", i, h.NodeID, m.Node.ID())
			case h.Version != "test":
				t.Fatalf("node %d: Version is %q, want %q", i, h.Version, "test")
			case h.Cluster != "test":
				t.Fatalf("node %d: Cluster is %q, want %q", i, h.Cluster, "test")
			case h.CreatedAt.IsZero():
				t.Fatalf("node %d: CreatedAt is zero, want a time", i)
			}
			if i == 0 {
				first = summary.ContentHash
			}
			if got := backupfile.Summarize(contents); got.ContentHash != summary.ContentHash || got.ContentHash != first || got.Sections[0].Records != 1 {
				return fmt.Errorf("node %d: the backup holds %+v, the node %+v, the first one %s", i, got, summary, first)
			}
		}
		return nil
	})
	query := "?recipient=" + url.QueryEscape(asked.Recipients[0].(interface{ String() string }).String())
	if _, _, err := backupfile.Inspect(bytes.NewReader(nodetest.TakeBackup(t, c.Members[2], query)), asked.Identities); err != nil {
		t.Errorf("for another key: %v", err)
	}
	if h, _, err := backupfile.Inspect(bytes.NewReader(nodetest.TakeBackup(t, c.Members[2], "?unencrypted=true")), nil); err != nil || h.Encrypted() {
		t.Errorf("unencrypted: %+v, %v", h, err)
	}
	for _, query := range []string{"?recipient=age1x", "?stale=1", "?stale=", "?other=true", "?unencrypted=true&recipient=" + url.QueryEscape("age1x")} {
		nodetest.Exchange(t, "GET", nodetest.AdminURL(c.Members[0])+"/backup"+query, "", nil, nil, http.StatusUnprocessableEntity)
	}

	// Without a majority a node gives what it has only where that is asked for.
	c.Stop(0)
	c.Stop(1)
	var problem web.AdminProblem
	nodetest.Exchange(t, "GET", nodetest.AdminURL(c.Members[2])+"/backup", "", nil, &problem, http.StatusServiceUnavailable)
	if problem.Code != "cluster_unavailable" {
		t.Errorf("problem %+v", problem)
	}
	if _, contents, err := backupfile.Inspect(bytes.NewReader(nodetest.TakeBackup(t, c.Members[2], "?stale=true")), configured.Identities); err != nil || contents.Sections[0].Records != 1 {
		t.Errorf("stale: %+v, %v", contents, err)
	}
}
