package cli_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/node/secret"
)

// fileNode is a single node that reads a node.toml. Its addresses and secrets come from variables, so a test writes the whole file.
type fileNode struct {
	t         *testing.T
	cluster   *nodetest.Cluster
	member    *nodetest.Member
	dir, path string
	variables []string
}

// newFileNode writes the file, and does not start the node.
func newFileNode(t *testing.T, text string, variables ...string) *fileNode {
	t.Helper()
	c := nodetest.New(t, 1)
	m := c.Members[0]
	n := &fileNode{t: t, cluster: c, member: m, dir: t.TempDir()}
	n.path = n.write("node.toml", text)
	n.variables = append([]string{
		"SLUICE_DATA_DIR=" + m.Dir, "SLUICE_INITIAL_MEMBERS=" + m.Config.Peer.Listen, "SLUICE_PEER__LISTEN=" + m.Config.Peer.Listen,
		"SLUICE_HTTP__LISTEN=" + m.Config.HTTP.Listen, "SLUICE_GOSSIP__LISTEN=" + c.FreeAddress(), "SLUICE_ADMIN__LISTEN=127.0.0.1:0",
		"SLUICE_SECRETS__CLUSTER=" + secret.New(), "SLUICE_SECRETS__KEY=" + secret.New(),
		"SLUICE_HTTP__DRAIN_DELAY=0s", "SLUICE_AUTH__MAX_STALENESS=1m", "SLUICE_LIMITS__MAX_BUCKETS=4096",
	}, variables...)
	return n
}

// write replaces a file beside node.toml atomically, and returns its path.
func (n *fileNode) write(name, text string) string {
	n.t.Helper()
	path := filepath.Join(n.dir, name)
	nodetest.WriteFiles(n.t, map[string][]byte{path + ".new": []byte(text)})
	if err := os.Rename(path+".new", path); err != nil {
		n.t.Fatal(err)
	}
	return path
}

func (n *fileNode) load() (config.Config, error) { return config.Load(n.path, n.variables) }

// open starts the node with the file as it is now. It stops a running node first.
func (n *fileNode) open() error {
	n.t.Helper()
	if n.member.Node != nil {
		n.cluster.Stop(0)
	}
	cfg, err := n.load()
	if err != nil {
		n.t.Fatal(err)
	}
	n.member.Config = cfg
	_, err = n.cluster.Open(0)
	return err
}

// start is open for a node that must get ready.
func (n *fileNode) start() *fileNode {
	n.t.Helper()
	if err := n.open(); err != nil {
		n.t.Fatal(err)
	}
	n.cluster.WaitReady()
	return n
}

// logged returns what the node logs while do runs.
func (n *fileNode) logged(do func()) string {
	before := len(n.cluster.Log())
	do()
	return n.cluster.Log()[before:]
}

// check runs `sluice config check`, and returns both of its outputs.
func (n *fileNode) check(variables ...string) (output string, code int) {
	if n.member.Node != nil {
		variables = append(variables, "SLUICE_ADMIN__LISTEN="+n.member.Node.AdminAddr().String())
	}
	stdout, stderr, code := clitest.Run(n.t, append(n.variables, variables...), "config", "check", "--config", n.path)
	return stdout + stderr, code
}

// run runs an operator's command. If typed is not "", it runs at a terminal, where the user types that.
func (n *fileNode) run(typed string, args ...string) (stdout, stderr string, code int) {
	var out, errs bytes.Buffer
	env := shell.Env{Stdin: strings.NewReader(typed), Terminal: typed != "", Stdout: &out, Stderr: &errs}
	code = cli.Run(n.t.Context(), append(args, "--admin", n.member.Node.AdminAddr().String()), env)
	return out.String(), errs.String(), code
}

// must runs a command that has to succeed, and returns its standard output.
func (n *fileNode) must(args ...string) string {
	n.t.Helper()
	stdout, stderr, code := n.run("", args...)
	if code != cli.ExitDone {
		n.t.Fatalf("%v: code %d\n%s%s", args, code, stdout, stderr)
	}
	return stdout
}

// apply applies settings that the node has to accept, and returns the output.
func (n *fileNode) apply(text string, flags ...string) string {
	n.t.Helper()
	return n.must(append([]string{"settings", "apply", n.write("settings.toml", text), "--yes"}, flags...)...)
}

// wantText fails the test unless the output of what has all the parts.
func wantText(t *testing.T, what, output string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(output, part) {
			t.Errorf("%s lacks %q:\n%s", what, part, output)
		}
	}
}
