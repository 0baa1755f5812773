package raftfsm_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// The keyring survives a snapshot and a start, and the bytes stay readable.
func TestSnapshot_GossipKeyring(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := fsmtest.Open(t, dir)
	f.Must(fsmtest.InitCluster("cluster_golden"))
	f.Must(fsmtest.GossipKeyring(1, "b", "a", "b"))
	want := fmt.Sprint(f.FSM.GossipKeyring())
	file := golden(t, f, "v1-gossip-keyring.snap")
	other := fsmtest.Fresh(t)
	if err := other.FSM.Restore(fsmtest.Reader(file)); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(other.FSM.GossipKeyring()); got != want {
		t.Errorf("after a restore: %s, want %s", got, want)
	}
	if err := f.FSM.Close(); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(fsmtest.Open(t, dir).FSM.GossipKeyring()); got != want {
		t.Errorf("after a start: %s, want %s", got, want)
	}
}

// A level only rises, is told to subscribers, and survives a start and a snapshot.
func TestRaiseLevel(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := fsmtest.Open(t, dir)
	f.Must(fsmtest.InitCluster("cluster_golden"))
	calls := 0
	f.FSM.Subscribe(func() { calls++ })
	if got := f.FSM.Level(); got != 1 {
		t.Fatalf("a new state is of level %d", got)
	}
	f.Refused(state.CodeInvalid, state.RaiseLevel{Level: state.Level + 1})
	for _, level := range []uint64{2, 1, 2} {
		f.Must(state.RaiseLevel{Level: level})
		if got := f.FSM.Level(); got != 2 || calls != 1 {
			t.Errorf("raised to %d: of level %d after %d calls", level, got, calls)
		}
	}
	snapshot := golden(t, f, "v1-level.snap")
	other := fsmtest.Fresh(t)
	if err := other.FSM.Restore(fsmtest.Reader(snapshot)); err != nil || other.FSM.Level() != 2 {
		t.Errorf("restored: level %d, %v", other.FSM.Level(), err)
	}
	contents, err := raftfsm.InspectSnapshot(bytes.NewReader(snapshot))
	if err != nil || contents.Level != 2 {
		t.Errorf("inspected: level %d, %v", contents.Level, err)
	}
	if err := f.FSM.Close(); err != nil {
		t.Fatal(err)
	}
	if f = fsmtest.Open(t, dir); f.FSM.Level() != 2 {
		t.Errorf("opened again: level %d", f.FSM.Level())
	}
	newest := fsmtest.Fresh(t)
	if newest.Must(state.RaiseLevel{Level: state.Level}); newest.FSM.Level() != state.Level {
		t.Errorf("raised to the newest: level %d", newest.FSM.Level())
	}
}

// What a newer version wrote is refused whole, and says which level it needs.
func TestSnapshot_OfANewerLevel(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(fsmtest.InitCluster("cluster_golden"))
	f.Must(state.RaiseLevel{Level: state.Level})
	snapshot := fsmtest.TakeSnapshot(t, f.FSM)
	record := func(level uint64) []byte {
		value, err := state.Marshal(state.ClusterLevel{Level: level})
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
	newer := bytes.Replace(snapshot[:len(snapshot)-sha256.Size], record(state.Level), record(state.Level+1), 1)
	sum := sha256.Sum256(newer)
	newer = append(newer, sum[:]...)
	if err := raftfsm.CheckSnapshot(bytes.NewReader(newer)); !errors.Is(err, raftfsm.ErrSnapshot) || !strings.Contains(err.Error(), fmt.Sprintf("level %d", state.Level+1)) {
		t.Errorf("got %v, want ErrSnapshot that names the level", err)
	}
}

// TestSnapshot_Identities holds the bytes of records that v1.snap does not have.
func TestSnapshot_Identities(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(fsmtest.InitCluster("cluster_golden"))
	f.Must(fsmtest.RegisterBy(fsmtest.Identity("google", "sub\x00ject", "bob", f.Now), "bob", f.Now))
	f.Must(state.UseOnce{Once: state.Once{Kind: "test", Hash: fsmtest.Hash("a"), ExpiresAt: f.Now + 1000}})
	file := golden(t, f, "v1-identities.snap")
	other := fsmtest.Fresh(t)
	if err := other.FSM.Restore(fsmtest.Reader(file)); err != nil {
		t.Fatal(err)
	}
	other.Index, other.Now, other.Seq = f.Index, f.Now, f.Seq
	if i := fsmtest.Get[*state.Identity](t)(other.View.Identity("google", "sub\x00ject")); i == nil || i.UserID != "usr_bob" {
		t.Errorf("identity: %+v", i)
	}
	if got := other.Identities("bob"); !slices.Equal(got, []string{"google"}) {
		t.Errorf("identities: %v", got)
	}
	other.Refused(state.CodeAlreadyUsed, state.UseOnce{Once: state.Once{Kind: "test", Hash: fsmtest.Hash("a"), ExpiresAt: f.Now + 1000}})
}

// What is kept of resets survives a snapshot and a start, and the bytes stay readable.
func TestSnapshot_Resets(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := fsmtest.Open(t, dir)
	f.Must(fsmtest.InitCluster("cluster_golden"))
	f.Must(state.Horizon{Until: f.Now + 5000})
	f.Must(fsmtest.ResetOf(f.Now, 2, 60, 7, 8))
	f.Must(fsmtest.ResetOf(f.Now, 1, 3600, 8))
	want := fmt.Sprint(f.FSM.Resets())
	file := golden(t, f, "v1-resets.snap")
	other := fsmtest.Fresh(t)
	if err := other.FSM.Restore(fsmtest.Reader(file)); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(other.FSM.Resets()); got != want {
		t.Errorf("after a restore: %s, want %s", got, want)
	}
	if err := f.FSM.Close(); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(fsmtest.Open(t, dir).FSM.Resets()); got != want {
		t.Errorf("after a start: %s, want %s", got, want)
	}
}

// Versions survive a snapshot and a start, and the bytes stay readable.
func TestSnapshot_Settings(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := fsmtest.Open(t, dir)
	f.Must(fsmtest.InitCluster("cluster_golden"))
	f.Must(fsmtest.Settings(1, "[limits.user]\nlimit = 5\n"))
	again := fsmtest.Settings(2, "")
	again.Settings.Rollback = true
	f.Must(again)
	want := fmt.Sprint(f.FSM.Settings())
	file := golden(t, f, "v1-settings.snap")
	other := fsmtest.Fresh(t)
	if err := other.FSM.Restore(fsmtest.Reader(file)); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(other.FSM.Settings()); got != want {
		t.Errorf("after a restore: %s, want %s", got, want)
	}
	if err := f.FSM.Close(); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(fsmtest.Open(t, dir).FSM.Settings()); got != want {
		t.Errorf("after a start: %s, want %s", got, want)
	}
}

func TestUsage_GoldenBytesAndRestore(t *testing.T) {
	t.Parallel()
	f, other := fsmtest.Fresh(t), fsmtest.Fresh(t)
	f.Must(fsmtest.InitCluster("cluster_golden"))
	f.Must(state.AddUsage{Run: "a", Batch: 1, Rows: fsmtest.UsageRows(9, 5, 0, 2, 1)})
	last := state.AddUsage{Run: "a", Batch: 1, Rows: fsmtest.UsageRows(10, 5, 0, 40, 1)} // two pages
	f.Must(last)
	f.Must(state.PruneUsage{FoldBefore: 10})
	other.Must(fsmtest.InitCluster("cluster_other"))
	if err := other.FSM.Restore(fsmtest.Reader(replaced(t, other, golden(t, f, "v1-usage.snap"), raftfsm.Replacement{}))); err != nil {
		t.Fatal(err)
	}
	other.Must(last)
	other.WantUsage(9, "map[24:2]")
	other.WantUsage(10, "map[5:40]")
}
