package node_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"sluice/authapi/replica"
	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// A node that has lost its state rebuilds exactly the committed part without a leader, and serves from it.
func TestStart_WithoutLeader_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	disks := make(nodetest.Disks, 3)
	c := nodetest.Start(t, 3, nodetest.WithOptions(disks.Options), nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Admin.Listen = "127.0.0.1:0"
		cfg.Raft.SnapshotThreshold, cfg.Raft.SnapshotInterval = 64, tomlfile.Duration(time.Second)
	}))
	leader, followers := c.Leader(), c.Followers()
	m := c.Members[leader]
	for i := range 70 {
		nodetest.MustRegister(t, m.Node, fmt.Sprint("early", i))
	}
	nodetest.WaitFor(t, "a snapshot", func() error {
		if found, _ := filepath.Glob(filepath.Join(m.Dir, "raft", "snapshots", "*[0-9]")); len(found) == 0 {
			return errors.New("there is none")
		}
		return nil
	})
	nodetest.MustRegister(t, m.Node, "late")
	unblock := []func(){disks.Block(followers[0]), disks.Block(followers[1])}
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if _, err := m.Node.Cluster().Propose(ctx, nodetest.RequestID(), nodetest.Register("uncommitted")); !errors.Is(err, state.ErrUnknown) {
		t.Errorf("a write that no follower stores: %v", err)
	}
	c.Stop(leader)
	for i, follower := range followers {
		unblock[i]()
		c.Stop(follower)
	}

	startWithout := func(paths ...string) *node.Node {
		for _, path := range paths {
			if err := os.RemoveAll(filepath.Join(m.Dir, path)); err != nil {
				t.Fatal(err)
			}
		}
		return c.Start(leader)
	}
	answers := func(url string, want int) error {
		if status, _, text := nodetest.Send(t, "GET", url, "", nil); status != want {
			return fmt.Errorf("%s: got %d %s, want %d", url, status, text, want)
		}
		return nil
	}
	for _, choose := range []func(){
		func() { m.Config.OnFailure = "serve" },
		func() {
			m.Config.OnFailure, m.Config.Auth.OnStale, m.Config.Limits.OnIsolation = "", "serve", "available"
		},
	} {
		choose()
		n := startWithout("state")
		url := nodetest.PublicURL(m)
		nodetest.WaitFor(t, "the node serves", func() error { return answers(url+"/readyz?noleader&verbose", 200) })
		if err := errors.Join(answers(url+"/api/v1/auth/verify", 401), answers(url+"/readyz", 503), answers(url+"/readyz?noleader&fresh", 503),
			answers("http://"+n.AdminAddr().String()+"/readyz?noleader", 200)); err != nil {
			t.Error(err)
		}
		nodetest.Knows(t, n, "early0")
		nodetest.Knows(t, n, "late")
		if u, err := n.State().UserByName("uncommitted"); u != nil || err != nil {
			t.Errorf("the uncommitted user: %v, %v", u, err)
		}
		if _, err := n.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), nodetest.Register("alone")); !errors.Is(err, replica.ErrNoLeader) {
			t.Errorf("a write without a leader: %v", err)
		}
		if nodetest.ReadMetrics(t, nodetest.AdminText(t, n, "/metrics")).Samples["sluice_doubt_since_timestamp_seconds{}"] == 0 {
			t.Error("the metrics show no doubt")
		}
		c.Stop(leader)
	}

	// The snapshot alone may lack revocations.
	startWithout("state", "raft/committed")
	url := nodetest.PublicURL(m)
	if err := errors.Join(answers(url+"/api/v1/auth/verify", 503), answers(url+"/readyz?noleader", 503)); err != nil {
		t.Error(err)
	}
}

// Even with "serve", a write waits through an election, and a restarted node that finds a leader catches up before it serves.
func TestServe_WaitsIfThereIsALeader_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	disks := make(nodetest.Disks, 3)
	c := nodetest.Start(t, 3, nodetest.WithOptions(disks.Options), nodetest.WithConfig(func(_ int, cfg *config.Config) {
		cfg.OnFailure, cfg.Raft = "serve", config.Default().Raft
	}))
	leader, followers := c.Leader(), c.Followers()
	c.Stop(leader)
	nodetest.MustRegister(t, c.Members[followers[0]].Node, "anna")
	unblock := disks.Block(leader)
	t.Cleanup(unblock)
	n := c.Start(leader)
	for _, path := range []string{"/api/v1/auth/verify", "/readyz?noleader"} {
		if status, _, text := nodetest.Send(t, "GET", nodetest.PublicURL(c.Members[leader])+path, "", nil); status != 503 {
			t.Errorf("%s before the node has caught up: %d %s", path, status, text)
		}
	}
	unblock()
	nodetest.WaitServes(t, "after catching up", n)
	nodetest.Knows(t, n, "anna")
}
