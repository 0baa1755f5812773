package raftfsm_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"

	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// A level only rises, is told to subscribers, and survives a start and a snapshot.
func TestRaiseLevel(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := open(t, dir)
	f.must(initCluster("cluster_golden"))
	calls := 0
	f.fsm.Subscribe(func() { calls++ })
	if got := f.fsm.Level(); got != 1 {
		t.Fatalf("a new state is of level %d", got)
	}
	f.refused(state.CodeInvalid, state.RaiseLevel{Level: state.Level + 1})
	for _, level := range []uint64{2, 1, 2} {
		f.must(state.RaiseLevel{Level: level})
		if got := f.fsm.Level(); got != 2 || calls != 1 {
			t.Errorf("raised to %d: of level %d after %d calls", level, got, calls)
		}
	}
	snapshot := golden(t, f, "v1-level.snap")
	other := fresh(t)
	if err := other.fsm.Restore(reader(snapshot)); err != nil || other.fsm.Level() != 2 {
		t.Errorf("restored: level %d, %v", other.fsm.Level(), err)
	}
	contents, err := raftfsm.InspectSnapshot(bytes.NewReader(snapshot))
	if err != nil || contents.Level != 2 {
		t.Errorf("inspected: level %d, %v", contents.Level, err)
	}
	if err := f.fsm.Close(); err != nil {
		t.Fatal(err)
	}
	if f = open(t, dir); f.fsm.Level() != 2 {
		t.Errorf("opened again: level %d", f.fsm.Level())
	}
	newest := fresh(t)
	if newest.must(state.RaiseLevel{Level: state.Level}); newest.fsm.Level() != state.Level {
		t.Errorf("raised to the newest: level %d", newest.fsm.Level())
	}
}

// What a newer version wrote is refused whole, and says which level it needs.
func TestSnapshot_OfANewerLevel(t *testing.T) {
	t.Parallel()
	f := fresh(t)
	f.must(initCluster("cluster_golden"))
	f.must(state.RaiseLevel{Level: state.Level})
	snapshot := takeSnapshot(t, f.fsm)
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
