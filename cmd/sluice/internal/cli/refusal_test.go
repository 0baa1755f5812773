package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/node"
	"sluice/node/nodetest"
)

const (
	// openExport loses the scopes of the route admin in siteRoutes.
	openExport = `
[[routes]]
name = "export"
path = "/admin/export"
upstream = "http://127.0.0.1:1"
rules = [{ methods = ["*"] }]
`
	wayAround = "GET /admin/export reaches your application through export, without the scopes of admin"
)

func TestFindings_ForbidFoundingACluster(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, siteRoutes+openExport)
	for range 2 { // the first attempt must not make the finding an old one
		output, code := n.check()
		wantText(t, "config check", output, "node.toml:14:", wayAround)
		if code != cli.ExitFailed {
			t.Errorf("config check: got the code %d, want %d", code, cli.ExitFailed)
		}
		if err := n.open(); err != nil {
			t.Fatal(err)
		}
		if err := nodetest.WaitEnded(t, n.member.Node); !node.NeedsOperator(err) || !strings.Contains(err.Error(), wayAround) {
			t.Fatalf("the node ended with %v, want the finding", err)
		}
	}
	n.write("node.toml", siteRoutes)
	n.start()
}

// A node that could not join gets a member's file, which may have an old finding.
func TestFindings_ANodeThatHasNotJoinedHasNoEdits(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, siteRoutes+openExport)
	if err := n.open(); err != nil {
		t.Fatal(err)
	}
	_ = nodetest.WaitEnded(t, n.member.Node)
	n.write("node.toml", siteRoutes+strings.ReplaceAll(openExport, "export", "other"))
	if err := n.open(); err != nil {
		t.Errorf("got %v, want the node to look for its cluster", err)
	}
}

func TestFindings_RefuseAnEditButNoRestart(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, siteRoutes).start()
	n.write("node.toml", siteRoutes+openExport)
	if output, code := n.check(); code != cli.ExitFailed || !strings.Contains(output, wayAround) {
		t.Errorf("config check beside the node: code %d\n%s", code, output)
	}
	if err := n.member.Node.Reload(n.load); err == nil || !strings.Contains(err.Error(), wayAround) {
		t.Errorf("a reload: got %v, want the finding", err)
	}
	for range 2 {
		if err := n.open(); !node.NeedsOperator(err) || !strings.Contains(err.Error(), wayAround) {
			t.Fatalf("a start: got %v, want the finding", err)
		}
	}
	if output, code := n.check(); code != cli.ExitFailed || !strings.Contains(output, wayAround) {
		t.Errorf("config check without the node: code %d\n%s", code, output)
	}

	// Without a record of the last run, the finding runs. From then on, it is old.
	n.forgetLastRun()
	n.start()
	n.write("node.toml", siteRoutes+openExport+oneLimit)
	if output, code := n.check(); code != cli.ExitDone || !strings.Contains(output, "would refuse this if it were new: "+wayAround) {
		t.Errorf("config check of an old finding: code %d\n%s", code, output)
	}
	n.start()
}

func TestFindings_AnOldFindingBlocksNoChange(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, "settings_file = 'delivered.toml'\n")
	n.write("delivered.toml", "")
	n.start()
	n.write("node.toml", "settings_file = 'delivered.toml'\n"+siteRoutes+openExport)
	n.forgetLastRun()
	n.start().apply(siteRoutes + openExport)
	n.write("node.toml", "settings_file = 'delivered.toml'\n")
	n.start()
	wantText(t, "the status", n.must("cluster", "status"), "would refuse this if it were new: "+wayAround)
	n.apply(oneLimit + openExport + siteRoutes)

	// Once it is mended, it is new again, except for a rollback.
	n.apply(oneLimit+siteRoutes, "--prune")
	again := n.write("again.toml", oneLimit+siteRoutes+openExport)
	for _, command := range [][]string{{"settings", "diff", again}, {"settings", "apply", again, "--yes", "--prune"}} {
		if _, stderr, code := n.run("", command...); code == cli.ExitDone || !strings.Contains(stderr, wayAround) {
			t.Errorf("%v: code %d\n%s", command, code, stderr)
		}
	}
	n.write("delivered.toml", oneLimit+siteRoutes+openExport)
	nodetest.WaitFor(t, "the refusal of settings_file", func() error {
		if log := n.cluster.Log(); !strings.Contains(log, "settings_file not applied") || !strings.Contains(log, wayAround) {
			return fmt.Errorf("the log is %s", log)
		}
		return nil
	})
	n.write("delivered.toml", "")
	wantText(t, "a rollback", n.must("settings", "rollback", "1", "--yes"), wayAround, "version 4 is in force")
}

// forgetLastRun leaves the node's directory as a release with open defaults would.
func (n *fileNode) forgetLastRun() {
	n.t.Helper()
	cfg, err := n.load()
	if err == nil {
		err = os.Remove(filepath.Join(cfg.DataDir, "lastrun.json"))
	}
	if err != nil {
		n.t.Fatal(err)
	}
}
