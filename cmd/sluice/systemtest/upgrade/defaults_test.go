package upgrade

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// openSettings rely on the defaults of 0.15.0 without the edition.
const openSettings = `
[limits.api_key]
limit = 1000000

[[routes]]
name = "orders"
path = "/orders"
upstream = %q
rules = [{ methods = ["*"], scopes = ["orders:read"] }]
`

// TestUpgrade_ClosedDefaults_Long upgrades three nodes of 0.15.0 one by one, under traffic. The new `config check` names what will be
// refused. With its cures, no request fails. Without them, only those requests fail, and only until the cures are applied.
func TestUpgrade_ClosedDefaults_Long(t *testing.T) {
	longtest.Skip(t)
	before := harness.BinaryOf(t, "54bd95df")
	t.Parallel()
	for name, cured := range map[string]bool{"with the cures": true, "without them": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Control{Cluster: harness.NewInitCluster(t, "SLUICE_TRUSTED_PROXIES=127.0.0.1"), T: t}
			initWithRelease(c, before, 3, `registration = "closed"`, "")
			settings := fmt.Sprintf(openSettings, harness.StartApplication(t))
			c.ApplySettings(t, settings)
			staff := harness.Request{Path: "/orders", Key: c.CreateKey(t, "staff", "--scope", "orders:read")}
			customer := harness.Register(t, c.URLs[0])
			key := customer.NewKey(t, c.URLs[0], 0, "orders:read")
			customers := harness.Request{Path: "/orders", Key: key.Secret}
			harness.Everywhere(t, c.Cluster, customers, http.StatusOK)

			preview := c.Operate(t, 1, "config", "check")
			for _, want := range []string{`write auth.registration = "open"`, "scopes.self_service becomes []", customer.Organization, key.ID, "the route orders"} {
				if !strings.Contains(preview, want) {
					t.Errorf("the preview lacks %q:\n%s", want, preview)
				}
			}
			cure := func() {
				c.ApplySettings(t, "auth.registration = 'open'\nscopes.self_service = ['orders:read']\n"+settings)
			}
			lasting := []harness.Request{staff}
			if cured {
				cure()
				lasting = append(lasting, customers)
			}
			for node := 1; node <= 3; node++ {
				restartUnderTraffic(c, node, lasting)
			}
			if !cured {
				harness.Everywhere(t, c.Cluster, customers, http.StatusForbidden)
				wantWayBack(c, before, staff.Key)
				cure()
			}
			harness.Everywhere(t, c.Cluster, customers, http.StatusOK)
			harness.Register(t, c.URLs[2])
			wantSameContents(c, "after the upgrade")
		})
	}
}

// A leader of 0.15.0 with the edition refuses a joiner that does not report it.
func TestUpgrade_JoinsMembersWithTheEdition_Long(t *testing.T) {
	longtest.Skip(t)
	before := harness.BinaryOf(t, "54bd95df")
	t.Parallel()
	c := harness.Control{Cluster: harness.NewInitCluster(t, "SLUICE_EDITION=2027"), T: t}
	initWithRelease(c, before, 3)
	addBareNode(c)
	c.Cmd.Env = harness.CleanEnvironment()
	c.Start(4)
	c.Voters(1, 4)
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
	old := harness.Control{Cluster: harness.NewInitCluster(c.T, "SLUICE_EDITION=2027", "SLUICE_SECRETS__KEY_FILE="+filepath.Join(filepath.Dir(c.ConfigFile(1)), "key.secret")), T: c.T}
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
