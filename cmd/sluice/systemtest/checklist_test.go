package systemtest

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// checklist takes the runbook's steps for the day when somebody with the secrets leaves.
type checklist struct {
	*runbook
	fleet      *initFleet
	webhookKey atomic.Pointer[[]byte] // the only key that the receiver accepts
}

// TestRunbook_Checklist_Long replaces every secret of three nodes under a light load, by the commands of the checklist.
func TestRunbook_Checklist_Long(t *testing.T) {
	longtest.Skip(t)
	harness.NeedProgram(t, "truncate")
	t.Parallel()
	c := &checklist{}
	shared := t.TempDir() // files that are the same on every machine
	tokens, webhook := filepath.Join(shared, "operators"), filepath.Join(shared, "webhook.secret")
	harness.WriteExample(t, tokens, rand.Text()+rand.Text())
	harness.WriteExample(t, webhook, c.newWebhookSecret())
	sections := fmt.Sprintf("\n[[admin.tokens]]\nname = \"olga\"\nfile = %q\ncalls = [\"read\"]\n", tokens) +
		fmt.Sprintf("\n[[webhooks]]\nurl = %q\nsecret_file = %q\nevents = [\"api_key.leaked\"]\n", c.startReceiver(t), webhook)
	// The load keeps to half of this limit.
	c.runbook = runbookAt(t, harness.StartInitClusterWith(t, 3, sections, "SLUICE_LIMITS__API_KEY__LIMIT=1200"))
	c.fleet = &initFleet{Cluster: c.Cluster, t: t, serving: []int{1, 2, 3}}
	c.values["USER"] = c.newUser().Username
	outsider := c.copyMachine(3)
	stop := c.startLoad()
	defer stop()

	c.do("sluice user set-password USER --unlink-identities", 0, "")
	c.do("sluice user delete USER --yes", 0, "deleted")
	c.replaceToken(tokens)
	c.replaceTwoSecrets()
	c.replaceGossipKey()
	c.do("sluice cluster rotate-signing-key", 0, "signs from")
	c.do("mkdir -m 700 successor && sluice cert new ca --cluster NAME --out successor", 0, "peer-ca.key")
	harness.WriteExample(t, webhook, c.newWebhookSecret())
	c.Operate(t, 1, "webhook", "test")
	c.replaceBackupKey()
	_, lines := runbookParts(t)
	if len(lines) == 0 {
		t.Error("the runbook has no checklist")
	}
	c.wantRun(lines)
	c.newUser()

	stop()
	for _, refusal := range []string{"does not hold this cluster's secret", "sealed with a key that this node does not have"} {
		if strings.Contains(c.nodeLogs(), refusal) {
			t.Errorf("a log has %q, want the nodes to understand each other at all times", refusal)
		}
	}
	c.wantLockedOut(outsider)
}

// startLoad sends ten requests a second until stop is called. Each must get a 200.
func (c *checklist) startLoad() (stop func()) {
	key, done := c.newKey().Secret, make(chan struct{})
	var load sync.WaitGroup
	load.Go(func() {
		for sent := 1; ; sent++ {
			if err := c.fleet.pass(key); err != nil {
				c.T.Errorf("request %d at %s: %v; want 200", sent, time.Now().UTC().Format(time.StampMilli), err)
			}
			select {
			case <-time.After(100 * time.Millisecond):
			case <-done:
				c.T.Logf("%d requests were sent", sent)
				return
			}
		}
	})
	return sync.OnceFunc(func() {
		close(done)
		load.Wait()
	})
}

// restartInTurn restarts the nodes behind their load balancer, and waits for a clean status after each.
func (c *checklist) restartInTurn() {
	for node := 1; node <= 3; node++ {
		c.fleet.retire(node, syscall.SIGTERM)
		c.StartNode(c.T, node)
		c.fleet.enter(node)
		c.until(lookStatus, 0, "3 of 3 voters answer")
	}
}

func (c *checklist) replaceToken(file string) {
	old := string(harness.ReadFile(c.T, file))
	fresh := strings.TrimSpace(c.do("sluice secret new", 0, "^slsec_"))
	harness.WriteExample(c.T, file, fresh)
	c.Signal(syscall.SIGHUP, 1, 2, 3)
	for node := 1; node <= 3; node++ {
		for token, status := range map[string]int{old: http.StatusUnauthorized, fresh: http.StatusOK} {
			harness.Eventually(c.T, harness.ReadyWithin, fmt.Sprintf("node%d answers a token with %d", node, status), func() error {
				res, err := harness.Send("http://"+c.on(node).admin(), harness.Request{Path: "/v1/secrets", Token: token})
				if err == nil && res.Status != status {
					err = fmt.Errorf("%v", res)
				}
				return err
			})
		}
	}
	c.do("sluice audit --since TIME --limit 1000 | grep operator:", 0, "user.deleted")
}

func (c *checklist) replaceTwoSecrets() {
	derived := c.gossipKeyInUse()
	c.do("(umask 077 && sluice secret new >cluster.secret.new)", 0, "^$")
	c.do("(umask 077 && sluice secret new >key.secret.new)", 0, "^$")
	cluster, key := harness.ReadFile(c.T, filepath.Join(c.work, "cluster.secret.new")), harness.ReadFile(c.T, filepath.Join(c.work, "key.secret.new"))
	for _, line := range []string{`previous_cluster_file = "previous-cluster.secret"`, `previous_key_file = "previous.secret"`} {
		if !strings.Contains(harness.RepositoryFile(c.T, "docs/operate/runbook.md"), line) {
			c.T.Errorf("the runbook does not show the line %s", line)
		}
		c.addSetting("secrets", line)
	}
	for node := 1; node <= 3; node++ {
		c.write("cluster.secret.new", string(cluster))
		c.write("key.secret.new", string(key))
		there := c.on(node)
		there.do("cp -p /etc/sluice/cluster.secret /etc/sluice/previous-cluster.secret", 0, "^$")
		there.do("cp -p /etc/sluice/key.secret /etc/sluice/previous.secret", 0, "^$")
		there.do("mv cluster.secret.new /etc/sluice/cluster.secret", 0, "^$")
		there.do("mv key.secret.new /etc/sluice/key.secret", 0, "^$")
		there.do("chown sluice /etc/sluice/*.secret", 0, "^$")
	}
	c.restartInTurn()
	c.until(lookStatus, 0, "a previous cluster secret still works at node1, node2, node3:")
	c.eventuallyPrints("sluice cluster keyring list", "gossip has dropped the old secret's key", func(out string) bool {
		return strings.Contains(out, "3 of 3") && !strings.Contains(out, derived)
	})

	c.do("sluice secret rotate", 0, "is needed until")
	c.eventuallyPrints("sluice secret status", "the old key is not needed any more", func(out string) bool {
		return strings.Contains(out, "not needed any more")
	})
	for node := 1; node <= 3; node++ {
		c.on(node).do("truncate -s 0 /etc/sluice/previous-cluster.secret /etc/sluice/previous.secret", 0, "^$")
	}
	c.restartInTurn()
	if out := c.do("sluice secret status", 0, `(?s)(yes +\w{16}\n.*){3}`); strings.Contains(out, "previous cluster secret") {
		c.T.Errorf("the status is %q, want no previous cluster secret", out)
	}
}

// eventuallyPrints repeats a command until its output is good.
func (c *checklist) eventuallyPrints(line, what string, good func(out string) bool) {
	c.T.Helper()
	harness.Eventually(c.T, 12*harness.ReadyWithin, what, func() error {
		if out, _ := c.try(line); !good(out) {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
}

func (c *checklist) gossipKeyInUse() string {
	return c.first(`(?m)^(\w{16}) +yes`, c.do("sluice cluster keyring list", 0, ""))
}

func (c *checklist) replaceGossipKey() {
	c.values["OLDKEY"] = c.gossipKeyInUse()
	c.values["NEWKEY"] = c.first(`^(\w{16}) is installed`, c.do("sluice cluster keyring install", 0, ""))
	c.until("sluice cluster keyring use NEWKEY", 0, "is in use")
	c.until("sluice cluster keyring remove OLDKEY", 0, "is removed")
	c.until("sluice cluster keyring list", 0, `(?m)^`+c.values["NEWKEY"]+` +yes .*3 of 3 +3 of 3$`)
}

func (c *checklist) replaceBackupKey() {
	c.do("(umask 077 && sluice backup key >backup.key.new)", 0, "^$")
	c.do("grep -o 'age1.*' backup.key.new >/etc/sluice/backup.pub", 0, "^$")
	if public := string(harness.ReadFile(c.T, filepath.Join(c.machine, "backup.pub"))); !strings.HasPrefix(public, "age1") {
		c.T.Errorf("backup.pub has %q, want a public key", public)
	}
}

// newWebhookSecret switches the receiver to a new key, and returns that key's line for the secret file.
func (c *checklist) newWebhookSecret() string {
	key := []byte(rand.Text())
	c.webhookKey.Store(&key)
	return "whsec_" + base64.StdEncoding.EncodeToString(key) + "\n"
}

// startReceiver returns the URL of a webhook's receiver that checks signatures.
func (c *checklist) startReceiver(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mac := hmac.New(sha256.New, *c.webhookKey.Load())
		fmt.Fprintf(mac, "%s.%s.", r.Header.Get("Webhook-Id"), r.Header.Get("Webhook-Timestamp"))
		io.Copy(mac, r.Body)
		if !slices.Contains(strings.Fields(r.Header.Get("Webhook-Signature")), "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil))) {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// copyMachine returns the folder of a fourth machine, with the files that a node has now.
func (c *checklist) copyMachine(node int) (folder string) {
	folder = filepath.Join(c.Dir, "outsider")
	if err := os.Mkdir(folder, 0o700); err != nil {
		c.T.Fatal(err)
	}
	edits := []string{fmt.Sprintf(`"node%d"`, node), `"node4"`}
	peer := c.InitPeerPort(4)
	for table, port := range map[string]int{"http": c.Port + 3, "peer": peer, "gossip": peer + 1, "admin": peer + 2} {
		edits = append(edits, fmt.Sprintf("listen = %q", harness.NodeSetting(c.T, c.Cluster, node, table)), fmt.Sprintf("listen = %q", harness.LoopbackAt(port)))
	}
	for _, name := range []string{"node.toml", "cluster.secret"} {
		harness.WriteExample(c.T, filepath.Join(folder, name), strings.NewReplacer(edits...).Replace(string(harness.ReadFile(c.T, filepath.Join(c.folder(node), name)))))
	}
	return folder
}

// wantLockedOut starts a node that has the old cluster secret, and lacks nothing else. With the new secret, it then joins.
func (c *checklist) wantLockedOut(folder string) {
	give := func(name string) {
		harness.WriteExample(c.T, filepath.Join(folder, name), string(harness.ReadFile(c.T, filepath.Join(c.machine, name))))
	}
	give("key.secret")
	c.StartFolder(c.T, folder)
	harness.Eventually(c.T, 3*harness.ReadyWithin, "the node with the old secret is turned away", func() error {
		if log := string(harness.ReadFile(c.T, filepath.Join(c.Dir, "node4-by-hand.log"))); !strings.Contains(log, "does not hold this cluster's secret") {
			return fmt.Errorf("its log has %s", log)
		}
		return nil
	})
	if out, _ := c.try(lookStatus); strings.Contains(out, "node4") {
		c.T.Errorf("the status is %q, want no node4", out)
	}
	c.End(syscall.SIGTERM, 4)
	give("cluster.secret")
	c.Start(4)
}
