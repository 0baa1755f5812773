package cli_test

import (
	"fmt"
	"net/http"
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
	for range 2 { // the first attempt must not make the node a member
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

func TestFindings_AMemberRunsItsFileAndClosesTheWay(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, siteRoutes).start()
	key := strings.TrimSpace(n.must("key", "create", "plain"))
	n.write("node.toml", siteRoutes+openExport)
	if output, code := n.check(); code != cli.ExitFailed || !strings.Contains(output, wayAround) {
		t.Errorf("config check beside the node: code %d\n%s", code, output)
	}
	if err := n.member.Node.Reload(n.load); err != nil {
		t.Errorf("a reload: %v", err)
	}
	n.start()
	wantClosed(n, key)

	fine := n.write("fine.toml", oneLimit)
	if _, stderr, code := n.run("", "settings", "apply", fine, "--yes"); code == cli.ExitDone || !strings.Contains(stderr, wayAround) {
		t.Errorf("an apply that keeps the finding: code %d\n%s", code, stderr)
	}
	n.apply(siteRoutes + openExport + "bypasses = ['admin']\n")
	if status, _, body := nodetest.Send(t, "GET", nodetest.PublicURL(n.member)+"/admin/export", key, nil); status != http.StatusBadGateway {
		t.Errorf("after the cure: got %d %s, want the upstream's failure", status, body)
	}

	wantText(t, "a rollback", n.must("settings", "rollback", "0", "--yes"), wayAround, "version 2 is in force")
	wantClosed(n, key)
}

// wantClosed checks that a key without scopes does not pass openExport, and that the refusal and the status name the cure.
func wantClosed(n *fileNode, key string) {
	n.t.Helper()
	status, _, body := nodetest.Send(n.t, "GET", nodetest.PublicURL(n.member)+"/admin/export", key, nil)
	if status != http.StatusForbidden || !strings.Contains(string(body), `bypasses = [\"admin\"]`) {
		n.t.Errorf("got %d %s, want 403 with the cure", status, body)
	}
	wantText(n.t, "the status", n.must("cluster", "status"), wayAround, `bypasses = ["admin"]`)
}

func TestFindings_RefuseEveryApply(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, "settings_file = 'delivered.toml'\n")
	n.write("delivered.toml", "")
	n.start()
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
}

func TestConfigCheck_NamesTheOrganizationsThatAnUpgradeRefuses(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, "plans.gold.limit = 5\n"+siteRoutes).start()
	n.must("user", "create", "ada", "ada@example.com")
	if output, _ := n.check(); strings.Contains(output, "upgrade:") {
		t.Errorf("beside a node of this release:\n%s", output)
	}
	n.forgetLastRun()
	output, code := n.check()
	wantText(t, "config check", output, `have no plan are org_`, `("ada")`, "rules without scopes of app,", `plans = ["none", "gold"]`)
	if code != cli.ExitDone || strings.Contains(output, `("default")`) {
		t.Errorf("code %d\n%s", code, output)
	}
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
