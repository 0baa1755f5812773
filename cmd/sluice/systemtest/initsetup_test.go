package systemtest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/sluicetest"
)

// applicationAnswer begins each answer of the application behind a cluster of `sluice init`.
const applicationAnswer = "the application got "

// sharesStayLost is the variable for tests in which an operator restores lost shares.
const sharesStayLost = "SLUICE_RESTORE_SHARES_AFTER=0s"

// startApplication starts an upstream that answers 200 to everything, and returns its URL.
func startApplication(t *testing.T) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, applicationAnswer, r.Method, " ", r.URL.Path)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// startInitCluster starts up to seven nodes as a new user sets them up with `sluice init`. They have a route "app" for /, closed
// registration, the resource "orders" for scopes, and no trusted proxy. variables change further settings.
func startInitCluster(t *testing.T, nodes int, variables ...string) *cluster {
	t.Helper()
	return startInitClusterWith(t, nodes, "", variables...)
}

// startInitClusterWith is startInitCluster with further sections at the end of each node's file.
func startInitClusterWith(t *testing.T, nodes int, sections string, variables ...string) *cluster {
	t.Helper()
	c := newInitCluster(t, variables...)
	c.initNodes(t, nodes, sections)
	return c
}

// initNode starts a single node from `sluice init` with these flags, on free ports. Only the variables change further settings.
func (c *cluster) initNode(t *testing.T, flags []string, variables ...string) {
	t.Helper()
	peer := c.initPeerPort(1)
	c.cmd.Env = slices.Concat(cleanEnvironment(), []string{"SLUICE_ADMIN__LISTEN=" + loopbackAt(peer+2)}, variables)
	runInit(t, append([]string{"--dir", c.dir, "--listen", loopbackAt(c.port)}, flags...)...)
	file := filepath.Join(c.dir, "node.toml")
	writeExample(t, file, strings.NewReplacer("127.0.0.1:7100", loopbackAt(peer), "127.0.0.1:7101", loopbackAt(peer+1)).Replace(string(read(t, file))))
	c.startFolder(t, c.dir)
	c.waitReadyz(t, 1, 3*readyWithin)
}

// initNodes runs `sluice init --nodes`, adds the sections to each file, and waits until all nodes are ready.
func (c *cluster) initNodes(t *testing.T, nodes int, sections string) {
	t.Helper()
	folders := c.initFolders(t, nodes)
	starting.Lock()
	defer starting.Unlock()
	for _, folder := range folders {
		file := filepath.Join(folder, "node.toml")
		writeExample(t, file, string(read(t, file))+sections)
		c.startFolder(t, folder)
	}
	for node := 1; node <= nodes; node++ {
		c.waitReadyz(t, node, 3*readyWithin)
	}
}

// initFolders runs `sluice init --nodes`, and returns the folder of each node.
func (c *cluster) initFolders(t *testing.T, nodes int) (folders []string) {
	t.Helper()
	var peers []string
	for node := 1; node <= nodes; node++ {
		peer := loopbackAt(c.initPeerPort(node))
		peers = append(peers, peer)
		folders = append(folders, filepath.Join(c.dir, strings.ReplaceAll(peer, ":", "_")))
	}
	runInit(t, "--dir", c.dir, "--listen", loopbackAt(c.port), "--upstream", startApplication(t), "--nodes", strings.Join(peers, ","))
	return folders
}

// newInitCluster returns a cluster without nodes. No `sluice dev` runs, so its cmd only holds the nodes' environment.
func newInitCluster(t *testing.T, variables ...string) *cluster {
	t.Helper()
	port, err := sluicetest.DevPort()
	if err != nil {
		t.Fatal(err)
	}
	env := append(cleanEnvironment(), `SLUICE_SCOPES__RESOURCES=["orders"]`, "SLUICE_HTTP__DRAIN_DELAY=0s", "SLUICE_MEMBERSHIP__STABILIZATION_TIME=500ms")
	c := &cluster{dir: t.TempDir(), port: port, cmd: &exec.Cmd{Env: append(env, variables...)}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.logs())
		}
	})
	return c
}

// initPeerPort returns a node's peer port. It puts the first node's admin listener where `sluice dev` has it.
func (c *cluster) initPeerPort(node int) int { return c.port + 25 + 3*node }

func loopbackAt(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func runInit(t *testing.T, args ...string) {
	t.Helper()
	runInitWith(t, binary, args...)
}

// runInitWith is runInit with another program than the one under test.
func runInitWith(t *testing.T, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, append([]string{"init"}, args...)...)
	cmd.Env = cleanEnvironment()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("sluice init: %v\n%s", err, out)
	}
}

// startFolder starts the next node from its folder, and does not wait. A link lets the other helpers find its configuration.
func (c *cluster) startFolder(t *testing.T, folder string) {
	t.Helper()
	node := len(c.urls) + 1
	if err := os.Symlink(filepath.Join(folder, "node.toml"), filepath.Join(c.dir, fmt.Sprintf("node%d.toml", node))); err != nil {
		t.Fatal(err)
	}
	c.urls = append(c.urls, "http://"+nodeSetting(t, c, node, "http"))
	c.startNode(t, node)
}
