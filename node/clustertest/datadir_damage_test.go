package clustertest_test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/nodetest"
)

const (
	users    = 60 // enough for FrequentSnapshots to cut the log
	tables   = "state/db-*/*.sst"
	contents = "raft/snapshots/*/state.bin"
)

func empty([]byte) []byte { return nil }

func truncate(data []byte) []byte { return data[:len(bytes.TrimRight(data, "\x00"))/2] }

func flipBit(data []byte) []byte {
	if len(data) > 0 {
		data[len(bytes.TrimRight(data, "\x00"))/2] ^= 1
	}
	return data
}

// damage changes every file that matches one of the patterns.
func damage(t *testing.T, dir string, change func([]byte) []byte, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		for _, path := range find(t, dir, pattern) {
			data, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			nodetest.WriteFiles(t, map[string][]byte{path: change(data)})
		}
	}
}

func find(t *testing.T, dir, pattern string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	if len(paths) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	return paths
}

// filled starts a cluster whose nodes have their first entries only in snapshots.
func filled(t *testing.T, nodes int, opts ...nodetest.Option) *nodetest.Cluster {
	t.Helper()
	c := nodetest.Start(t, nodes, append(opts, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.FrequentSnapshots(i, cfg)
		nodetest.Monthly(i, cfg)
	}))...)
	leader := c.Members[c.Leader()].Node
	for i := range users {
		nodetest.MustRegister(t, leader, fmt.Sprint("user", i))
	}
	for i, m := range c.Members {
		nodetest.WaitCaughtUp(t, m.Node, leader)
		// Raft takes a snapshot only after so many new entries, which would take long in an idle cluster.
		want := m.Node.AppliedIndex() - m.Config.Raft.SnapshotThreshold
		nodetest.WaitFor(t, fmt.Sprint("a snapshot on node ", i), func() error {
			entries, err := os.ReadDir(filepath.Join(m.Dir, "raft/snapshots"))
			if slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
				var term, index uint64
				_, err := fmt.Sscanf(e.Name(), "%d-%d-", &term, &index)
				return err == nil && index >= want && filepath.Ext(e.Name()) == ""
			}) {
				return nil
			}
			return fmt.Errorf("entry %d is in none of %v (%w)", want, entries, err)
		})
	}
	return c
}

// copyOf prepares a cluster with a copy of a stopped node.
func copyOf(t *testing.T, original *nodetest.Member) *nodetest.Cluster {
	t.Helper()
	c := nodetest.New(t, 1, nodetest.WithConfig(func(_ int, cfg *config.Config) { cfg.Secrets = original.Config.Secrets }))
	if err := os.CopyFS(c.Members[0].Dir, os.DirFS(original.Dir)); err != nil {
		t.Fatal(err)
	}
	return c
}

// start returns the error with which a node ends. If the node gets ready instead, it must know all users.
func start(t *testing.T, c *nodetest.Cluster, i int) error {
	t.Helper()
	n, err := c.Open(i)
	if err != nil {
		return err
	}
	select {
	case <-n.Done():
		c.Stop(i)
		return n.Err()
	case <-nodetest.Context(t).Done():
		t.Fatal("the node neither gets ready nor ends")
	case <-n.Ready():
	}
	nodetest.MustRegister(t, n, fmt.Sprintf("%x", nodetest.RequestID()))
	for user := range users {
		nodetest.Knows(t, n, fmt.Sprint("user", user))
	}
	return nil
}

func wantAdvice(t *testing.T, err error, advice string) {
	t.Helper()
	if !node.NeedsOperator(err) || !strings.Contains(err.Error(), advice) {
		t.Fatalf("got %v, want a final error that says %q", err, advice)
	}
}

// A node without peers survives damage to any file, except to those that nothing can replace.
func TestDamage_EachFile_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	original := filled(t, 1)
	original.Stop(0)
	files := []string{
		"identity.json", "member.json", "formation.json", "state/CURRENT", tables, "state/db-*/MANIFEST", "state/db-*/KEYREGISTRY",
		"state/db-*/DISCARD", "state/db-*/*.vlog", "raft/log.db", contents, "raft/snapshots/*/meta.json", "raft/snapshots/*/meta.copy",
		"limiter/limits.mark", "limiter/limits.seal", "limiter/limits.records", "limiter/limits.tokens",
	}
	for _, file := range files {
		for kind, change := range map[string]func([]byte) []byte{"empty": empty, "truncated": truncate, "one bit": flipBit} {
			if file == "raft/log.db" && kind != "empty" {
				continue // the damage may hit only free pages; package logstore tries every page
			}
			t.Run(filepath.Base(file)+" "+kind, func(t *testing.T) {
				t.Parallel()
				c := copyOf(t, original.Members[0])
				damage(t, c.Members[0].Dir, change, file)
				if err := start(t, c, 0); file == "identity.json" || file == "raft/log.db" {
					wantAdvice(t, err, "sluice cluster remove")
				} else if err != nil {
					t.Error(err)
				}
			})
		}
	}
}

func TestDamage_WithoutPeers_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	original := filled(t, 1)
	original.Stop(0)
	run := func(name string, test func(t *testing.T, c *nodetest.Cluster, dir string)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := copyOf(t, original.Members[0])
			test(t, c, c.Members[0].Dir)
		})
	}
	run("all that can be rebuilt", func(t *testing.T, c *nodetest.Cluster, dir string) {
		damage(t, dir, empty, "member.json", "state/CURRENT", "raft/snapshots/*/meta.json")
		if err := start(t, c, 0); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(dir, "state/damaged")); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the damaged state stays on the disk: %v", err)
		}
	})
	run("the only copies are kept", func(t *testing.T, c *nodetest.Cluster, dir string) {
		damage(t, dir, flipBit, tables, contents)
		for range 2 {
			wantAdvice(t, start(t, c, 0), "restore a backup")
		}
		find(t, dir, "state/damaged/db-*/*.sst")
		find(t, dir, contents)
	})
	run("no metadata", func(t *testing.T, c *nodetest.Cluster, dir string) {
		damage(t, dir, empty, "raft/snapshots/*/meta.*")
		wantAdvice(t, start(t, c, 0), "no intact snapshot")
	})
	run("a snapshot does not replace the vote", func(t *testing.T, c *nodetest.Cluster, dir string) {
		damage(t, dir, flipBit, tables)
		if err := os.Remove(filepath.Join(dir, "raft/log.db")); err != nil {
			t.Fatal(err)
		}
		wantAdvice(t, start(t, c, 0), "join as a new node")
	})
	run("the limiter's mark", func(t *testing.T, c *nodetest.Cluster, dir string) {
		damage(t, dir, func(data []byte) []byte { return bytes.Repeat([]byte{1}, len(data)) }, "limiter/limits.mark")
		wantAdvice(t, start(t, c, 0), "move "+filepath.Join(dir, "limiter")+" aside")
		if err := cmp.Or(os.RemoveAll(filepath.Join(dir, "limiter")), start(t, c, 0)); err != nil {
			t.Errorf("after following the advice: %v", err)
		}
	})
	for _, file := range []string{tables, "member.json", "raft/snapshots/*/meta.json"} {
		// A link to itself stands for a missing permission, which would not stop root.
		run("no access to "+filepath.Base(file), func(t *testing.T, c *nodetest.Cluster, dir string) {
			path := find(t, dir, file)[0]
			if err := errors.Join(os.Remove(path), os.Symlink(path, path)); err != nil {
				t.Fatal(err)
			}
			if err := start(t, c, 0); err == nil || strings.Contains(err.Error()+c.Log(), "damaged") {
				t.Errorf("got %v, want an error that is not taken for damage", err)
			}
		})
	}
}

// A node without a usable snapshot gets one from a peer, even if the peer has no leader. It keeps its counts.
func TestDamage_SnapshotFromPeer_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := filled(t, 2)
	const client = "203.0.113.1"
	admitted := 0
	for _, files := range [][]string{{tables, contents}, {"raft/snapshots/*/meta.*"}} {
		admitted += nodetest.Spend(t, c, client, 3, 1)
		c.Stop(1)
		damage(t, c.Members[1].Dir, truncate, files...)
		if err := start(t, c, 1); err != nil {
			t.Fatalf("%v: %v", files, err)
		}
		c.WaitReady()
	}
	if got := strings.Count(c.Log(), "with a peer's"); got != 2 {
		t.Errorf("%d snapshots were fetched, want 2", got)
	}
	if admitted += nodetest.Spend(t, c, client, 6, 0, 1); admitted != 10 {
		t.Errorf("%d requests passed, want 10", admitted)
	}
	c.Stop(0)
	c.Stop(1)
	damage(t, c.Members[1].Dir, flipBit, tables, contents)
	if err := start(t, c, 1); err == nil || node.NeedsOperator(err) {
		t.Errorf("while the peer is down: %v, want a temporary error", err)
	}
}

// While a node waits for a snapshot, the status says so. A leader that cannot read its snapshot writes a new one.
func TestDamage_LeadersSnapshot_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, file := range []string{contents, "raft/snapshots/*/meta.*"} {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			free := nodetest.NewSpaces(2)
			c := filled(t, 1, nodetest.WithOptions(free.Options))
			c.Stop(0)
			c.Members[0].Config.Raft.SnapshotInterval = tomlfile.Duration(2 * nodetest.Timeout)
			c.Start(0)
			c.WaitReady()
			joining := c.Add()
			free[joining].Store(nodetest.GiB/4 + 1000) // too little for a snapshot
			c.Start(joining)
			nodetest.WaitFor(t, "the status", func() error {
				status, err := nodetest.ClusterStatus(c.Members[0])
				text := fmt.Sprint(status.Nodes, status.Advice)
				if err == nil && (!strings.Contains(text, "waits for a snapshot") || strings.Contains(text, "TCP")) {
					err = errors.New(text)
				}
				return err
			})
			damage(t, c.Members[0].Dir, truncate, file)
			free[joining].Store(50 * nodetest.GiB)
			c.WaitReady()
			nodetest.Knows(t, c.Members[joining].Node, "user0")
		})
	}
}

func FuzzCutChecksum(f *testing.F) {
	f.Add(datadir.AddChecksum([]byte(`{"version":1}`)))
	f.Fuzz(func(t *testing.T, text []byte) {
		object, _ := datadir.CutChecksum(text)
		if got, ok := datadir.CutChecksum(datadir.AddChecksum(object)); !ok || !bytes.Equal(got, object) {
			t.Errorf("%q comes back as %q, %t", object, got, ok)
		}
		if _, ok := datadir.CutChecksum(flipBit(datadir.AddChecksum(object))); ok {
			t.Errorf("a wrong bit in %q is not noticed", object)
		}
	})
}
