package harness

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// ReadersNode is what the reader of the guides has: one node from `sluice init --upstream http://127.0.0.1:9000`.
type ReadersNode struct {
	*Cluster
	Application string // the address that stands for 127.0.0.1:9000
}

// StartReadersNode starts the node on free ports. Its application answers with the request's line and headers. variables change
// further settings.
func StartReadersNode(t *testing.T, variables ...string) ReadersNode {
	t.Helper()
	application := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		fmt.Fprintf(w, "%s %s\nHost: %s\n", r.Method, r.URL, r.Host)
		for _, name := range slices.Sorted(maps.Keys(r.Header)) {
			fmt.Fprintf(w, "%s: %s\n", name, r.Header.Get(name))
		}
	}))
	t.Cleanup(application.Close)

	c := NewInitCluster(t)
	c.initNode(t, []string{"--upstream", application.URL}, append([]string{"SLUICE_HTTP__DRAIN_DELAY=0s"}, variables...)...)
	return ReadersNode{c, application.Listener.Addr().String()}
}

// Follow runs a page's commands as the operator on the node's machine. The test's user stands for the user sluice.
func (n ReadersNode) Follow(t *testing.T, commands []ShownCommand) {
	t.Helper()
	local := []ShownCommand{{Command: "export SLUICE_ADMIN__LISTEN=127.0.0.1:7102\n"}}
	grpc := LoopbackAt(n.InitPeerPort(1) + 3)
	toLocal := strings.NewReplacer("127.0.0.1:9000", n.Application, "127.0.0.1:7103", grpc, "chown sluice", "chown $UID", "install -o sluice", "install")
	for _, s := range commands {
		local = append(local, ShownCommand{s.Place, toLocal.Replace(s.Command), toLocal.Replace(s.Output)})
	}
	RunCommands(t, n.Cluster, local)
}

// runWithSystemctl runs bash and returns its output. In that shell, `systemctl restart sluice` restarts the first node. Like the real
// command, it returns before the node is ready.
func runWithSystemctl(t *testing.T, c *Cluster, shell *exec.Cmd) (out []byte, err error) {
	t.Helper()
	asked, restarted, ended := make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{})
	manager := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		asked <- struct{}{}
		<-restarted
	}))
	defer manager.Close()
	defer close(restarted) // lets the handler return if the restart fails the test
	shell.Env = append(shell.Env, `BASH_FUNC_systemctl%%=() { [ "$*" = 'restart sluice' ] && curl -fsS `+manager.URL+`; }`)
	go func() {
		defer close(ended)
		out, err = shell.CombinedOutput()
	}()
	for {
		select {
		case <-ended:
			return out, err
		case <-asked:
			c.End(t, 1)
			c.StartNode(t, 1)
			restarted <- struct{}{}
		}
	}
}
