package consensus

import (
	"crypto/rand"
	"log/slog"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// The tables also hold records that have been deleted since. A snapshot that lacks those must not be refused for them.
func TestSnapshot_IsRefusedEarlyOnlyIfItDoesNotFit(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := fsmtest.Open(t, dir)
	for range 400 {
		event := fsmtest.Event(rand.Text(), "", "a.b", 1)
		for range 20 {
			event.UserAgent += rand.Text()
		}
		f.Must(state.AppendAudit{Events: []state.AuditEvent{event}})
	}
	f.FSM.Close() // writes the tables
	used := f.Seq
	f = fsmtest.Open(t, dir)
	f.Seq = used
	f.Must(state.Prune{AuditBefore: 2, Max: 300})
	size := int64(len(fsmtest.TakeSnapshot(t, f.FSM)))
	if tables, values := f.FSM.Size(); tables <= size || values <= 0 || values > 1<<20 {
		t.Fatalf("the tables have %d bytes and the value log %d, want more than the snapshot's %d, and a few", tables, values, size)
	}

	const critical = 1 << 20
	for spare, fits := range map[int64]bool{1 << 30: true, size: true, size - 1: false} {
		space := func(string) (DiskSpace, error) {
			return DiskSpace{Free: critical + spare, Size: 1 << 40, Inodes: -1}, nil
		}
		disks := NewDisks(StorageSettings{CriticalFreeBytes: critical}, space, dir, dir, dir, slog.New(slog.DiscardHandler))
		snapshot, err := watchedState{f.FSM, disks}.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		var sink fsmtest.Sink
		err = snapshot.Persist(&sink)
		snapshot.Release()
		if (err == nil) != fits || sink.Cancelled == fits || (sink.Len() > 0) != fits {
			t.Errorf("with %d bytes for a snapshot of %d: %v after %d bytes, want it to fit: %t", spare, size, err, sink.Len(), fits)
		}
	}
}
