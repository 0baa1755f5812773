package node_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/node"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/nodetest"
	"sluice/node/secret"
)

func TestCluster_WritesAnywhereReadsEverywhere(t *testing.T) {
	t.Parallel()
	began := time.Now()
	c := nodetest.Start(t, 3)
	t.Logf("ready after %s", time.Since(began))
	for i, m := range c.Members {
		name := fmt.Sprintf("user%d", i)
		began := time.Now()
		nodetest.MustRegister(t, m.Node, name)
		t.Logf("write on node %d (leader: %t): %s", i, m.Node.Cluster().Leader(), time.Since(began))
		nodetest.Knows(t, m.Node, name) // read-your-writes
		// What was acknowledged there is here after catching up, whatever the follower has heard so far.
		for _, other := range c.Members {
			began := time.Now()
			if err := other.Node.Cluster().CatchUp(nodetest.Context(t)); err != nil {
				t.Fatalf("catch up: %v", err)
			}
			t.Logf("caught up in %s", time.Since(began))
			nodetest.Knows(t, other.Node, name)
		}
	}
	rosters := c.Members[0].Node.Rosters().Rosters
	var ids []string
	for _, m := range c.Members {
		ids = append(ids, m.Node.ID())
	}
	slices.Sort(ids)
	if len(rosters) != 1 || rosters[0].From != 0 || !slices.Equal(rosters[0].Nodes, ids) {
		t.Errorf("rosters are %+v, want one from 0 with %v: the first has to hold all initial members", rosters, ids)
	}
}

func TestCluster_LeaderStops(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	nodetest.MustRegister(t, c.Members[0].Node, "before")
	leader := c.Leader()
	c.Stop(leader)
	stopped := time.Now()
	rest := c.Members[(leader+1)%3].Node
	nodetest.MustRegister(t, rest, "after")
	if took := time.Since(stopped); took > nodetest.Failover {
		t.Errorf("the first write after the leader's end took %s, want %s at most", took, nodetest.Failover)
	} else {
		t.Logf("the first write after the leader's end took %s", took)
	}
	c.Start(leader)
	c.WaitReady()
	for _, name := range []string{"before", "after"} {
		if err := c.Members[leader].Node.Cluster().CatchUp(nodetest.Context(t)); err != nil {
			t.Fatal(err)
		}
		nodetest.Knows(t, c.Members[leader].Node, name)
	}
	for i := range c.Members {
		c.Stop(i)
	}
	for i := range c.Members {
		c.Start(i)
	}
	c.WaitReady()
	for _, m := range c.Members {
		nodetest.Knows(t, m.Node, "before")
		nodetest.Knows(t, m.Node, "after")
	}
}

func TestOpen_DataDirInUse(t *testing.T) {
	t.Parallel()
	c := nodetest.New(t, 2)
	c.Start(0)
	c.Members[1].Config.DataDir = c.Members[0].Dir
	if _, err := c.Open(1); !errors.Is(err, datadir.ErrDataDirInUse) {
		t.Errorf("second node in one directory: %v, want ErrDataDirInUse", err)
	}
}

func TestOpen_OtherClusterSecret(t *testing.T) {
	t.Parallel()
	c := nodetest.New(t, 2, nodetest.WithConfig(func(i int, cfg *config.Config) {
		if i == 1 {
			cfg.Secrets.Cluster = tomlfile.Secret(secret.New())
		}
	}))
	c.Start(0)
	c.Start(1)
	nodetest.WaitFor(t, "both to say what is wrong", func() error {
		for i, m := range c.Members {
			if err := m.Node.Health()[0].Err; err == nil || !strings.Contains(err.Error(), "does not hold this cluster's secret") {
				return fmt.Errorf("node %d says: %v", i, err)
			}
		}
		if !strings.Contains(c.Log(), "peer not reached") {
			return errors.New("nothing in the log")
		}
		return nil
	})
}

func TestOpen_OtherKey(t *testing.T) {
	t.Parallel()
	c := nodetest.New(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		if i == 2 {
			cfg.Secrets.Key = tomlfile.Secret(secret.New())
		}
	}))
	for i := range c.Members {
		c.Start(i)
	}
	// Whoever leads first makes the cluster's secrets under its own key; the ones with another key have to say so.
	nodetest.WaitFor(t, "the odd one out to end", func() error {
		for _, m := range c.Members {
			if errors.Is(m.Node.Err(), node.ErrOtherKey) {
				return nil
			}
		}
		return errors.New("all run")
	})
}

func TestDrain_HandsOver(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	leader := c.Leader()
	n := c.Members[leader].Node
	if err := n.Drain(nodetest.Context(t)); err != nil {
		t.Fatalf("drain: %v", err)
	}
	if n.Cluster().Leader() {
		t.Error("still the leader after draining")
	}
	if _, err := http.Get("http://" + n.HTTPAddr().String() + "/livez"); err == nil {
		t.Error("the public listener still answers after draining")
	}
	began := time.Now()
	nodetest.MustRegister(t, c.Members[(leader+1)%3].Node, "anna")
	t.Logf("first write after draining the leader: %s", time.Since(began))
	c.Stop(leader)
	c.Start(leader)
	c.WaitReady()
}

// A clock an hour ahead must not get into the log: the horizon never falls, and would freeze the roster for an hour.
func TestClock_OneNodeAhead(t *testing.T) {
	t.Parallel()
	c := nodetest.New(t, 3, nodetest.WithClock(func(i int) func() time.Time {
		if i > 0 {
			return time.Now
		}
		return func() time.Time { return time.Now().Add(time.Hour) }
	}))
	for i := range c.Members {
		c.Start(i)
	}
	for _, m := range c.Members[1:] {
		select {
		case <-m.Node.Ready():
		case <-time.After(nodetest.Timeout):
			t.Fatalf("a node with a good clock is not ready: %+v", m.Node.Health())
		}
	}
	nodetest.WaitFor(t, "the node to say that its clock is off", func() error {
		for _, check := range c.Members[0].Node.Health() {
			if check.Name == "clock" && check.Err != nil && strings.Contains(check.Err.Error(), "1h0m0s off") {
				return nil
			}
		}
		return fmt.Errorf("%+v", c.Members[0].Node.Health())
	})
	for _, m := range c.Members[1:] {
		for _, check := range m.Node.Health() {
			if check.Name == "clock" && check.Err != nil {
				t.Errorf("a node with a good clock: %v", check.Err)
			}
		}
		if ahead := time.Until(time.UnixMilli(m.Node.Rosters().Horizon)); ahead > time.Minute {
			t.Errorf("the horizon is %s ahead", ahead)
		}
	}
}

func TestHTTP_BeforeTheClusterIsFormed(t *testing.T) {
	t.Parallel()
	c := nodetest.New(t, 2)
	c.Absent(1)
	n := c.Start(0)
	get := func(path string) (int, string) {
		t.Helper()
		resp, err := http.Get("http://" + n.HTTPAddr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(body)
	}
	if status, body := get("/livez"); status != http.StatusOK {
		t.Errorf("/livez: %d %s, want 200", status, body)
	}
	if status, body := get("/readyz"); status != http.StatusServiceUnavailable {
		t.Errorf("/readyz: %d %s, want 503", status, body)
	}
	if status, body := get("/api/v1/auth/me"); status != http.StatusServiceUnavailable {
		t.Errorf("/api/v1/auth/me: %d %s, want 503", status, body)
	}
	http.DefaultClient.CloseIdleConnections()
}

func TestOpen_ReadsTheFileLimit(t *testing.T) {
	t.Parallel()
	if limit, needed := nodetest.New(t, 1).Start(0).Files(); limit == 0 || needed == 0 {
		t.Errorf("files: limit %d, needed %d", limit, needed)
	}
}
