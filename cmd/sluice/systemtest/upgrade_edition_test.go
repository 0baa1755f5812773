package systemtest

import (
	"context"
	"errors"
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
	c := control{newInitCluster(t, "SLUICE_TRUSTED_PROXIES=127.0.0.1"), t}
	c.initWithRelease(before, 3, `registration = "closed"`, "")
	settings := fmt.Sprintf(settingsWithAFinding, startApplication(t))
	c.applySettings(t, settings)
	staff := c.createKey(t, "staff", "--scope", "orders:read")
	customer := register(t, c.urls[0])
	customers := customer.newKey(t, c.urls[0], 0, "orders:read")
	lasting := []request{{path: "/", key: customers.secret}, {path: "/orders", key: staff}, {path: "/admin", key: staff}}
	// ending has the requests that the edition refuses, by what the preview must name.
	ending := map[string]func() request{
		customer.organization: func() request { return request{path: "/orders", key: customers.secret} },
		"auth.registration": func() request {
			name := unique("user")
			return request{method: "POST", path: "/api/v1/auth/register", address: newAddress(), body: map[string]any{
				"username": name, "email": name + "@example.com", "password": "seven lamps by the tide",
			}}
		},
	}
	// roll restarts a node. Afterwards, the nodes up to switched have the edition.
	roll := func(node, switched int) {
		t.Helper()
		c.restartUnderTraffic(node, lasting)
		for name, r := range ending {
			for i, url := range c.urls {
				if res, err := send(url, r()); err != nil || (res.status == http.StatusForbidden) != (i < switched) || res.status > http.StatusForbidden {
					t.Errorf("%s at node%d: got %v and %v, want a 403 only from the first %d nodes", name, i+1, res, err, switched)
				}
			}
		}
	}

	for node := 1; node <= 3; node++ {
		roll(node, 0)
		for _, asked := range []int{1, 3} {
			if status := c.cleanStatus(asked); strings.Contains(status, "depends on its node") || strings.Contains(status, "the edition is") {
				t.Errorf("node%d names a difference after the upgrade of node%d:\n%s", asked, node, status)
			}
		}
	}
	c.wantWayBack(before, staff)

	for node := 1; node <= 3; node++ {
		check := exec.CommandContext(t.Context(), binary, "config", "check", "--config", c.configFile(node))
		check.Env = append(slices.Clone(c.cmd.Env), "SLUICE_EDITION=2027")
		preview, err := check.CombinedOutput()
		if err != nil {
			t.Fatalf("the preview at node%d: %v\n%s", node, err, preview)
		}
		for name := range ending {
			if !strings.Contains(string(preview), name) {
				t.Errorf("the preview at node%d lacks %s:\n%s", node, name, preview)
			}
		}
		writeExample(t, c.configFile(node), "edition = 2027\n"+string(read(t, c.configFile(node))))
		roll(node, node)
		if status := c.cleanStatus(1); strings.Contains(status, "the edition is none on") != (node < 3) {
			t.Errorf("%d of 3 nodes have the edition, and the status is:\n%s", node, status)
		}
	}

	// A node of the previous release cannot join without the edition, although the level would still let it.
	c.addBareNode()
	c.wantNeverServes(before, 4, lasting[0], "Copy a member's node.toml.*edition = 2027")

	if status := c.cleanStatus(1); !strings.Contains(status, "bypasses") {
		t.Errorf("want the stored finding in the status:\n%s", status)
	}
	c.applySettings(t, strings.Replace(settings, "limit = 1000000", "limit = 2000000", 1))
	for _, url := range c.urls[:3] {
		if got := must(t, url, lasting[1], http.StatusOK).header.Get("X-RateLimit-Limit"); got != "2000000" {
			t.Errorf("%s has the limit %s, want 2000000", url, got)
		}
	}
}

// restartUnderTraffic restarts a node, while the others must admit the requests. Afterwards, that node must admit them too.
func (c control) restartUnderTraffic(node int, requests []request) {
	c.t.Helper()
	ctx, stop := context.WithCancel(c.t.Context())
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop()
	for i, url := range c.urls {
		for _, r := range requests {
			if i+1 != node {
				readers.Go(func() { keepReading(ctx, c.t, url, r) })
			}
		}
	}
	c.end(syscall.SIGTERM, node)
	c.start(node)
	for _, r := range requests {
		must(c.t, c.urls[node-1], r, http.StatusOK)
	}
}

// cleanStatus waits until a node's status exits with 0, and returns it.
func (c control) cleanStatus(node int) (status string) {
	c.t.Helper()
	eventually(c.t, 6*readyWithin, "a clean status", func() error {
		stdout, stderr, err := c.command(c.t, node, "cluster", "status")
		if status = stdout + stderr; err != nil {
			return errors.Join(err, errors.New(status))
		}
		return nil
	})
	return status
}

// wantWayBack makes a backup, and restores it with the program before into a new cluster of that release. key must pass there.
func (c control) wantWayBack(before, key string) {
	c.t.Helper()
	backup := filepath.Join(c.t.TempDir(), "upgraded.backup")
	c.run(1, "backup", backup)
	old := control{newInitCluster(c.t, "SLUICE_SECRETS__KEY_FILE="+filepath.Join(filepath.Dir(c.configFile(1)), "key.secret")), c.t}
	old.initWithRelease(before, 1)
	restore := exec.CommandContext(c.t.Context(), before, "restore", backup, "--config", old.configFile(1))
	restore.Env = cleanEnvironment()
	if out, err := restore.CombinedOutput(); err != nil {
		c.t.Fatalf("the previous release's restore: %v\n%s", err, out)
	}
	everywhere(c.t, old.cluster, request{path: "/orders", key: key}, http.StatusOK)
	old.end(syscall.SIGTERM, 1)
}

// addBareNode writes the file of a fourth node, which has only its addresses, join and the secrets.
func (c control) addBareNode() {
	c.t.Helper()
	secrets, peer := filepath.Dir(c.configFile(1)), c.initPeerPort(4)
	text := fmt.Sprintf(`name = "node4"
data_dir = "node4"
join = [%q]
http.listen = %q
peer.listen = %q
gossip.listen = %q
admin.listen = %q
secrets = { cluster_file = %q, key_file = %q }
`, loopbackAt(c.initPeerPort(1)), loopbackAt(c.port+3), loopbackAt(peer), loopbackAt(peer+1), loopbackAt(peer+2),
		filepath.Join(secrets, "cluster.secret"), filepath.Join(secrets, "key.secret"))
	writeExample(c.t, c.configFile(4), text)
	if err := os.WriteFile(filepath.Join(c.dir, "node4-by-hand.log"), nil, 0o600); err != nil {
		c.t.Fatal(err)
	}
	c.urls = append(c.urls, "http://"+loopbackAt(c.port+3))
}

// TestJoin_WithoutTheEdition_Long starts a fourth node that lacks the members' edition, and then follows the cure.
func TestJoin_WithoutTheEdition_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := control{startInitCluster(t, 3, "SLUICE_EDITION=2027"), t}
	if status := c.cleanStatus(1); strings.Contains(status, "on its node") {
		t.Errorf("the status names a difference between nodes from `sluice init`:\n%s", status)
	}
	verify := request{path: "/api/v1/auth/verify", key: c.createKey(t, "first")}
	c.addBareNode()
	for _, onFailure := range []string{"refuse", "serve"} {
		c.cmd.Env = append(cleanEnvironment(), "SLUICE_ON_FAILURE="+onFailure)
		c.wantNeverServes(binary, 4, verify, `Copy a member's node.toml.*edition = 2027`)
		if got := c.byHand[4].cmd.ProcessState.ExitCode(); got != cli.ExitConfig {
			t.Errorf("got the exit code %d, want %d", got, cli.ExitConfig)
		}
	}
	if got := c.status(t, 1).Nodes; len(got) != 3 {
		t.Errorf("got the members %v, want three", got)
	}

	// The line is enough to join. The status names what else the node lacks.
	c.cmd.Env = cleanEnvironment()
	writeExample(t, c.configFile(4), "edition = 2027\n"+string(read(t, c.configFile(4))))
	c.start(4)
	must(t, c.urls[3], verify, http.StatusOK)
	if status := c.cleanStatus(1); !strings.Contains(status, "api_hosts on node4 differ") {
		t.Errorf("want api_hosts of node4 in the status:\n%s", status)
	}
}

// A member of the previous release leaves at its stop, while all others have the edition. It is not new, so it may return.
func TestUpgrade_LastNodeRejoinsWithoutTheEdition_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	c := control{newInitCluster(t), t}
	c.initWithRelease(before, 4)
	for node := 1; node <= 3; node++ {
		c.voters(4, 4)
		c.end(syscall.SIGTERM, node)
		writeExample(t, c.configFile(node), "edition = 2027\n"+string(read(t, c.configFile(node))))
		c.start(node)
	}
	c.voters(1, 4)
	c.end(syscall.SIGTERM, 4)
	if _, err := os.Stat(filepath.Join(filepath.Dir(c.configFile(4)), "data", "left.json")); err != nil {
		t.Fatalf("node4 has not left: %v", err)
	}
	c.program = before
	c.start(4)
	if status, want := c.cleanStatus(1), "the edition is none on node4, and 2027 on node1, node2, node3"; !strings.Contains(status, want) {
		t.Errorf("want %q in the status:\n%s", want, status)
	}
}
