package systemtest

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

// readersNode is what the reader of the guides has: one node from `sluice init --edition 2027 --upstream http://127.0.0.1:9000`.
type readersNode struct {
	*cluster
	application string // the address that stands for 127.0.0.1:9000
}

// startReadersNode starts the node on free ports. Its application answers with the request's line and headers. variables change
// further settings.
func startReadersNode(t *testing.T, variables ...string) readersNode {
	t.Helper()
	return startReadersNodeWith(t, []string{"--edition", "2027"}, variables...)
}

// startReadersNodeWith is startReadersNode with other flags for init.
func startReadersNodeWith(t *testing.T, flags []string, variables ...string) readersNode {
	t.Helper()
	application := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		fmt.Fprintf(w, "%s %s\nHost: %s\n", r.Method, r.URL, r.Host)
		for _, name := range slices.Sorted(maps.Keys(r.Header)) {
			fmt.Fprintf(w, "%s: %s\n", name, r.Header.Get(name))
		}
	}))
	t.Cleanup(application.Close)

	c := newInitCluster(t)
	c.initNode(t, append(flags, "--upstream", application.URL), append([]string{"SLUICE_HTTP__DRAIN_DELAY=0s"}, variables...)...)
	return readersNode{c, application.Listener.Addr().String()}
}

// follow runs a page's commands as the operator on the node's machine. The test's user stands for the user sluice.
func (n readersNode) follow(t *testing.T, commands []shownCommand) {
	t.Helper()
	local := []shownCommand{{command: "export SLUICE_ADMIN__LISTEN=127.0.0.1:7102\n"}}
	grpc := loopbackAt(n.initPeerPort(1) + 3)
	toLocal := strings.NewReplacer("127.0.0.1:9000", n.application, "127.0.0.1:7103", grpc, "chown sluice", "chown $UID", "install -o sluice", "install")
	for _, s := range commands {
		local = append(local, shownCommand{s.place, toLocal.Replace(s.command), toLocal.Replace(s.output)})
	}
	runCommands(t, n.cluster, local)
}

// runWithSystemctl runs bash and returns its output. In that shell, `systemctl restart sluice` restarts the first node. Like the real
// command, it returns before the node is ready.
func runWithSystemctl(t *testing.T, c *cluster, shell *exec.Cmd) (out []byte, err error) {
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
			c.end(t, 1)
			c.startNode(t, 1)
			restarted <- struct{}{}
		}
	}
}
