package systemtest

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// hourlyLimit is each key's limit in TestInit_ReplaceAndRebuild_Long.
const hourlyLimit = 300

// initFleet is a cluster of `sluice init` behind a load balancer, whose machines are replaced without a command of Sluice.
type initFleet struct {
	*harness.Cluster
	t       *testing.T
	folders map[int]string

	mu      sync.Mutex // held during a request, so that none is under way when a node goes out of service
	serving []int
	turn    int
}

// pass sends one request with a key to the next node in service. The error describes any answer but 200.
func (f *initFleet) pass(key string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.turn++
	node := f.serving[f.turn%len(f.serving)]
	res, err := harness.Send(f.URLs[node-1], harness.Request{Path: "/orders", Key: key})
	if err == nil && res.Status != http.StatusOK {
		err = fmt.Errorf("node%d answers %v", node, res)
	}
	return err
}

// wantPass sends requests with a key, and wants all to pass.
func (f *initFleet) wantPass(when, key string, count int) {
	f.t.Helper()
	for i := range count {
		if err := f.pass(key); err != nil {
			f.t.Errorf("%s, request %d of %d: %v; want 200", when, i+1, count, err)
			return
		}
	}
}

func (f *initFleet) newKey(node int) string {
	return strings.TrimSpace(f.Operate(f.t, node, "key", "create", harness.Unique("key")))
}

// enter puts a node into service once it is ready.
func (f *initFleet) enter(node int) {
	f.t.Helper()
	f.WaitReadyz(f.t, node, 6*harness.ReadyWithin)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.serving = append(f.serving, node)
}

// add starts a machine with a copy of the first node's files. Only its name and its listeners differ.
func (f *initFleet) add() (node int) {
	node = len(f.URLs) + 1
	first, err := os.Readlink(filepath.Join(f.Dir, "node1.toml"))
	if err != nil {
		f.t.Fatal(err)
	}
	edits := []string{`"node1"`, fmt.Sprintf(`"node%d"`, node)}
	peer := f.InitPeerPort(node)
	for table, port := range map[string]int{"http": f.Port + node - 1, "peer": peer, "gossip": peer + 1, "admin": peer + 2} {
		edits = append(edits, fmt.Sprintf("listen = %q", harness.NodeSetting(f.t, f.Cluster, 1, table)), fmt.Sprintf("listen = %q", harness.LoopbackAt(port)))
	}
	folder := filepath.Join(f.Dir, fmt.Sprint("machine", node))
	if err := os.Mkdir(folder, 0o700); err != nil {
		f.t.Fatal(err)
	}
	for _, name := range []string{"node.toml", "cluster.secret", "key.secret"} {
		text := strings.NewReplacer(edits...).Replace(string(harness.ReadFile(f.t, filepath.Join(filepath.Dir(first), name))))
		if err := os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600); err != nil {
			f.t.Fatal(err)
		}
	}
	f.folders[node] = folder
	f.StartFolder(f.t, folder)
	f.enter(node)
	return node
}

// withdraw takes a node out of service.
func (f *initFleet) withdraw(node int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.serving = slices.DeleteFunc(f.serving, func(n int) bool { return n == node })
}

// retire takes a node out of service, and ends it with a signal.
func (f *initFleet) retire(node int, signal syscall.Signal) {
	f.t.Helper()
	f.withdraw(node)
	f.SignalNodes(f.t, signal, node)
	select {
	case <-f.ByHand[node].Done:
	case <-time.After(45 * time.Second): // as the manual allows without slow answers
		f.t.Fatalf("node%d does not stop", node)
	}
}

// rebuild ends a node, and starts it again with the same files and an empty disk.
func (f *initFleet) rebuild(node int, signal syscall.Signal) {
	f.t.Helper()
	f.retire(node, signal)
	if err := os.RemoveAll(filepath.Join(f.folders[node], "data")); err != nil {
		f.t.Fatal(err)
	}
	f.StartNode(f.t, node)
	f.enter(node)
}

// TestInit_ReplaceAndRebuild_Long replaces all machines in order, which loses no count. It then rebuilds two with empty disks. By
// then, their files list only machines that are gone.
//
// One of three nodes cannot leave, so its empty disk costs its share of the open window, whether the node was stopped or killed.
// That is a third, or half if a subwindow began while four nodes ran. Clients that keep to half of their limits do not notice, and
// one command gives the share back.
func TestInit_ReplaceAndRebuild_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const half = hourlyLimit / 2
	c := harness.StartInitCluster(t, 3, fmt.Sprint("SLUICE_LIMITS__API_KEY__LIMIT=", hourlyLimit),
		"SLUICE_LIMITS__API_KEY__WINDOW=1h", sharesStayLost)
	f := &initFleet{Cluster: c, t: t, folders: map[int]string{}, serving: []int{1, 2, 3}}
	steady, exact := f.newKey(1), f.newKey(1)
	f.wantPass("at first", exact, 100)

	stop := make(chan struct{})
	var load sync.WaitGroup
	defer load.Wait()
	defer close(stop)
	load.Go(func() {
		for range half {
			if err := f.pass(steady); err != nil {
				t.Errorf("the steady client at %s: %v; want 200", time.Now().UTC().Format(time.StampMilli), err)
			}
			select {
			case <-time.After(500 * time.Millisecond):
			case <-stop:
				return
			}
		}
	})

	for old := 1; old <= 3; old++ {
		f.add()
		f.retire(old, syscall.SIGTERM)
	}
	f.wantPass("after the replacements", exact, hourlyLimit-100)
	if f.pass(exact) == nil {
		t.Errorf("request %d has passed, want a 429", hourlyLimit+1)
	}

	for node, signal := range map[int]syscall.Signal{4: syscall.SIGTERM, 5: syscall.SIGKILL} {
		f.rebuild(node, signal)
		f.wantPass(fmt.Sprintf("after node%d was %v and rebuilt", node, signal), f.newKey(6), half)
		waitStatus(t, f.Cluster, 6, "`sluice limits restore --remove-dead --yes`")
		if out := f.Operate(t, 6, "limits", "restore", "--remove-dead", "--yes"); !strings.Contains(out, "The lost shares are restored") {
			t.Errorf("the restore prints %q, want restored shares", out)
		}
		f.wantPass("after the restore", f.newKey(6), hourlyLimit)
	}
}
