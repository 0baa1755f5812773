package recovery_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/adminapi"
	"sluice/node/backup/recovery"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/nodetest"
)

// recovered makes a cluster of one stopped member and starts it again.
func recovered(t *testing.T, c *nodetest.Cluster, i int, deadSince time.Time) recovery.Recovery {
	t.Helper()
	r, err := recovery.Recover(t.Context(), c.Members[i].Config, recovery.Options{Apply: true, DeadSince: deadSince, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatalf("recover: %v", err)
	}
	return r
}

// Two of three are lost with their disks. The third goes on as a cluster of its own with all that it had, two new nodes join it, and
// no limit is exceeded on the way.
func TestRecover_FromOneOfThree_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Monthly))
	const users = 20
	for i := range users {
		nodetest.MustRegister(t, c.Members[i%3].Node, fmt.Sprintf("user%d", i))
	}
	const client = "203.0.113.77"
	spent := nodetest.Spend(t, c, client, 4, 0, 1, 2)
	left := c.Followers()[0]
	survivor := c.Members[left]
	id := survivor.Node.ID()
	if err := survivor.Node.Cluster().CatchUp(nodetest.Context(t)); err != nil {
		t.Fatal(err)
	}
	for i := range users {
		nodetest.Knows(t, survivor.Node, fmt.Sprintf("user%d", i))
	}
	before := survivor.Node.Health()[0].Detail
	horizon := survivor.Node.Rosters().Horizon

	if _, err := recovery.Recover(t.Context(), survivor.Config, recovery.Options{Apply: true, Logger: slog.New(slog.DiscardHandler)}); !errors.Is(err, datadir.ErrDataDirInUse) {
		t.Errorf("of a node that runs: %v", err)
	}
	var lost []int
	for i := range c.Members {
		c.Stop(i)
		if i != left {
			lost = append(lost, i)
		}
	}
	// First it is only said what would be done, and nothing is.
	said, err := recovery.Recover(t.Context(), survivor.Config, recovery.Options{Logger: slog.New(slog.DiscardHandler)})
	switch {
	case err != nil:
		t.Fatalf("dry run: error is %v, want nil", err)
	case said.Done:
		t.Fatal("dry run: Done is true, want false")
	case said.Node != id:
		t.Fatalf("dry run: Node is %v, want %v", said.Node, id)
	case said.Cluster != before:
		t.Fatalf("dry run: Cluster is %v, want %v", said.Cluster, before)
	case len(said.Members) != 3:
		t.Fatalf("dry run: Members is %v, want 3 nodes", said.Members)
	case len(said.Lost) != 2 || slices.Contains(said.Lost, id):
		t.Fatalf("dry run: Lost is %v, want 2 nodes other than %v", said.Lost, id)
	case said.Backup != "":
		t.Fatalf("dry run: Backup is %q, want it empty", said.Backup)
	}
	if until := time.Until(said.SharesFrom); until > time.Minute || said.SharesFrom.Before(said.NoSharesFrom) {
		t.Errorf("shares from in %s on", until)
	}
	if _, err := recovery.Recover(t.Context(), survivor.Config, recovery.Options{DeadSince: time.Now().Add(time.Hour), Logger: slog.New(slog.DiscardHandler)}); err == nil {
		t.Error("dead since an hour from now")
	}

	// That no lost node has run for ten minutes is not so, but keeps this test short: the horizon that is known here lies behind.
	r := recovered(t, c, left, time.Now().Add(-10*time.Minute))
	if !r.Done || r.Becomes == before || !strings.HasPrefix(r.Becomes, before+"_r1_") || r.SharesFrom.UnixMilli() < horizon {
		t.Fatalf("recovered: %+v", r)
	}
	if _, err := os.Stat(filepath.Join(r.Backup, "raft", "log.db")); err != nil {
		t.Errorf("the copy of the log: %v", err)
	}
	c.Start(left)
	c.WaitReady()
	if now := survivor.Node.Health()[0].Detail; now != r.Becomes || survivor.Node.ID() != id {
		t.Errorf("it is %s in %s", survivor.Node.ID(), now)
	}
	for i := range users {
		nodetest.Knows(t, survivor.Node, fmt.Sprintf("user%d", i))
	}
	nodetest.MustRegister(t, survivor.Node, "after")
	rosters := survivor.Node.Rosters().Rosters
	if n := len(rosters); n < 3 || slices.Contains(rosters[n-2].Nodes, id) || !slices.Equal(rosters[n-1].Nodes, []string{id}) {
		t.Errorf("rosters: %+v", rosters)
	}
	// In the month that goes on the shares of the lost stay theirs.
	spent += nodetest.Spend(t, c, client, 15, left)
	if spent > 10 || spent < 4 {
		t.Errorf("%d of 10 were admitted", spent)
	}

	for _, i := range lost {
		m := c.Members[i]
		m.Dir = filepath.Join(t.TempDir(), "data")
		m.Config.DataDir, m.Config.InitialMembers = m.Dir, nil
		m.Config.Join = []string{survivor.Config.Peer.Listen}
		c.Start(i)
	}
	c.WaitReady()
	s := nodetest.WaitRoles(t, survivor, 3, 0)
	idle := slices.ContainsFunc(s.IdleShares, func(i adminapi.IdleShare) bool { return i.Limits[0] == "limits.anonymous" && i.Percent == 67 })
	if len(s.Nodes) != 3 || s.ClusterID != r.Becomes || !idle {
		t.Errorf("status: %+v", s)
	}
	for _, i := range lost {
		nodetest.Knows(t, c.Members[i].Node, "after")
		nodetest.Knows(t, c.Members[i].Node, "user7")
		nodetest.MustRegister(t, c.Members[i].Node, fmt.Sprintf("new%d", i))
	}
	if spent += nodetest.Spend(t, c, client, 15, 0, 1, 2); spent > 10 {
		t.Errorf("%d of 10 were admitted", spent)
	}
	// The new ones carry it: it need not lead.
	c.Stop(left)
	nodetest.MustRegister(t, c.Members[lost[0]].Node, "without")
}

// The lost nodes were not lost after all. They find no leader at their start, so they end; nothing of theirs comes in.
func TestRecover_TheLostComeBack(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Admin))
	nodetest.MustRegister(t, c.Members[0].Node, "anna")
	leader := c.Leader()
	for i := range c.Members {
		c.Stop(i)
	}
	// As after a crash of the machine: nothing says any more which entries of the log were committed.
	if err := os.RemoveAll(filepath.Join(c.Members[leader].Dir, "state")); err != nil {
		t.Fatal(err)
	}
	r := recovered(t, c, leader, time.Time{})
	survivor := c.Start(leader)
	for i, m := range c.Members {
		if i == leader {
			continue
		}
		if err := nodetest.WaitEnded(t, c.Start(i)); !errors.Is(err, node.ErrSuperseded) || !strings.Contains(err.Error(), r.Becomes) || !strings.Contains(err.Error(), "Keep "+m.Dir) {
			t.Errorf("node %d: %v", i, err)
		}
		c.Stop(i)
	}
	c.WaitReady()
	nodetest.MustRegister(t, survivor, "bert")
	if s := nodetest.WaitRoles(t, c.Members[leader], 1, 0); s.ClusterID != r.Becomes || s.Leader != survivor.ID() {
		t.Errorf("status: %+v", s)
	}
	if log := c.Log(); !strings.Contains(log, "as it was before its recovery") {
		t.Error("the log of the one that refuses does not say why")
	}
	nodetest.Knows(t, survivor, "anna")
	// Windows that they may have opened are not the survivor's.
	for _, roster := range survivor.Rosters().Rosters {
		if slices.Contains(roster.Nodes, survivor.ID()) && roster.From < r.SharesFrom.UnixMilli() {
			t.Errorf("it holds shares by the roster %+v", roster)
		}
	}
	if horizon := survivor.Rosters().Horizon; horizon < r.SharesFrom.UnixMilli() {
		t.Errorf("the horizon is %d, shares are promised from %s on", horizon, r.SharesFrom)
	}
}

func TestRecover_RepeatedReportsWhatThePreviewDid_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3)
	nodetest.MustRegister(t, c.Members[0].Node, "anna")
	for i := range c.Members {
		c.Stop(i)
	}
	m, now := c.Members[0], time.Now()
	options := recovery.Options{Now: func() time.Time { return now }, Logger: slog.New(slog.DiscardHandler)}
	preview, err := recovery.Recover(t.Context(), m.Config, options)
	if err != nil || len(preview.LostShares) == 0 || len(preview.Members) != 3 || !preview.Quotas {
		t.Fatalf("the preview is %+v, %v", preview, err)
	}
	// The directory itself is entered last. One of the recovery's last writes then fails.
	obstacle, entered := filepath.Join(m.Dir, "formation.json.new"), 0
	options.Apply = true
	options.Enter = func(dir string, work func(string) error) error {
		if entered++; entered == 3 {
			if err := os.MkdirAll(filepath.Join(obstacle, "full"), 0o700); err != nil {
				return err
			}
		}
		return work(dir)
	}
	if _, err := recovery.Recover(t.Context(), m.Config, options); err == nil || !strings.Contains(err.Error(), "the recovery has begun") {
		t.Fatalf("got %v, want an interrupted recovery", err)
	}
	if err := os.RemoveAll(obstacle); err != nil {
		t.Fatal(err)
	}
	now = now.Add(time.Hour)
	for _, apply := range []bool{false, true} {
		options.Apply = apply
		got, err := recovery.Recover(t.Context(), m.Config, options)
		if err != nil || got.Done != apply || got.Becomes == "" || got.Backup == "" {
			t.Fatalf("got %+v, %v", got, err)
		}
		got.Done, got.Becomes, got.Backup, got.AppliedIndex = false, "", "", preview.AppliedIndex
		if diff := cmp.Diff(preview, got); diff != "" {
			t.Errorf("with Apply %t (-preview +repeated):\n%s", apply, diff)
		}
	}
}

// A recovery that is cut off is gone on with, wherever it was, and no node starts in between.
func TestRecover_CutOff_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 2, nodetest.WithConfig(nodetest.FrequentSnapshots))
	for i := range 40 {
		nodetest.MustRegister(t, c.Members[0].Node, fmt.Sprintf("user%d", i))
	}
	nodetest.WaitSnapshot(t, c, 0)
	m := c.Members[0]
	cluster := m.Node.Health()[0].Detail
	other := c.Members[1].Node.ID()
	c.Stop(0)
	c.Stop(1)
	path := func(name string) string { return filepath.Join(m.Dir, name) }
	// What was copied aside undoes a recovery.
	first := recovered(t, c, 0, time.Time{})
	for _, name := range []string{"member.json", "formation.json", "raft", "state"} {
		if err := os.RemoveAll(path(name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.CopyFS(m.Dir, os.DirFS(first.Backup)); err != nil {
		t.Fatal(err)
	}
	c.Start(0)
	c.Start(1)
	c.WaitReady()
	nodetest.MustRegister(t, m.Node, "undone")
	if got := m.Node.Health()[0].Detail; got != cluster {
		t.Errorf("undone, it is %s, want %s", got, cluster)
	}
	c.Stop(0)
	c.Stop(1)
	mark, err := os.ReadFile(path("member.json"))
	if err != nil {
		t.Fatal(err)
	}
	becomes := cluster + "_r1_0a0b0c0d"
	plan, err := json.Marshal(map[string]any{
		"version": 1, "previous": cluster, "cluster_id": becomes, "lost": []string{other}, "until": time.Now().UnixMilli(), "backup": "elsewhere",
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, cut := range []string{"before the entry", "before the marks"} {
		if err := os.WriteFile(path("recovery.json"), plan, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path("member.json"), mark, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Open(0); !errors.Is(err, datadir.ErrRecovering) {
			t.Fatalf("cut off %s, the node starts: %v", cut, err)
		}
		r := recovered(t, c, 0, time.Time{})
		if !r.Done || r.Becomes != becomes || r.Backup != "elsewhere" || !r.Incomplete || !r.SharesFrom.IsZero() || r.LostShares != nil {
			t.Errorf("cut off %s: %+v", cut, r)
		}
	}
	c.Start(0)
	c.WaitReady()
	for i := range 40 {
		nodetest.Knows(t, m.Node, fmt.Sprintf("user%d", i))
	}
	if got := m.Node.Health()[0].Detail; got != becomes {
		t.Errorf("it is %s", got)
	}
	nodetest.MustRegister(t, m.Node, "after")
}

func TestRecover_NothingThere(t *testing.T) {
	t.Parallel()
	cfg := config.Default()
	cfg.DataDir = t.TempDir()
	if _, err := recovery.Recover(t.Context(), cfg, recovery.Options{Apply: true, Logger: slog.New(slog.DiscardHandler)}); err == nil || !strings.Contains(err.Error(), "not a node's data directory") {
		t.Errorf("an empty directory: %v", err)
	}
	if names, err := os.ReadDir(cfg.DataDir); err != nil || len(names) > 0 {
		t.Errorf("it holds %v now, %v", names, err)
	}
	// A member that never got into a cluster.
	c := nodetest.New(t, 2)
	c.Start(0)
	c.Stop(0)
	if _, err := recovery.Recover(t.Context(), c.Members[0].Config, recovery.Options{Apply: true, Logger: slog.New(slog.DiscardHandler)}); err == nil {
		t.Error("a node without a cluster")
	}
}

func TestRecover_KeepsLinkedStores(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	m, disk := c.Members[0], t.TempDir()
	nodetest.MustRegister(t, m.Node, "anna")
	c.Stop(0)
	links := []string{"raft/snapshots", "raft", "state"}
	for _, name := range links {
		link, target := filepath.Join(m.Dir, name), filepath.Join(disk, filepath.Base(name))
		if err := errors.Join(os.Rename(link, target), os.Symlink(target, link)); err != nil {
			t.Fatal(err)
		}
	}
	// A directory in the place of a temporary file interrupts the first attempt after it has begun.
	obstacle := filepath.Join(m.Dir, "member.json.new")
	if err := os.Mkdir(obstacle, 0o700); err != nil {
		t.Fatal(err)
	}
	_, err := recovery.Recover(t.Context(), m.Config, recovery.Options{Apply: true, Logger: slog.New(slog.DiscardHandler)})
	if err == nil || !strings.Contains(err.Error(), "the recovery has begun") {
		t.Fatalf("got %v, want an interrupted recovery", err)
	}
	if err := os.Remove(obstacle); err != nil {
		t.Fatal(err)
	}
	r := recovered(t, c, 0, time.Time{})
	if info, err := os.Lstat(filepath.Join(r.Backup, "raft")); err != nil || !info.IsDir() {
		t.Errorf("the copy of the log is %v (%v), want a directory", info, err)
	}
	for _, name := range links {
		if _, err := os.Readlink(filepath.Join(m.Dir, name)); err != nil {
			t.Errorf("%s has left its disk: %v", name, err)
		}
	}
	c.Start(0)
	c.WaitReady()
	nodetest.Knows(t, m.Node, "anna")
}

// The state of this directory is another cluster's. Only the last step of a recovery notices that.
func TestRecover_PreviewFailsLikeTheRecovery(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	m := c.Members[0]
	c.Stop(0)
	if err := os.WriteFile(filepath.Join(m.Dir, "member.json"), []byte(`{"version":1,"cluster_id":"clu_other"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	before := nodetest.Files(t, m.Dir, nil)
	for _, apply := range []bool{false, true} {
		_, err := recovery.Recover(t.Context(), m.Config, recovery.Options{Apply: apply, Logger: slog.New(slog.DiscardHandler)})
		if err == nil || !strings.Contains(err.Error(), "nothing was changed") {
			t.Errorf("with Apply %t: got %v, want a failure on the copy", apply, err)
		}
	}
	if changed := nodetest.Changed(before, nodetest.Files(t, m.Dir, nil)); len(changed) > 0 {
		t.Errorf("the failed recovery has changed %q", changed)
	}
}
