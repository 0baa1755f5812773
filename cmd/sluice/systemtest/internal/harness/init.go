package harness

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

// The tests named TestApplications_… put real programs behind nodes from `sluice init`, and change only the settings that the manual
// names first. `.ci/run applications` installs the programs and runs these tests.

// PublicHost is the name under which clients call the application. Each client resolves it to loopback by itself.
const PublicHost = "api.example.com"

// StartInFrontOf starts a single node from `sluice init` for an application. If ownHost is given, it is the host of Sluice's own API.
func StartInFrontOf(t *testing.T, upstream, ownHost string) *Cluster {
	t.Helper()
	c, flags := NewInitCluster(t), []string{"--upstream", upstream}
	if ownHost != "" {
		flags = append(flags, "--public-url", fmt.Sprintf("http://%s:%d", ownHost, c.Port))
	}
	c.initNode(t, flags)
	file := c.ConfigFile(1) // commands find the admin listener by this file
	WriteExample(t, file, fmt.Sprintf("%s\n[admin]\nlisten = %q\n", ReadFile(t, file), LoopbackAt(c.InitPeerPort(1)+2)))
	return c
}

// ApplicationAnswer begins each answer of the application behind a cluster of `sluice init`.
const ApplicationAnswer = "the application got "

// StartApplication starts an upstream that answers 200 to everything, and returns its URL.
func StartApplication(t *testing.T) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, ApplicationAnswer, r.Method, " ", r.URL.Path)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// StartInitCluster starts up to seven nodes as a new user sets them up with `sluice init`. They have a route "app" for /, closed
// registration, the resource "orders" for scopes, and no trusted proxy. variables change further settings.
func StartInitCluster(t *testing.T, nodes int, variables ...string) *Cluster {
	t.Helper()
	return StartInitClusterWith(t, nodes, "", variables...)
}

// StartInitClusterWith is StartInitCluster with further sections at the end of each node's file.
func StartInitClusterWith(t *testing.T, nodes int, sections string, variables ...string) *Cluster {
	t.Helper()
	c := NewInitCluster(t, variables...)
	c.InitNodes(t, nodes, sections)
	return c
}

// initNode starts a single node from `sluice init` with these flags, on free ports. Only the variables change further settings.
func (c *Cluster) initNode(t *testing.T, flags []string, variables ...string) {
	t.Helper()
	peer := c.InitPeerPort(1)
	c.Cmd.Env = slices.Concat(CleanEnvironment(), []string{"SLUICE_ADMIN__LISTEN=" + LoopbackAt(peer+2)}, variables)
	RunInit(t, append([]string{"--dir", c.Dir, "--listen", LoopbackAt(c.Port)}, flags...)...)
	file := filepath.Join(c.Dir, "node.toml")
	WriteExample(t, file, strings.NewReplacer("127.0.0.1:7100", LoopbackAt(peer), "127.0.0.1:7101", LoopbackAt(peer+1)).Replace(string(ReadFile(t, file))))
	c.StartFolder(t, c.Dir)
	c.WaitReadyz(t, 1, 3*ReadyWithin)
}

// InitNodes runs `sluice init --nodes`, adds the sections to each file, and waits until all nodes are ready.
func (c *Cluster) InitNodes(t *testing.T, nodes int, sections string) {
	t.Helper()
	folders := c.InitFolders(t, nodes)
	starting.Lock()
	defer starting.Unlock()
	for _, folder := range folders {
		file := filepath.Join(folder, "node.toml")
		WriteExample(t, file, string(ReadFile(t, file))+sections)
		c.StartFolder(t, folder)
	}
	for node := 1; node <= nodes; node++ {
		c.WaitReadyz(t, node, 3*ReadyWithin)
	}
}

// InitFolders runs `sluice init --nodes`, and returns the folder of each node.
func (c *Cluster) InitFolders(t *testing.T, nodes int) (folders []string) {
	t.Helper()
	var peers []string
	for node := 1; node <= nodes; node++ {
		peer := LoopbackAt(c.InitPeerPort(node))
		peers = append(peers, peer)
		folders = append(folders, filepath.Join(c.Dir, strings.ReplaceAll(peer, ":", "_")))
	}
	RunInit(t, "--dir", c.Dir, "--listen", LoopbackAt(c.Port), "--upstream", StartApplication(t), "--nodes", strings.Join(peers, ","))
	return folders
}

// NewInitCluster returns a cluster without nodes. No `sluice dev` runs, so its cmd only holds the nodes' environment.
func NewInitCluster(t *testing.T, variables ...string) *Cluster {
	t.Helper()
	port, err := sluicetest.DevPort()
	if err != nil {
		t.Fatal(err)
	}
	env := append(CleanEnvironment(), `SLUICE_SCOPES__RESOURCES=["orders"]`, "SLUICE_HTTP__DRAIN_DELAY=0s", "SLUICE_MEMBERSHIP__STABILIZATION_TIME=500ms")
	c := &Cluster{Dir: t.TempDir(), Port: port, Cmd: &exec.Cmd{Env: append(env, variables...)}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.Logs())
		}
	})
	return c
}

// InitPeerPort returns a node's peer port. It puts the first node's admin listener where `sluice dev` has it.
func (c *Cluster) InitPeerPort(node int) int { return c.Port + 25 + 3*node }

func LoopbackAt(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func RunInit(t *testing.T, args ...string) {
	t.Helper()
	RunInitWith(t, Binary(), args...)
}

// RunInitWith is RunInit with another program than the one under test.
func RunInitWith(t *testing.T, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, append([]string{"init"}, args...)...)
	cmd.Env = CleanEnvironment()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("sluice init: %v\n%s", err, out)
	}
}

// StartFolder starts the next node from its folder, and does not wait. A link lets the other helpers find its configuration.
func (c *Cluster) StartFolder(t *testing.T, folder string) {
	t.Helper()
	node := len(c.URLs) + 1
	if err := os.Symlink(filepath.Join(folder, "node.toml"), filepath.Join(c.Dir, fmt.Sprintf("node%d.toml", node))); err != nil {
		t.Fatal(err)
	}
	c.URLs = append(c.URLs, "http://"+NodeSetting(t, c, node, "http"))
	c.StartNode(t, node)
}
