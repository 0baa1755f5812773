package upgrade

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

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/raftfsm/state"
)

// olderSettingsCommit is the last release that lacks a live setting, 0.15.0. Its successor has added newestSettings at newestSettingsLevel.
// Replace all three when a release adds a live setting.
const olderSettingsCommit, newestSettingsLevel = "54bd95df", state.Level16

// newestSettings returns a document for each live setting that olderSettingsCommit lacks, by the name that its refusal has.
func newestSettings(t *testing.T) map[string]string {
	route := fmt.Sprintf("[[routes]]\nupstream = %q\nrules = [{ methods = ['*'] }]\n", harness.StartApplication(t))
	guarded := route + "name = 'intranet'\npath = '/'\nallowed_networks = ['198.51.100.0/24']\n"
	const policy = "[[limits.policies]]\nname = 'tokens'\nby = ['key']\nroutes = ['intranet']\nlimit = 1000\nwindow = 'month'\n"
	return map[string]string{
		"when": guarded + policy + "when = { 'query:model' = 'large' }\n",
	}
}

// TestUpgrade_UnknownConditions_Long tries each way in which a node of an older release could come to serve under settings that it
// does not know. The nodes 1 and 2 are upgraded first, and node 3 last. Node 4 dies before the upgrade, and is removed without its knowledge.
func TestUpgrade_UnknownConditions_Long(t *testing.T) {
	longtest.Skip(t)
	before := harness.BinaryOf(t, olderSettingsCommit)
	t.Parallel()
	dir, documents, needsLevel := t.TempDir(), newestSettings(t), fmt.Sprint("level ", newestSettingsLevel)
	followed, backup := filepath.Join(dir, "followed.toml"), filepath.Join(dir, "newer.backup")
	harness.WriteExample(t, followed, "")
	c := harness.Control{Cluster: harness.NewInitCluster(t, "SLUICE_SETTINGS_FILE="+followed, "SLUICE_TRUSTED_PROXIES=127.0.0.1"), T: t}
	initWithRelease(c, before, 4)
	office := harness.Request{Path: "/office", Key: c.CreateKey(t, "outsider"), Address: harness.NewAddress()}
	c.End(syscall.SIGKILL, 4)
	c.Leading()
	c.Run(1, "cluster", "remove", "node4", "--yes")
	c.Voters(1, 3)
	c.Restart(1, 2)

	// Each setting is refused in node.toml, and by `settings apply` at a new node and at an old one.
	for name, text := range documents {
		file, field := filepath.Join(dir, name), `\.`+name+`\b`
		harness.WriteExample(t, file, text)
		c.WantFailure(t, 1, needsLevel, "settings", "apply", file, "--yes", "--prune")
		c.WantFailure(t, 3, field, "settings", "apply", file, "--yes")

		own := string(harness.ReadFile(t, c.ConfigFile(4)))
		harness.WriteExample(t, c.ConfigFile(4), own+text)
		wantNeverServes(c, before, 4, office, field)
		harness.WriteExample(t, c.ConfigFile(4), own)
	}

	// A backup and settings_file bring them no further, whichever version leads.
	newer := harness.Control{Cluster: harness.StartInitCluster(t, 1, "SLUICE_SECRETS__KEY_FILE="+filepath.Join(filepath.Dir(c.ConfigFile(1)), "key.secret")), T: t}
	newer.ApplySettings(t, documents["when"])
	newer.Run(1, "backup", "--out", backup)
	newer.End(syscall.SIGTERM, 1)
	clusterLevel := fmt.Sprint("level ", state.Level) // of a cluster of this version, and of its backups
	c.WantFailure(t, 1, clusterLevel, "restore", backup, "--force", "--yes-replace", c.ClusterID(1))
	c.WantFailure(t, 3, clusterLevel, "restore", backup, "--force", "--yes-replace", c.ClusterID(1))
	c.MakeLeader(3)
	harness.WriteExample(t, followed, documents["when"])
	awaitFileRefusal(c, 3, "when")
	c.MakeLeader(1)
	awaitFileRefusal(c, 1, needsLevel)
	harness.Everywhere(t, &harness.Cluster{URLs: c.URLs[:3]}, office, http.StatusOK)

	// An old member that is down cannot object, so only the settings' level protects it.
	c.End(syscall.SIGKILL, 3)
	for name := range documents {
		c.WantFailure(t, 1, needsLevel, "settings", "apply", filepath.Join(dir, name), "--yes", "--prune")
	}

	c.Start(3)
	for _, url := range c.URLs[:3] {
		harness.Eventually(t, 6*harness.ReadyWithin, "settings_file is applied after the last upgrade", func() error {
			res, err := harness.Send(url, office)
			if res.Status != http.StatusForbidden {
				return fmt.Errorf("got %v and %v, want 403", res, err)
			}
			return nil
		})
	}

	// The old release can return neither with new data nor with old data, and cannot join without data.
	c.End(syscall.SIGTERM, 3)
	wantNeverServes(c, before, 3, office, clusterLevel+"|unknown field") // it reads the record of its stand-in before the level
	wantNeverServes(c, before, 4, office, "was removed|"+clusterLevel)
	if err := os.RemoveAll(filepath.Join(filepath.Dir(c.ConfigFile(4)), "data")); err != nil {
		t.Fatal(err)
	}
	wantNeverServes(c, before, 4, office, clusterLevel)
}

// initWithRelease sets a cluster up with another release's `sluice init`, and starts it. A restart upgrades a node. edits are pairs of a
// text in the nodes' files and its replacement.
func initWithRelease(c harness.Control, program string, nodes int, edits ...string) {
	c.T.Helper()
	var peers []string
	for node := 1; node <= nodes; node++ {
		peers = append(peers, harness.LoopbackAt(c.InitPeerPort(node)))
	}
	harness.RunInitWith(c.T, program, "--dir", c.Dir, "--listen", harness.LoopbackAt(c.Port),
		"--upstream", harness.StartApplication(c.T), "--nodes", strings.Join(peers, ","))
	c.Program = program
	for _, peer := range peers {
		folder := filepath.Join(c.Dir, strings.ReplaceAll(peer, ":", "_"))
		file := filepath.Join(folder, "node.toml")
		harness.WriteExample(c.T, file, strings.NewReplacer(edits...).Replace(string(harness.ReadFile(c.T, file))))
		c.StartFolder(c.T, folder)
	}
	c.Program = ""
	for node := 1; node <= nodes; node++ {
		c.WaitReadyz(c.T, node, 3*harness.ReadyWithin)
	}
}

// awaitFileRefusal waits until the leader's status says why it does not apply settings_file.
func awaitFileRefusal(c harness.Control, node int, reason string) {
	c.T.Helper()
	harness.Eventually(c.T, 3*harness.ReadyWithin, "the status reports settings_file", func() error {
		stdout, stderr, _ := c.Command(c.T, node, "cluster", "status")
		for line := range strings.Lines(stdout) {
			if strings.Contains(line, "settings_file") && strings.Contains(line, reason) {
				return nil
			}
		}
		return fmt.Errorf("got %s%s, want %q", stdout, stderr, reason)
	})
}

// wantNeverServes starts a node, which must end by itself with a log that matches reason. Until then, it must not admit r.
func wantNeverServes(c harness.Control, program string, node int, r harness.Request, reason string) {
	c.T.Helper()
	log := filepath.Join(c.Dir, fmt.Sprintf("node%d-by-hand.log", node))
	earlier := len(harness.ReadFile(c.T, log))
	c.StartProgram(c.T, program, node)
	harness.Eventually(c.T, harness.StopWithin, "the node ends", func() error {
		if res, _ := harness.Send(c.URLs[node-1], r); res.Status == http.StatusOK {
			c.T.Fatalf("node%d: got %v, want a refusal or no connection", node, res)
		}
		select {
		case <-c.ByHand[node].Done:
			return nil
		default:
			return errors.New("it runs")
		}
	})
	if got := string(harness.ReadFile(c.T, log)[earlier:]); !regexp.MustCompile(reason).MatchString(got) {
		c.T.Errorf("node%d logged %s, want %q", node, got, reason)
	}
}
