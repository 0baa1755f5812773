package systemtest

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
	"sluice/limiter/longtest"
	"sluice/node/nodetest"
)

// TestLimit_SurvivesKill_Long spends half of a key's limit, kills a node and starts it again within the same window: what it
// had admitted still counts.
func TestLimit_SurvivesKill_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startCluster(t, options{})
	a := register(t, c.urls[0])
	key := a.newKey(t, c.urls[0], 0, "triggers:read")
	r := request{path: "/api/v1/triggers", key: key.secret, address: a.address}
	begun := time.Now()
	count := &tally{statuses: make(map[int]int)}
	for i := range 60 {
		count.add(send(c.urls[i%2*2], r)) // node1 and node3
	}
	for node := 1; node <= 2; node++ {
		c.kill(t, node)
		c.startNode(t, node)
		c.waitReadyz(t, node, readyWithin)
	}
	if count.problem != nil {
		t.Fatal(count.problem)
	}
	before := count.admitted()
	for i := range 600 {
		res, err := send(c.urls[i%3], r)
		if err != nil {
			t.Fatal(err)
		}
		if res.status != http.StatusServiceUnavailable { // a node that cannot know yet may say so
			count.add(res, nil)
		}
	}
	got := count.admitted()
	t.Logf("%d before, %d in all: %v", before, got, count.statuses)
	const counted = time.Minute * 15 / 16 // the shortest time for which the sliding window counts a request
	if time.Since(begun) > counted {
		t.Fatalf("the machine is too slow for this test: it took longer than %v", counted)
	}
	if count.problem != nil {
		t.Error(count.problem)
	}
	if before != 60 || got > 100 || got < 60 {
		t.Errorf("%d passed before the kills and %d in all, want 60 and never more than 100", before, got)
	}
}

// TestDrain ends one node by SIGTERM while a request is half sent: the node says first that it is not ready, finishes
// the request, and ends well; the others never notice.
func TestDrain(t *testing.T) {
	t.Parallel()
	drainLeader(t, failover+nodetest.Stall)
}

// The same without room for a stall.
func TestDrain_Long(t *testing.T) {
	longtest.Skip(t)
	drainLeader(t, failover)
}

func drainLeader(t *testing.T, within time.Duration) {
	c := startCluster(t, options{variables: wide})
	a := register(t, c.urls[0])
	key := a.newKey(t, c.urls[0], 0, "triggers:read", "triggers:write")
	node := max(c.leader(t), 1)
	url := c.urls[node-1]

	body, half := io.Pipe()
	finished := make(chan error, 1)
	go func() {
		req, err := http.NewRequest(http.MethodPost, url+"/api/v1/triggers", body)
		if err != nil {
			finished <- err
			return
		}
		req.Header.Set("X-API-Key", key.secret)
		req.Header.Set("X-Forwarded-For", a.address)
		res, err := plainClient.Do(req)
		if err != nil {
			finished <- err
			return
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		if err == nil && (res.StatusCode != http.StatusOK || !strings.Contains(string(text), `"body_bytes": 10`)) {
			err = fmt.Errorf("got %d %s", res.StatusCode, text)
		}
		finished <- err
	}()
	if _, err := half.Write([]byte("first")); err != nil {
		t.Fatal(err)
	}
	// The first half has left this process; a request that went the same way and came back shows that the node is there.
	must(t, url, request{path: "/api/v1/triggers", key: key.secret, address: a.address}, http.StatusOK)
	if err := syscall.Kill(c.pid(t, node), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	eventually(t, readyWithin, "the node says that it is not ready", func() error {
		res, err := send(url, request{path: "/readyz"})
		if err == nil && res.status == http.StatusServiceUnavailable {
			return nil
		}
		return fmt.Errorf("got %v, %v", res, err)
	})
	if _, err := half.Write([]byte("again")); err != nil {
		t.Fatal(err)
	}
	half.Close()
	if err := <-finished; err != nil {
		t.Errorf("the request in flight: %v", err)
	}
	other := c.urls[node%len(c.urls)]
	eventually(t, within, "a write succeeds", func() error {
		res, err := send(other, request{method: "POST", path: "/api/v1/organizations", token: a.token, address: a.address, body: map[string]any{"name": "after"}})
		if err != nil || res.status != http.StatusCreated {
			return fmt.Errorf("got %v, %v", res, err)
		}
		return nil
	})
	eventually(t, stopWithin, "the node has ended well", func() error {
		want := fmt.Sprintf("node%d (pid %d) ended: exit status 0", node, c.pid(t, node))
		if !strings.Contains(c.stderr.String(), want) {
			return fmt.Errorf("no %q", want)
		}
		return nil
	})
}

// TestFormation_WaitsForAll_Long starts two of three initial members, and the third when the others have waited for it.
func TestFormation_WaitsForAll_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startCluster(t, options{})
	c.stop()
	for node := 1; node <= 3; node++ { // as before the first start
		if err := os.RemoveAll(filepath.Join(c.dir, fmt.Sprintf("node%d", node))); err != nil {
			t.Fatal(err)
		}
	}
	c.startNode(t, 1)
	c.startNode(t, 2)
	third := nodeSetting(t, c, 3, "peer")
	for _, url := range c.urls[:2] {
		eventually(t, readyWithin, "the node says who is missing", func() error {
			res, err := send(url, request{path: "/readyz?verbose"})
			if err != nil {
				return err
			}
			if res.status != http.StatusServiceUnavailable || !strings.Contains(string(res.body), third) {
				return fmt.Errorf("got %v, want 503 with %s", res, third)
			}
			return nil
		})
		must(t, url, request{path: "/livez"}, http.StatusOK)
	}
	c.startNode(t, 3)
	for node := range c.urls {
		c.waitReadyz(t, node+1, readyWithin)
	}
	register(t, c.urls[2])
}

// nodeSetting is the listen address of a table of a node's file.
func nodeSetting(t *testing.T, c *cluster, node int, table string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(c.dir, fmt.Sprintf("node%d.toml", node)))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), "["+table+"]\nlisten = \"")
	address, _, ok := strings.Cut(rest, "\"")
	if !ok {
		t.Fatalf("no [%s] with listen in %s", table, text)
	}
	return address
}

// join starts one more node, the next by number, which asks the node by for the cluster, and waits until it is ready.
func (c *cluster) join(t *testing.T, by int) (node int) {
	t.Helper()
	node = len(c.urls) + 1
	last := node - 1
	text, err := os.ReadFile(filepath.Join(c.dir, fmt.Sprintf("node%d.toml", last)))
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(text), "initial_members = [")
	if rest == "" {
		before, rest, _ = strings.Cut(string(text), "join = [")
	}
	_, rest, _ = strings.Cut(rest, "\n")
	replacements := []string{fmt.Sprintf("\"node%d\"", last), fmt.Sprintf("\"node%d\"", node)}
	port, err := sluicetest.Ports(4)
	if err != nil {
		t.Fatal(err)
	}
	for i, table := range []string{"http", "peer", "gossip", "admin"} {
		replacements = append(replacements, "listen = \""+nodeSetting(t, c, last, table)+"\"", fmt.Sprintf("listen = \"127.0.0.1:%d\"", port+i))
	}
	joins := before + "join = [\"" + nodeSetting(t, c, by, "peer") + "\"]\n" + rest
	if err := os.WriteFile(filepath.Join(c.dir, fmt.Sprintf("node%d.toml", node)), []byte(strings.NewReplacer(replacements...).Replace(joins)), 0o600); err != nil {
		t.Fatal(err)
	}
	c.urls = append(c.urls, fmt.Sprintf("http://127.0.0.1:%d", port))
	c.startNode(t, node)
	c.waitReadyz(t, node, 2*readyWithin)
	return node
}

// TestJoin_Long adds a fourth node to a running cluster, by a file that names one of the others.
func TestJoin_Long(t *testing.T) {
	longtest.Skip(t)
	c := startCluster(t, options{})
	a := register(t, c.urls[0])
	key := a.newKey(t, c.urls[0], 0, "triggers:read")

	c.join(t, 2)
	must(t, c.urls[3], request{path: "/api/v1/triggers", key: key.secret, address: a.address}, http.StatusOK)
	b := register(t, c.urls[3])
	fresh := b.newKey(t, c.urls[3], 0, "triggers:read")
	everywhere(t, c, request{path: "/api/v1/triggers", key: fresh.secret, address: b.address}, http.StatusOK)
	// The limit is the same with four.
	attack(t, c, request{path: "/api/v1/triggers", address: newAddress()}, spreads[0].pick, 10, 9, 0)
}

// TestHangup changes the log's level of a running node, and adds a provider to sign in with.
func TestHangup(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{nodes: 1})
	path := filepath.Join(c.dir, "node1.toml")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(strings.Replace(string(text), "[log]\n", "[oauth.github]\nclient_id = \"late\"\nclient_secret = \"secret-of-a-client\"\n[log]\nlevel = \"debug\"\n", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	must(t, c.urls[0], request{path: "/api/v1/auth/github", address: newAddress()}, http.StatusNotFound)
	if err := syscall.Kill(c.pid(t, 1), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	logged := func() string {
		log, err := os.ReadFile(filepath.Join(c.dir, "node1.log"))
		if err != nil {
			t.Fatal(err)
		}
		return string(log)
	}
	eventually(t, readyWithin, "the configuration is reloaded", func() error {
		if log := logged(); !strings.Contains(log, "log_level=debug") {
			return fmt.Errorf("the log is %s", log)
		}
		return nil
	})
	must(t, c.urls[0], request{path: "/readyz"}, http.StatusOK)
	begun := must(t, c.urls[0], request{path: "/api/v1/auth/github", address: newAddress()}, http.StatusFound)
	if to := begun.header.Get("Location"); !strings.HasPrefix(to, "https://github.com/login/oauth/authorize?") || !strings.Contains(to, "client_id=late") {
		t.Errorf("redirected to %s", to)
	}
	c.stop() // has details to tell
	if log := logged(); !strings.Contains(log, "level=DEBUG") || strings.Contains(log, "secret-of-a-client") || strings.Contains(log, "other settings have changed") {
		t.Errorf("no level=DEBUG, a secret or a wrong warning in %s", log)
	}
}
