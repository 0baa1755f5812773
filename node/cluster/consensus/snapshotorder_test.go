package consensus

import (
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// The leader begins a snapshot while its main loop reads a backup. That snapshot ends before a follower has the backup.
func TestRaft_RestoreOvertakesASnapshot(t *testing.T) {
	t.Parallel()
	nodes := startRelayed(t)
	leader, reading, sending := nodes[0], newHold(t), newHold(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	leader.elect(t)
	waitForEntry(t, leader.commit(t), nodes...)
	if err := leader.await(ctx, leader.raft.Snapshot()); err != nil {
		t.Fatal(err)
	}
	meta, backup, err := leader.snapshots.Open(newestSnapshot(t, leader.Raft).ID)
	if err != nil {
		t.Fatal(err)
	}
	defer backup.Close()
	waitForEntry(t, leader.commit(t), nodes...)
	for _, follower := range nodes[1:] {
		follower.beforeCall.Store(new(func(call any) {
			if _, ok := call.(*raft.InstallSnapshotRequest); ok {
				sending.wait()
			}
		}))
	}

	restored := make(chan error, 1)
	go func() { restored <- leader.raft.Restore(meta, heldReader{backup, reading}, 0) }()
	waitUntil(t, "the main loop reads the backup", func() bool { return reading.arrived.Load() > 0 })
	own := leader.raft.Snapshot()
	waitUntil(t, "the snapshot has begun", func() bool { return leader.sinceSnapshot.Load() == 0 })
	reading.release()
	ended := leader.await(ctx, own)
	if got, want := leader.SnapshotIndex(), newestSnapshot(t, leader.Raft).Index; got != want {
		t.Errorf("Raft remembers a snapshot at entry %d, want the backup at %d; its own snapshot has ended with %v", got, want, ended)
	}
	sending.release()
	select {
	case err := <-restored:
		if err != nil {
			t.Fatal(err)
		}
	case <-ctx.Done():
		t.Fatal("the restore has not ended")
	}

	entry := leader.commit(t)
	waitForEntry(t, entry, nodes...)
	if err := leader.await(ctx, leader.raft.Snapshot()); err != nil || leader.SnapshotIndex() != entry.Index {
		t.Errorf("the next snapshot is at entry %d with the error %v, want %d and none", leader.SnapshotIndex(), err, entry.Index)
	}
}

// An own snapshot and an installation take Raft's steps, with random pauses between them.
func TestSnapshotOrder_TheInstalledSnapshotIsRecordedLast(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		random, order, failed := rand.New(rand.NewPCG(1, 2)), newSnapshotOrder(), 0
		const schedules = 1000
		for range schedules {
			var pauses [4]time.Duration
			for i := range pauses {
				pauses[i] = time.Duration(random.Int64N(int64(time.Second)))
			}
			var installedLast atomic.Bool
			var wg sync.WaitGroup
			own := order.begin(slowSnapshot(pauses[0]))
			wg.Go(func() {
				defer own.Release()
				if own.Persist(nil) != nil {
					failed++
					return
				}
				time.Sleep(pauses[1])
				installedLast.Store(false)
			})
			time.Sleep(pauses[2])
			order.overtake()
			time.Sleep(pauses[3])
			installedLast.Store(true)
			wg.Wait()
			if !installedLast.Load() {
				t.Fatalf("with the pauses %v, the own snapshot is recorded last, want the installed one", pauses)
			}
		}
		if failed == 0 || failed == schedules {
			t.Errorf("%d of %d own snapshots have failed, want only those that were overtaken", failed, schedules)
		}
	})
}

func newestSnapshot(t *testing.T, r *Raft) *raft.SnapshotMeta {
	t.Helper()
	meta, err := r.snapshots.newest(0)
	if err != nil {
		t.Fatal(err)
	}
	return meta
}

// heldReader reads only after its hold is released.
type heldReader struct {
	source io.Reader
	hold   *hold
}

func (r heldReader) Read(p []byte) (int, error) {
	r.hold.wait()
	return r.source.Read(p)
}

// slowSnapshot takes this long to write nothing.
type slowSnapshot time.Duration

func (s slowSnapshot) Persist(raft.SnapshotSink) error {
	time.Sleep(time.Duration(s))
	return nil
}

func (slowSnapshot) Release() {}
