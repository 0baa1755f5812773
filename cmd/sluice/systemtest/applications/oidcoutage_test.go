package applications

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// addMachine starts a node with a copy of the files in the folder first. Only its name and its listeners differ.
func addMachine(t *testing.T, c *harness.Cluster, first string) (node int) {
	t.Helper()
	node = len(c.URLs) + 1
	edits, peer := []string{`"node1"`, fmt.Sprintf(`"node%d"`, node)}, c.InitPeerPort(node)
	for table, port := range map[string]int{"http": c.Port + node - 1, "peer": peer, "gossip": peer + 1, "admin": peer + 2} {
		edits = append(edits, fmt.Sprintf("listen = %q", harness.NodeSetting(t, c, 1, table)), fmt.Sprintf("listen = %q", harness.LoopbackAt(port)))
	}
	folder := filepath.Join(c.Dir, fmt.Sprint("machine", node))
	if err := os.Mkdir(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"node.toml", "cluster.secret", "key.secret"} {
		harness.WriteExample(t, filepath.Join(folder, name), strings.NewReplacer(edits...).Replace(string(harness.ReadFile(t, filepath.Join(first, name)))))
	}
	c.StartFolder(t, folder)
	return node
}

// TestOIDCProvider_MachinesAreReplacedInItsOutage_Long follows "Replacing a machine" in docs/operate/nodes.md. The balancer knows the
// new machines from the start, so it uses each as soon as that is ready.
func TestOIDCProvider_MachinesAreReplacedInItsOutage_Long(t *testing.T) {
	longtest.Skip(t)
	haproxy := harness.NeedProgram(t, "haproxy")
	t.Parallel()
	p := startOIDCProvider(t, "http://sluice.example")
	c := harness.StartInitCluster(t, 3, "SLUICE_HTTP__DRAIN_DELAY=1s")
	p.c = c
	c.ApplySettings(t, fmt.Sprintf("[limits.user]\nlimit = 1000000\nwindow = \"minute\"\n[[auth.issuers]]\nissuer = %q\naudience = \"api\"\n", p.issuer))
	var tokens []string
	for _, algorithm := range oidcAlgorithms {
		tokens = append(tokens, p.accessToken("urn:api:"+algorithm))
	}
	p.await("the first fetch", tokens[0], 200, "ada")
	var servers string
	for node := 4; node <= 6; node++ {
		servers += fmt.Sprintf("server node%d %s\n    ", node, harness.LoopbackAt(c.Port+node-1))
	}
	balancer := harness.StartProxyWith(t, c, "haproxy.cfg", func(_, config string) *exec.Cmd {
		return exec.Command(haproxy, "-db", "-f", config)
	}, "server node1 ", servers+"server node1 ")

	if err := p.cmd.Process.Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	var served sync.Map // by the balancer's name of a node
	var clients sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer clients.Wait()
	defer stop()
	for _, token := range tokens {
		clients.Go(func() {
			for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
				res, err := harness.Send(balancer, harness.Request{Path: "/orders", Token: token})
				if err != nil || res.Status != 200 {
					t.Errorf("a valid token at %s: got %v, %v; want 200", res.Header.Get("X-Served-By"), res, err)
					return
				}
				served.Store(res.Header.Get("X-Served-By"), true)
			}
		})
	}

	first, err := os.Readlink(filepath.Join(c.Dir, "node1.toml"))
	if err != nil {
		t.Fatal(err)
	}
	control := harness.Control{Cluster: c, T: t}
	for old := 1; old <= 3 && !t.Failed(); old++ {
		node := addMachine(t, c, filepath.Dir(first))
		longtest.WaitUntil(t, harness.GiveUpAfter, "the new node serves", func() bool {
			_, serves := served.Load(fmt.Sprint("node", node))
			return serves || t.Failed()
		})
		control.CleanStatus(node)
		control.End(syscall.SIGTERM, old)
	}
	status := control.CleanStatus(6)
	if got := regexp.MustCompile(`node[456] has 5 keys from (node\d|a former member), fetched \w+ ago`).FindAllString(status, -1); len(got) != 3 {
		t.Errorf("the status does not say where each node has its keys from:\n%s", status)
	}
}
