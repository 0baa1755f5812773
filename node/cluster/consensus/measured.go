package consensus

import (
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"sluice/authapi/base/histogram"
	"sluice/raftfsm"
)

// raftTimes holds the durations of Raft's disk operations. Wrappers measure them, because the state machine must not read a
// clock, and Raft's own metrics are shared by all nodes of a process.
type raftTimes struct {
	appends, applies, snapshots, restores *histogram.Histogram
}

func newRaftTimes() *raftTimes {
	return &raftTimes{
		appends: histogram.New(histogram.SlowBounds), applies: histogram.New(histogram.SlowBounds),
		snapshots: histogram.New(histogram.SlowBounds), restores: histogram.New(histogram.SlowBounds),
	}
}

// since records the time since began.
func since(h *histogram.Histogram, began time.Time) { h.Observe(0, time.Since(began)) }

// measuredFSM is the state, timed.
type measuredFSM struct {
	watchedState
	times *raftTimes
}

var (
	_ raft.BatchingFSM        = measuredFSM{}
	_ raft.ConfigurationStore = measuredFSM{}
)

// Apply implements raft.FSM.
func (f measuredFSM) Apply(entry *raft.Log) any {
	defer since(f.times.applies, time.Now())
	return f.watchedState.Apply(entry)
}

// ApplyBatch implements raft.BatchingFSM.
func (f measuredFSM) ApplyBatch(entries []*raft.Log) []any {
	times := f.times.applies
	if slices.ContainsFunc(entries, raftfsm.IsSwitch) {
		times = f.times.restores
	}
	defer since(times, time.Now())
	return f.watchedState.ApplyBatch(entries)
}

// Snapshot implements raft.FSM. Only Persist is timed, because it does the work.
func (f measuredFSM) Snapshot() (raft.FSMSnapshot, error) {
	s, err := f.watchedState.Snapshot()
	if err != nil {
		return nil, err
	}
	return measuredSnapshot{s, f.times}, nil
}

// Restore implements raft.FSM.
func (f measuredFSM) Restore(source io.ReadCloser) error {
	defer since(f.times.restores, time.Now())
	return f.watchedState.Restore(source)
}

type measuredSnapshot struct {
	raft.FSMSnapshot
	times *raftTimes
}

// Persist implements raft.FSMSnapshot.
func (s measuredSnapshot) Persist(sink raft.SnapshotSink) error {
	defer since(s.times.snapshots, time.Now())
	return s.FSMSnapshot.Persist(sink)
}

// measuredLog is the log store, timed where it writes entries: each such write ends with an fsync.
type measuredLog struct {
	watchedLog
	times *raftTimes
}

var _ raft.MonotonicLogStore = measuredLog{}

// StoreLog implements raft.LogStore.
func (l measuredLog) StoreLog(entry *raft.Log) error {
	defer since(l.times.appends, time.Now())
	return l.watchedLog.StoreLog(entry)
}

// StoreLogs implements raft.LogStore.
func (l measuredLog) StoreLogs(entries []*raft.Log) error {
	defer since(l.times.appends, time.Now())
	return l.watchedLog.StoreLogs(entries)
}
