package systemtest

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"sluice/limiter/longtest"
	"sluice/raftfsm/state"
)

// newestSettings returns a document for each live setting that the previous release lacks, by the name that its refusal has.
// Replace them when testdata/releases/previous changes.
func newestSettings(t *testing.T) map[string]string {
	route := fmt.Sprintf("[[routes]]\nupstream = %q\nrules = [{ methods = ['*'] }]\n", startApplication(t))
	guarded := route + "name = 'intranet'\npath = '/'\nallowed_networks = ['198.51.100.0/24']\n"
	const policy = "[[limits.policies]]\nname = 'tokens'\nby = ['key']\nroutes = ['intranet']\nlimit = 1000\nwindow = 'month'\n"
	return map[string]string{
		"token_prices": guarded + policy + "token_prices = { input = 1, output = 5 }\n",
	}
}

// TestUpgrade_UnknownConditions_Long tries each way in which a node of the previous release could come to serve under settings that it
// does not know. The nodes 1 and 2 are upgraded first, and node 3 last. Node 4 dies before the upgrade, and is removed without its knowledge.
func TestUpgrade_UnknownConditions_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	dir, documents, needsLevel := t.TempDir(), newestSettings(t), fmt.Sprint("level ", state.Level)
	followed, backup := filepath.Join(dir, "followed.toml"), filepath.Join(dir, "newer.backup")
	writeExample(t, followed, "")
	c := control{newInitCluster(t, "SLUICE_SETTINGS_FILE="+followed, "SLUICE_TRUSTED_PROXIES=127.0.0.1"), t}
	c.initWithRelease(before, 4)
	office := request{path: "/office", key: c.createKey(t, "outsider"), address: newAddress()}
	c.end(syscall.SIGKILL, 4)
	c.leading()
	c.run(1, "cluster", "remove", "node4", "--yes")
	c.voters(1, 3)
	c.restart(1, 2)

	// Each setting is refused in node.toml, and by `settings apply` at a new node and at an old one.
	for name, text := range documents {
		file, field := filepath.Join(dir, name), `\.`+name+`\b`
		writeExample(t, file, text)
		c.wantFailure(t, 1, needsLevel, "settings", "apply", file, "--yes")
		c.wantFailure(t, 3, field, "settings", "apply", file, "--yes")

		own := string(read(t, c.configFile(4)))
		writeExample(t, c.configFile(4), own+text)
		c.wantNeverServes(before, 4, office, field)
		writeExample(t, c.configFile(4), own)
	}

	// A backup and settings_file bring them no further, whichever version leads.
	newer := control{startInitCluster(t, 1, "SLUICE_SECRETS__KEY_FILE="+filepath.Join(filepath.Dir(c.configFile(1)), "key.secret")), t}
	newer.applySettings(t, documents["token_prices"])
	newer.run(1, "backup", "--out", backup)
	newer.end(syscall.SIGTERM, 1)
	c.wantFailure(t, 1, needsLevel, "restore", backup, "--force", "--yes-replace", c.clusterID(1))
	c.wantFailure(t, 3, needsLevel, "restore", backup, "--force", "--yes-replace", c.clusterID(1))
	c.makeLeader(3)
	writeExample(t, followed, documents["token_prices"])
	c.awaitFileRefusal(3, "token_prices")
	c.makeLeader(1)
	c.awaitFileRefusal(1, needsLevel)
	everywhere(t, &cluster{urls: c.urls[:3]}, office, http.StatusOK)

	// An old member that is down cannot object, so only the settings' level protects it.
	c.end(syscall.SIGKILL, 3)
	for name := range documents {
		c.wantFailure(t, 1, needsLevel, "settings", "apply", filepath.Join(dir, name), "--yes")
	}

	c.start(3)
	for _, url := range c.urls[:3] {
		eventually(t, 6*readyWithin, "settings_file is applied after the last upgrade", func() error {
			res, err := send(url, office)
			if res.status != http.StatusForbidden {
				return fmt.Errorf("got %v and %v, want 403", res, err)
			}
			return nil
		})
	}

	// The old release can return neither with new data nor with old data, and cannot join without data.
	c.end(syscall.SIGTERM, 3)
	c.wantNeverServes(before, 3, office, needsLevel)
	c.wantNeverServes(before, 4, office, "was removed|"+needsLevel)
	if err := os.RemoveAll(filepath.Join(filepath.Dir(c.configFile(4)), "data")); err != nil {
		t.Fatal(err)
	}
	c.wantNeverServes(before, 4, office, needsLevel)
}

// initWithRelease sets a cluster up with another release's `sluice init`, and starts it. A restart upgrades a node. edits are pairs of a
// text in the nodes' files and its replacement.
func (c control) initWithRelease(program string, nodes int, edits ...string) {
	c.t.Helper()
	var peers []string
	for node := 1; node <= nodes; node++ {
		peers = append(peers, loopbackAt(c.initPeerPort(node)))
	}
	runInitWith(c.t, program, "--dir", c.dir, "--listen", loopbackAt(c.port),
		"--upstream", startApplication(c.t), "--nodes", strings.Join(peers, ","))
	c.program = program
	for _, peer := range peers {
		folder := filepath.Join(c.dir, strings.ReplaceAll(peer, ":", "_"))
		file := filepath.Join(folder, "node.toml")
		writeExample(c.t, file, strings.NewReplacer(edits...).Replace(string(read(c.t, file))))
		c.startFolder(c.t, folder)
	}
	c.program = ""
	for node := 1; node <= nodes; node++ {
		c.waitReadyz(c.t, node, 3*readyWithin)
	}
}

func (c control) makeLeader(node int) {
	c.t.Helper()
	if c.leading() != node {
		c.run(node, "cluster", "transfer-leader", fmt.Sprint("node", node))
	}
}

// awaitFileRefusal waits until the leader's status says why it does not apply settings_file.
func (c control) awaitFileRefusal(node int, reason string) {
	c.t.Helper()
	eventually(c.t, 3*readyWithin, "the status reports settings_file", func() error {
		stdout, stderr, _ := c.command(c.t, node, "cluster", "status")
		for line := range strings.Lines(stdout) {
			if strings.Contains(line, "settings_file") && strings.Contains(line, reason) {
				return nil
			}
		}
		return fmt.Errorf("got %s%s, want %q", stdout, stderr, reason)
	})
}

// wantNeverServes starts a node, which must end by itself with a log that matches reason. Until then, it must not admit r.
func (c control) wantNeverServes(program string, node int, r request, reason string) {
	c.t.Helper()
	log := filepath.Join(c.dir, fmt.Sprintf("node%d-by-hand.log", node))
	earlier := len(read(c.t, log))
	c.startProgram(c.t, program, node)
	eventually(c.t, stopWithin, "the node ends", func() error {
		if res, _ := send(c.urls[node-1], r); res.status == http.StatusOK {
			c.t.Fatalf("node%d: got %v, want a refusal or no connection", node, res)
		}
		select {
		case <-c.byHand[node].done:
			return nil
		default:
			return errors.New("it runs")
		}
	})
	if got := string(read(c.t, log)[earlier:]); !regexp.MustCompile(reason).MatchString(got) {
		c.t.Errorf("node%d logged %s, want %q", node, got, reason)
	}
}
