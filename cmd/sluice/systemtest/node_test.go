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

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestLimit_SurvivesKill_Long spends half of a key's limit, kills a node and starts it again within the same window: what it
// had admitted still counts.
func TestLimit_SurvivesKill_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{})
	a := harness.Register(t, c.URLs[0])
	key := a.NewKey(t, c.URLs[0], 0, "triggers:read")
	r := harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address}
	begun := time.Now()
	count := &tally{statuses: make(map[int]int)}
	for i := range 60 {
		count.add(harness.Send(c.URLs[i%2*2], r)) // node1 and node3
	}
	for node := 1; node <= 2; node++ {
		c.Kill(t, node)
		c.StartNode(t, node)
		c.WaitReadyz(t, node, harness.ReadyWithin)
	}
	if count.problem != nil {
		t.Fatal(count.problem)
	}
	before := count.admitted()
	for i := range 600 {
		res, err := harness.Send(c.URLs[i%3], r)
		if err != nil {
			t.Fatal(err)
		}
		if res.Status != http.StatusServiceUnavailable { // a node that cannot know yet may say so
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
	drainLeader(t, failover+longtest.Stall)
}

// The same without room for a stall.
func TestDrain_Long(t *testing.T) {
	longtest.Skip(t)
	drainLeader(t, failover)
}

func drainLeader(t *testing.T, within time.Duration) {
	c := harness.StartCluster(t, harness.Options{Variables: harness.Wide})
	a := harness.Register(t, c.URLs[0])
	key := a.NewKey(t, c.URLs[0], 0, "triggers:read", "triggers:write")
	node := max(c.Leader(t), 1)
	url := c.URLs[node-1]

	body, half := io.Pipe()
	finished := make(chan error, 1)
	go func() {
		req, err := http.NewRequest(http.MethodPost, url+"/api/v1/triggers", body)
		if err != nil {
			finished <- err
			return
		}
		req.Header.Set("X-API-Key", key.Secret)
		req.Header.Set("X-Forwarded-For", a.Address)
		res, err := harness.PlainClient.Do(req)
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
	harness.Must(t, url, harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address}, http.StatusOK)
	if err := syscall.Kill(c.PID(t, node), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, harness.ReadyWithin, "the node says that it is not ready", func() error {
		res, err := harness.Send(url, harness.Request{Path: "/readyz"})
		if err == nil && res.Status == http.StatusServiceUnavailable {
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
	other := c.URLs[node%len(c.URLs)]
	harness.Eventually(t, within, "a write succeeds", func() error {
		res, err := harness.Send(other, harness.Request{Method: "POST", Path: "/api/v1/organizations", Token: a.Token, Address: a.Address, Body: map[string]any{"name": "after"}})
		if err != nil || res.Status != http.StatusCreated {
			return fmt.Errorf("got %v, %v", res, err)
		}
		return nil
	})
	harness.Eventually(t, harness.StopWithin, "the node has ended well", func() error {
		want := fmt.Sprintf("node%d (pid %d) ended: exit status 0", node, c.PID(t, node))
		if !strings.Contains(c.Stderr.String(), want) {
			return fmt.Errorf("no %q", want)
		}
		return nil
	})
}

// TestFormation_WaitsForAll_Long starts two of three initial members, and the third when the others have waited for it.
func TestFormation_WaitsForAll_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{})
	c.Stop()
	for node := 1; node <= 3; node++ { // as before the first start
		if err := os.RemoveAll(filepath.Join(c.Dir, fmt.Sprintf("node%d", node))); err != nil {
			t.Fatal(err)
		}
	}
	c.StartNode(t, 1)
	c.StartNode(t, 2)
	third := harness.NodeSetting(t, c, 3, "peer")
	for _, url := range c.URLs[:2] {
		harness.Eventually(t, harness.ReadyWithin, "the node says who is missing", func() error {
			res, err := harness.Send(url, harness.Request{Path: "/readyz?verbose"})
			if err != nil {
				return err
			}
			if res.Status != http.StatusServiceUnavailable || !strings.Contains(string(res.Body), third) {
				return fmt.Errorf("got %v, want 503 with %s", res, third)
			}
			return nil
		})
		harness.Must(t, url, harness.Request{Path: "/livez"}, http.StatusOK)
	}
	c.StartNode(t, 3)
	for node := range c.URLs {
		c.WaitReadyz(t, node+1, harness.ReadyWithin)
	}
	harness.Register(t, c.URLs[2])
}

// TestJoin_Long adds a fourth node to a running cluster, by a file that names one of the others.
func TestJoin_Long(t *testing.T) {
	longtest.Skip(t)
	c := harness.StartCluster(t, harness.Options{})
	a := harness.Register(t, c.URLs[0])
	key := a.NewKey(t, c.URLs[0], 0, "triggers:read")

	c.Join(t, 2)
	harness.Must(t, c.URLs[3], harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address}, http.StatusOK)
	b := harness.Register(t, c.URLs[3])
	fresh := b.NewKey(t, c.URLs[3], 0, "triggers:read")
	harness.Everywhere(t, c, harness.Request{Path: "/api/v1/triggers", Key: fresh.Secret, Address: b.Address}, http.StatusOK)
	// The limit is the same with four.
	attack(t, c, harness.Request{Path: "/api/v1/triggers", Address: harness.NewAddress()}, spreads[0].pick, 10, 9, 0)
}

// TestHangup changes the log's level of a running node, and adds a provider to sign in with.
func TestHangup(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Nodes: 1})
	path := filepath.Join(c.Dir, "node1.toml")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(strings.Replace(string(text), "[log]\n", "[oauth.github]\nclient_id = \"late\"\nclient_secret = \"secret-of-a-client\"\n[log]\nlevel = \"debug\"\n", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	harness.Must(t, c.URLs[0], harness.Request{Path: "/api/v1/auth/github", Address: harness.NewAddress()}, http.StatusNotFound)
	if err := syscall.Kill(c.PID(t, 1), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	logged := func() string {
		log, err := os.ReadFile(filepath.Join(c.Dir, "node1.log"))
		if err != nil {
			t.Fatal(err)
		}
		return string(log)
	}
	harness.Eventually(t, harness.ReadyWithin, "the configuration is reloaded", func() error {
		if log := logged(); !strings.Contains(log, "log_level=debug") {
			return fmt.Errorf("the log is %s", log)
		}
		return nil
	})
	harness.Must(t, c.URLs[0], harness.Request{Path: "/readyz"}, http.StatusOK)
	begun := harness.Must(t, c.URLs[0], harness.Request{Path: "/api/v1/auth/github", Address: harness.NewAddress()}, http.StatusFound)
	if to := begun.Header.Get("Location"); !strings.HasPrefix(to, "https://github.com/login/oauth/authorize?") || !strings.Contains(to, "client_id=late") {
		t.Errorf("redirected to %s", to)
	}
	c.Stop() // has details to tell
	if log := logged(); !strings.Contains(log, "level=DEBUG") || strings.Contains(log, "secret-of-a-client") || strings.Contains(log, "other settings have changed") {
		t.Errorf("no level=DEBUG, a secret or a wrong warning in %s", log)
	}
}
