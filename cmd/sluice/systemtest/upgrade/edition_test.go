package upgrade

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/longtest"
)

// settingsWithAFinding lets every key reach /admin under another host. The edition refuses that in new settings.
const settingsWithAFinding = `
[limits.api_key]
limit = 1000000

[[routes]]
name = "app"
path = "/"
upstream = %[1]q
rules = [{ methods = ["*"] }]

[[routes]]
name = "admin"
host = "admin.example.com"
path = "/admin"
upstream = %[1]q
rules = [{ methods = ["*"], scopes = ["orders:write"] }]

[[routes]]
name = "orders"
path = "/orders"
upstream = %[1]q
rules = [{ methods = ["*"], scopes = ["orders:read"] }]
`

// TestUpgrade_ThenTheEdition_Long upgrades three nodes of the previous release, and then gives them the edition one by one. Under
// traffic, only those requests begin to fail that the preview has announced. The stored settings have a finding.
func TestUpgrade_ThenTheEdition_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	c := harness.Control{Cluster: harness.NewInitCluster(t, "SLUICE_TRUSTED_PROXIES=127.0.0.1"), T: t}
	initWithRelease(c, before, 3, `registration = "closed"`, "")
	settings := fmt.Sprintf(settingsWithAFinding, harness.StartApplication(t))
	c.ApplySettings(t, settings)
	staff := c.CreateKey(t, "staff", "--scope", "orders:read")
	customer := harness.Register(t, c.URLs[0])
	customers := customer.NewKey(t, c.URLs[0], 0, "orders:read")
	lasting := []harness.Request{{Path: "/", Key: customers.Secret}, {Path: "/orders", Key: staff}, {Path: "/admin", Key: staff}}
	// ending has the requests that the edition refuses, by what the preview must name.
	ending := map[string]func() harness.Request{
		customer.Organization: func() harness.Request { return harness.Request{Path: "/orders", Key: customers.Secret} },
		"auth.registration": func() harness.Request {
			name := harness.Unique("user")
			return harness.Request{Method: "POST", Path: "/api/v1/auth/register", Address: harness.NewAddress(), Body: map[string]any{
				"username": name, "email": name + "@example.com", "password": "seven lamps by the tide",
			}}
		},
	}
	// roll restarts a node. Afterwards, the nodes up to switched have the edition.
	roll := func(node, switched int) {
		t.Helper()
		restartUnderTraffic(c, node, lasting)
		for name, r := range ending {
			for i, url := range c.URLs {
				if res, err := harness.Send(url, r()); err != nil || (res.Status == http.StatusForbidden) != (i < switched) || res.Status > http.StatusForbidden {
					t.Errorf("%s at node%d: got %v and %v, want a 403 only from the first %d nodes", name, i+1, res, err, switched)
				}
			}
		}
	}

	for node := 1; node <= 3; node++ {
		roll(node, 0)
		for _, asked := range []int{1, 3} {
			if status := c.CleanStatus(asked); strings.Contains(status, "depends on its node") || strings.Contains(status, "the edition is") {
				t.Errorf("node%d names a difference after the upgrade of node%d:\n%s", asked, node, status)
			}
		}
	}
	wantWayBack(c, before, staff)

	for node := 1; node <= 3; node++ {
		check := exec.CommandContext(t.Context(), harness.Binary(), "config", "check", "--config", c.ConfigFile(node))
		check.Env = append(slices.Clone(c.Cmd.Env), "SLUICE_EDITION=2027")
		preview, err := check.CombinedOutput()
		if err != nil {
			t.Fatalf("the preview at node%d: %v\n%s", node, err, preview)
		}
		for name := range ending {
			if !strings.Contains(string(preview), name) {
				t.Errorf("the preview at node%d lacks %s:\n%s", node, name, preview)
			}
		}
		harness.WriteExample(t, c.ConfigFile(node), "edition = 2027\n"+string(harness.ReadFile(t, c.ConfigFile(node))))
		roll(node, node)
		if status := c.CleanStatus(1); strings.Contains(status, "the edition is none on") != (node < 3) {
			t.Errorf("%d of 3 nodes have the edition, and the status is:\n%s", node, status)
		}
	}

	// A node of the previous release cannot join without the edition, although the level would still let it.
	addBareNode(c)
	wantNeverServes(c, before, 4, lasting[0], "Copy a member's node.toml.*edition = 2027")

	if status := c.CleanStatus(1); !strings.Contains(status, "bypasses") {
		t.Errorf("want the stored finding in the status:\n%s", status)
	}
	c.ApplySettings(t, strings.Replace(settings, "limit = 1000000", "limit = 2000000", 1))
	for _, url := range c.URLs[:3] {
		if got := harness.Must(t, url, lasting[1], http.StatusOK).Header.Get("X-RateLimit-Limit"); got != "2000000" {
			t.Errorf("%s has the limit %s, want 2000000", url, got)
		}
	}
}

// restartUnderTraffic restarts a node, while the others must admit the requests. Afterwards, that node must admit them too.
func restartUnderTraffic(c harness.Control, node int, requests []harness.Request) {
	c.T.Helper()
	ctx, stop := context.WithCancel(c.T.Context())
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop()
	for i, url := range c.URLs {
		for _, r := range requests {
			if i+1 != node {
				readers.Go(func() { harness.KeepReading(ctx, c.T, url, r) })
			}
		}
	}
	c.End(syscall.SIGTERM, node)
	c.Start(node)
	for _, r := range requests {
		harness.Must(c.T, c.URLs[node-1], r, http.StatusOK)
	}
}

// wantWayBack makes a backup, and restores it with the program before into a new cluster of that release. key must pass there.
func wantWayBack(c harness.Control, before, key string) {
	c.T.Helper()
	backup := filepath.Join(c.T.TempDir(), "upgraded.backup")
	c.Run(1, "backup", backup)
	old := harness.Control{Cluster: harness.NewInitCluster(c.T, "SLUICE_SECRETS__KEY_FILE="+filepath.Join(filepath.Dir(c.ConfigFile(1)), "key.secret")), T: c.T}
	initWithRelease(old, before, 1)
	restore := exec.CommandContext(c.T.Context(), before, "restore", backup, "--config", old.ConfigFile(1))
	restore.Env = harness.CleanEnvironment()
	if out, err := restore.CombinedOutput(); err != nil {
		c.T.Fatalf("the previous release's restore: %v\n%s", err, out)
	}
	harness.Everywhere(c.T, old.Cluster, harness.Request{Path: "/orders", Key: key}, http.StatusOK)
	old.End(syscall.SIGTERM, 1)
}

// addBareNode writes the file of a fourth node, which has only its addresses, join and the secrets.
func addBareNode(c harness.Control) {
	c.T.Helper()
	secrets, peer := filepath.Dir(c.ConfigFile(1)), c.InitPeerPort(4)
	text := fmt.Sprintf(`name = "node4"
data_dir = "node4"
join = [%q]
http.listen = %q
peer.listen = %q
gossip.listen = %q
admin.listen = %q
secrets = { cluster_file = %q, key_file = %q }
`, harness.LoopbackAt(c.InitPeerPort(1)), harness.LoopbackAt(c.Port+3), harness.LoopbackAt(peer), harness.LoopbackAt(peer+1), harness.LoopbackAt(peer+2),
		filepath.Join(secrets, "cluster.secret"), filepath.Join(secrets, "key.secret"))
	harness.WriteExample(c.T, c.ConfigFile(4), text)
	if err := os.WriteFile(filepath.Join(c.Dir, "node4-by-hand.log"), nil, 0o600); err != nil {
		c.T.Fatal(err)
	}
	c.URLs = append(c.URLs, "http://"+harness.LoopbackAt(c.Port+3))
}

// TestJoin_WithoutTheEdition_Long starts a fourth node that lacks the members' edition, and then follows the cure.
func TestJoin_WithoutTheEdition_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.Control{Cluster: harness.StartInitCluster(t, 3, "SLUICE_EDITION=2027"), T: t}
	if status := c.CleanStatus(1); strings.Contains(status, "on its node") {
		t.Errorf("the status names a difference between nodes from `sluice init`:\n%s", status)
	}
	verify := harness.Request{Path: "/api/v1/auth/verify?anonymous=deny", Key: c.CreateKey(t, "first")}
	addBareNode(c)
	for _, onFailure := range []string{"refuse", "serve"} {
		c.Cmd.Env = append(harness.CleanEnvironment(), "SLUICE_ON_FAILURE="+onFailure)
		wantNeverServes(c, harness.Binary(), 4, verify, `Copy a member's node.toml.*edition = 2027`)
		if got := c.ByHand[4].Cmd.ProcessState.ExitCode(); got != cli.ExitConfig {
			t.Errorf("got the exit code %d, want %d", got, cli.ExitConfig)
		}
	}
	if got := c.Status(t, 1).Nodes; len(got) != 3 {
		t.Errorf("got the members %v, want three", got)
	}

	// The line is enough to join. The status names what else the node lacks.
	c.Cmd.Env = harness.CleanEnvironment()
	harness.WriteExample(t, c.ConfigFile(4), "edition = 2027\n"+string(harness.ReadFile(t, c.ConfigFile(4))))
	c.Start(4)
	harness.Must(t, c.URLs[3], verify, http.StatusOK)
	if status := c.CleanStatus(1); !strings.Contains(status, "api_hosts on node4 differ") {
		t.Errorf("want api_hosts of node4 in the status:\n%s", status)
	}
}

// A member of the previous release leaves at its stop, while all others have the edition. It is not new, so it may return.
func TestUpgrade_LastNodeRejoinsWithoutTheEdition_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	c := harness.Control{Cluster: harness.NewInitCluster(t), T: t}
	initWithRelease(c, before, 4)
	for node := 1; node <= 3; node++ {
		c.Voters(4, 4)
		c.End(syscall.SIGTERM, node)
		harness.WriteExample(t, c.ConfigFile(node), "edition = 2027\n"+string(harness.ReadFile(t, c.ConfigFile(node))))
		c.Start(node)
	}
	c.Voters(1, 4)
	c.End(syscall.SIGTERM, 4)
	if _, err := os.Stat(filepath.Join(filepath.Dir(c.ConfigFile(4)), "data", "left.json")); err != nil {
		t.Fatalf("node4 has not left: %v", err)
	}
	c.Program = before
	c.Start(4)
	if status, want := c.CleanStatus(1), "the edition is none on node4, and 2027 on node1, node2, node3"; !strings.Contains(status, want) {
		t.Errorf("want %q in the status:\n%s", want, status)
	}
}
