package raftfsm_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

var update = flag.Bool("update", false, "write the golden files anew")

// golden takes a snapshot, holds it against the file in testdata, and gives the file's bytes; -update writes it first.
func golden(t *testing.T, f *fsmtest.Fixture, name string) []byte {
	t.Helper()
	got := fsmtest.TakeSnapshot(t, f.FSM)
	path := filepath.Join("testdata", "snapshots", name)
	if *update {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("the snapshot's bytes changed:\n got %s\nwant %s", hex.Dump(got), hex.Dump(want))
	}
	return want
}

// Snapshots are on disks and cross between versions: their bytes must not change, and the old ones must read.
func TestSnapshot_GoldenBytes(t *testing.T) {
	t.Parallel()
	f := fsmtest.GoldenState(t)
	want := golden(t, f, "v1.snap")
	other := fsmtest.Fresh(t)
	if err := other.FSM.Restore(fsmtest.Reader(want)); err != nil {
		t.Fatalf("restore golden snapshot: %v", err)
	}
	if fsmtest.Digest(t, other.FSM) != fsmtest.Digest(t, f.FSM) {
		t.Error("the golden snapshot restores to another state")
	}
	header, err := raftfsm.ReadSnapshotHeader(bytes.NewReader(want))
	if err != nil || header.Index != f.FSM.AppliedIndex() || header.ClusterID != "cluster_golden" || header.Term == 0 {
		t.Errorf("header %+v, %v", header, err)
	}
	if l := other.FSM.Limiter(); len(l.Rosters) != 1 || l.Horizon == 0 {
		t.Errorf("limiter after restore: %+v", l)
	}
}

// A snapshot is of the moment of Snapshot, whatever is applied while it is written.
func TestSnapshot_IsOneMoment(t *testing.T) {
	t.Parallel()
	f := fsmtest.GoldenState(t)
	want := fsmtest.TakeSnapshot(t, f.FSM)
	s, err := f.FSM.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	f.Register("bob")
	f.Must(state.RevokeKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), At: f.Now})
	// The database is replaced as well, and the snapshot still has its own.
	if err := f.FSM.Restore(fsmtest.Reader(want)); err != nil {
		t.Fatal(err)
	}
	var late fsmtest.Sink
	if err := s.Persist(&late); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(late.Bytes(), want) {
		t.Error("the snapshot changed after it was taken")
	}
}

type brokenSink struct {
	fsmtest.Sink
	left int
}

func (s *brokenSink) Write(p []byte) (int, error) {
	if s.left -= len(p); s.left < 0 {
		return 0, errors.New("disk full")
	}
	return len(p), nil
}

func TestSnapshot_PersistFailureCancels(t *testing.T) {
	t.Parallel()
	f := fsmtest.GoldenState(t)
	s, err := f.FSM.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	broken := &brokenSink{left: 100}
	if err := s.Persist(broken); err == nil || !broken.Cancelled || broken.Closed {
		t.Errorf("persist: %v, cancelled %v, closed %v", err, broken.Cancelled, broken.Closed)
	}
}

// Whatever is wrong with a snapshot, the restore ends the process, and the old state is there after the next start.
func TestRestore_BadSnapshotLeavesTheOldState_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	good := fsmtest.TakeSnapshot(t, fsmtest.GoldenState(t).FSM)
	other := fsmtest.Fresh(t)
	other.Must(fsmtest.InitCluster("cluster_other"))
	foreign := fsmtest.TakeSnapshot(t, other.FSM)
	bad := map[string][]byte{
		"foreign":  foreign,
		"trailing": append(bytes.Clone(good), 'x'),
		"not one":  []byte(strings.Repeat("nothing like it ", 10)),
	}
	for _, at := range []int{0, 1, 9, 20, 30, 60, len(good) / 2, len(good) - 33, len(good) - 1} {
		bad["cut at "+string(rune('0'+len(bad)))] = good[:at]
		flipped := bytes.Clone(good)
		flipped[at] ^= 0x40
		bad["flipped at "+string(rune('0'+len(bad)))] = flipped
	}
	for name, data := range bad {
		dir := filepath.Join(t.TempDir(), "state")
		f := fsmtest.Open(t, dir)
		f.Must(fsmtest.InitCluster("cluster_golden"))
		f.Register("eve")
		before := fsmtest.Digest(t, f.FSM)
		if err := f.FSM.Restore(fsmtest.Reader(data)); err == nil {
			t.Fatalf("%s: restored", name)
		}
		if f.Fatal() == nil {
			t.Errorf("%s: the process goes on", name)
		}
		if fsmtest.Digest(t, f.FSM) != before {
			t.Errorf("%s: the state changed", name)
		}
		f.FSM.Close()
		again := fsmtest.Open(t, dir)
		if fsmtest.Digest(t, again.FSM) != before {
			t.Errorf("%s: the state changed by the next start", name)
		}
	}
}

func TestRestore_ClusterFromConfig(t *testing.T) {
	t.Parallel()
	data := fsmtest.TakeSnapshot(t, fsmtest.GoldenState(t).FSM)
	f := fsmtest.Open(t, t.TempDir(), func(c raftfsm.Config) raftfsm.Config {
		c.ClusterID = "cluster_mine"
		return c
	})
	if err := f.FSM.Restore(fsmtest.Reader(data)); !errors.Is(err, raftfsm.ErrSnapshot) {
		t.Errorf("got %v, want ErrSnapshot", err)
	}
}

// A crash between any two steps leaves the old state or the new one, complete, and nothing else.
func TestRestore_CrashAtEveryStep_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	source := fsmtest.GoldenState(t)
	snapshot := fsmtest.TakeSnapshot(t, source.FSM)
	renewed := fsmtest.Digest(t, source.FSM)
	crash := errors.New("crash")
	for i, step := range raftfsm.Steps {
		dir := filepath.Join(t.TempDir(), "state")
		f := fsmtest.Open(t, dir, func(c raftfsm.Config) raftfsm.Config {
			return raftfsm.WithStep(c, func(at string) error {
				if at == step {
					return crash
				}
				return nil
			})
		})
		f.Register("eve")
		old := fsmtest.Digest(t, f.FSM)
		if err := f.FSM.Restore(fsmtest.Reader(snapshot)); !errors.Is(err, crash) {
			t.Fatalf("%s: %v", step, err)
		}
		if !errors.Is(f.Fatal(), crash) {
			t.Errorf("%s: fatal %v", step, f.Fatal())
		}
		f.FSM.Close()
		again := fsmtest.Open(t, dir)
		want := old
		if i == len(raftfsm.Steps)-1 {
			want = renewed
		}
		if fsmtest.Digest(t, again.FSM) != want {
			t.Errorf("%s: neither the old nor the new state", step)
		}
		directories, err := filepath.Glob(filepath.Join(dir, "db-*"))
		if err != nil || len(directories) != 1 {
			t.Errorf("%s: left behind %v, %v", step, directories, err)
		}
		// And the restore succeeds when it is tried again.
		if err := again.FSM.Restore(fsmtest.Reader(snapshot)); err != nil {
			t.Errorf("%s: second try: %v", step, err)
		}
	}
}

// Reads beside restores see one of the two states, whole.
func TestRestore_ReadersNeverSeeHalf(t *testing.T) {
	t.Parallel()
	with := func(secret string) []byte {
		f := fsmtest.Fresh(t)
		f.Register("ada")
		f.Must(state.CreateKey{Key: state.APIKey{ID: "key_1", OrganizationID: "org_ada", Name: secret, Hash: fsmtest.Hash(secret)}, Actor: fsmtest.Owner("ada")})
		return fsmtest.TakeSnapshot(t, f.FSM)
	}
	snapshots := [][]byte{with("one"), with("two")}
	f := fsmtest.Fresh(t)
	if err := f.FSM.Restore(fsmtest.Reader(snapshots[0])); err != nil {
		t.Fatal(err)
	}
	stop := make(chan struct{})
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				key, err := f.View.Key("key_1")
				if err != nil || key == nil || !bytes.Equal(key.Hash, fsmtest.Hash(key.Name)) {
					t.Errorf("read %+v, %v", key, err)
					return
				}
				keys, err := f.View.Keys("org_ada", "", 5)
				if err != nil || len(keys) != 1 {
					t.Errorf("listed %+v, %v", keys, err)
					return
				}
			}
		})
	}
	for i := range 12 {
		before := f.FSM.Epoch()
		if err := f.FSM.Restore(fsmtest.Reader(snapshots[(i+1)%2])); err != nil {
			t.Fatal(err)
		}
		if f.FSM.Epoch() == before {
			t.Error("a restore left the epoch")
		}
		want := []string{"two", "one"}[i%2]
		if key := fsmtest.Get[*state.APIKey](t)(f.View.Key("key_1")); key.Name != want {
			t.Errorf("after the restore: %q, want %q", key.Name, want)
		}
	}
	close(stop)
	readers.Wait()
}

// A snapshot reader meets any bytes: it says no or gives the whole state, and never ends the process by itself.
func FuzzRestore(f *testing.F) {
	good, err := os.ReadFile(filepath.Join("testdata", "snapshots", "v1.snap"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Add(good[:40])
	f.Add(good[:len(good)-sha256.Size])
	f.Fuzz(func(t *testing.T, data []byte) {
		// With the right checksum at its end too, or hardly anything would get past it.
		sum := sha256.Sum256(data)
		for _, data := range [][]byte{data, append(bytes.Clone(data), sum[:]...)} {
			if err := raftfsm.CheckSnapshot(bytes.NewReader(data)); err != nil && !errors.Is(err, raftfsm.ErrSnapshot) {
				t.Errorf("got %v, want ErrSnapshot", err)
			}
		}
		if _, err := raftfsm.ReadSnapshotHeader(bytes.NewReader(data)); err != nil && !errors.Is(err, raftfsm.ErrSnapshot) {
			t.Errorf("header: got %v, want ErrSnapshot", err)
		}
	})
}
