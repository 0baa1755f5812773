package consensus

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"sluice/node/base/wait"
	"sluice/node/cluster/peer"
	"sluice/raftfsm"
	"sluice/raftfsm/logstore"
)

// applyTimeoutFactor is the time-out for applying a batch, as a multiple of the time-out for an append. Badger delays writes while
// it flushes tables, on every node alike.
const applyTimeoutFactor = 5

// operations tracks the running writes of one kind and the durations of finished ones. Safe for concurrent use.
type operations struct {
	slowWrite time.Duration // a write that takes this long is slow; with 0, slow writes are not recorded
	ended     wait.Broadcast

	mu      sync.Mutex
	next    uint64
	began   map[uint64]time.Time
	suspect uint64          // the operation that was too old at the last look, plus one
	last    time.Duration   // of the last finished write
	slow    []finishedWrite // the slow writes of the window, oldest first

	buckets [len(appendBounds) + 1]atomic.Uint64
	nanos   atomic.Int64
}

// appendBounds are the histogram's bucket bounds, in seconds.
var appendBounds = [...]float64{0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10}

// begin records the start of a write. The returned function records its end.
func (o *operations) begin() (end func()) {
	now := time.Now()
	o.mu.Lock()
	id := o.next
	o.next++
	if o.began == nil {
		o.began = make(map[uint64]time.Time)
	}
	o.began[id] = now
	o.mu.Unlock()
	return func() {
		took := time.Since(now)
		o.mu.Lock()
		delete(o.began, id)
		o.noteWrite(finishedWrite{took: took, ended: now.Add(took)})
		o.mu.Unlock()
		o.ended.Signal()
		o.nanos.Add(int64(took))
		at := 0
		for at < len(appendBounds) && took.Seconds() > appendBounds[at] {
			at++
		}
		o.buckets[at].Add(1)
	}
}

// longest returns the age and id of the oldest running write, or zeros.
func (o *operations) longest(now time.Time) (age time.Duration, id uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.oldest(now)
}

// oldest is longest for a caller that holds mu.
func (o *operations) oldest(now time.Time) (age time.Duration, id uint64) {
	for i, began := range o.began {
		if a := now.Sub(began); a > age {
			age, id = a, i
		}
	}
	return age, id
}

// stalled returns the age of a write that was older than bound at two checks in a row, or 0. After a pause of the whole
// process, every write looks old once.
func (o *operations) stalled(now time.Time, bound time.Duration) time.Duration {
	age, id := o.longest(now)
	if age <= bound {
		o.suspect = 0
		return 0
	}
	if o.suspect != id+1 {
		o.suspect = id + 1
		return 0
	}
	return age
}

// noteStalls looks for operations that have taken too long. One goroutine calls it.
func (s *Disks) noteStalls(now time.Time) {
	bound := time.Duration(s.config.AppendTimeout)
	appending, applying := s.appends.stalled(now, bound), s.applies.stalled(now, applyTimeoutFactor*bound)
	if _, level := s.worst(); level == peer.SpaceCritical {
		applying = 0 // waiting for space is reported separately
	}
	before := s.stall.Load()
	var text string
	switch {
	case appending > 0:
		text = fmt.Sprintf("the raft log's disk has not answered for %s", appending.Round(100*time.Millisecond))
	case applying > 0:
		text = fmt.Sprintf("the state's disk has not answered for %s", applying.Round(100*time.Millisecond))
	case s.appends.latest() > bound && s.speed.Load().others.outpaced():
		return // a stall lasts until a write is in time, or the node would lead again before the others could elect
	default:
		if before != nil {
			s.stall.Store(nil)
			s.log.Info("the disk answers again")
		}
		return
	}
	if s.stall.Store(&text); before == nil {
		s.stalls.Add(1)
	}
}

// fail notes that a store has failed for good; the first error counts.
func (s *Disks) fail(err error) {
	if s.failed.CompareAndSwap(nil, &err) {
		s.log.Error("a store has failed: this node is fenced until it is started again", "error", err)
	}
}

// LogStore stores Raft's log, term and vote.
type LogStore interface {
	raft.LogStore
	raft.StableStore
}

// watchedLog reports the durations and failures of its writes to Disks, and its new entries to the senders.
type watchedLog struct {
	LogStore
	disks   *Disks
	pacer   *idlePacer
	end     func(error) // ends the node
	numbers *storedNumbers
}

// storedNumbers holds the values that SetUint64 has made durable.
type storedNumbers struct {
	mu     sync.Mutex // held during the write
	values map[string]uint64
}

var _ raft.MonotonicLogStore = watchedLog{}

// IsMonotonic implements raft.MonotonicLogStore.
func (l watchedLog) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// StoreLog implements raft.LogStore.
func (l watchedLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// write runs and times fn. An append refused for lack of space has changed nothing. After any other error the disk's contents
// are unknown, and the node neither leads nor is ready until it restarts.
func (l watchedLog) write(fn func() error) error {
	defer l.disks.appends.begin()()
	return l.noted(fn())
}

// noted records a failed write and returns err.
func (l watchedLog) noted(err error) error {
	if err != nil && !errors.Is(err, logstore.ErrNoSpace) {
		l.disks.fail(fmt.Errorf("the raft log cannot be written: %w", err))
	}
	return err
}

// StoreLogs implements raft.LogStore.
func (l watchedLog) StoreLogs(logs []*raft.Log) error {
	l.disks.installed.Store(nil)
	err := l.write(func() error { return l.LogStore.StoreLogs(logs) })
	if err == nil && len(logs) > 0 {
		l.pacer.noteAppend(logs[len(logs)-1].Index)
	}
	return err
}

// DeleteRange implements raft.LogStore.
func (l watchedLog) DeleteRange(min, max uint64) error {
	// After installing a leader's snapshot, Raft drops the whole log but still remembers its last entry. If that entry comes
	// after the snapshot or has a different term, Raft refuses every append until it restarts.
	if s := l.disks.installed.Load(); s != nil && max >= s.index {
		var last raft.Log
		if err := l.GetLog(max, &last); err == nil && (max > s.index || last.Term != s.term) {
			defer l.end(errLogSuperseded)
		}
	}
	// This is not timed: the log is truncated in steps, and appends run between them.
	return l.noted(l.LogStore.DeleteRange(min, max))
}

// Set implements raft.StableStore.
func (l watchedLog) Set(key, value []byte) error {
	return l.write(func() error { return l.LogStore.Set(key, value) })
}

// SetUint64 implements raft.StableStore. It skips a write that changes nothing. A candidate that hears the leader stores its
// term again before it answers. On a slow disk it would time out meanwhile, and become a candidate again without end.
func (l watchedLog) SetUint64(key []byte, value uint64) error {
	n := l.numbers
	n.mu.Lock()
	defer n.mu.Unlock()
	if stored, ok := n.values[string(key)]; ok && stored == value {
		return nil
	}
	if err := l.write(func() error { return l.LogStore.SetUint64(key, value) }); err != nil {
		return err
	}
	if n.values == nil {
		n.values = map[string]uint64{}
	}
	n.values[string(key)] = value
	return nil
}

// watchedState reports the state machine's writes to Disks, and refuses a snapshot if space is short.
type watchedState struct {
	*raftfsm.FSM
	disks *Disks
}

var (
	_ raft.BatchingFSM        = watchedState{}
	_ raft.ConfigurationStore = watchedState{}
)

// Apply implements raft.FSM.
func (f watchedState) Apply(entry *raft.Log) any { return f.ApplyBatch([]*raft.Log{entry})[0] }

// ApplyBatch implements raft.BatchingFSM.
func (f watchedState) ApplyBatch(entries []*raft.Log) []any {
	if !slices.ContainsFunc(entries, raftfsm.IsSwitch) { // it builds a whole database, so its time says nothing about the disk
		defer f.disks.applies.begin()()
	}
	answers := f.FSM.ApplyBatch(entries)
	for _, answer := range answers {
		if err, ok := answer.(error); ok && errors.Is(err, raftfsm.ErrFailed) {
			f.disks.fail(fmt.Errorf("the state cannot be written: %w", err))
			break
		}
	}
	return answers
}

// Restore implements raft.FSM.
func (f watchedState) Restore(source io.ReadCloser) error {
	err := f.FSM.Restore(source)
	if err == nil {
		f.disks.installed.Store(f.disks.opened.Load())
	}
	return err
}

// Snapshot implements raft.FSM.
func (f watchedState) Snapshot() (raft.FSMSnapshot, error) {
	if err := f.disks.snapshotRoom(0); err != nil {
		return nil, err
	}
	snapshot, err := f.FSM.Snapshot()
	if err != nil {
		return nil, err
	}
	return fittingSnapshot{snapshot, f}, nil
}

// fittingSnapshot fails before its first write if the disk has no room for all of it.
type fittingSnapshot struct {
	raft.FSMSnapshot
	state watchedState
}

// Persist implements raft.FSMSnapshot. The database's files also hold deleted records, so their size only raises the doubt. It
// may be too low as well, which watchedSink finds.
func (s fittingSnapshot) Persist(sink raft.SnapshotSink) error {
	tables, values := s.state.Size()
	if s.state.disks.snapshotRoom(tables+values) != nil {
		size, err := raftfsm.SnapshotSize(s.FSMSnapshot)
		if err == nil {
			err = s.state.disks.snapshotRoom(size)
		}
		if err != nil {
			return errors.Join(err, sink.Cancel())
		}
	}
	return s.FSMSnapshot.Persist(sink)
}

// watchedSnapshots refuses to write this node's or a leader's snapshot if space is short.
type watchedSnapshots struct {
	raft.SnapshotStore
	disks *Disks
	// hangUp closes the connection that carries a leader's snapshot. Raft would otherwise read and discard the rest of a
	// refused one.
	hangUp func()
}

// lastEntry names the last entry that a snapshot holds.
type lastEntry struct{ index, term uint64 }

// Open implements raft.SnapshotStore.
func (s watchedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, source, err := s.SnapshotStore.Open(id)
	if err == nil {
		s.disks.opened.Store(&lastEntry{meta.Index, meta.Term})
	}
	return meta, source, err
}

// Create implements raft.SnapshotStore.
func (s watchedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	if err := s.disks.snapshotRoom(0); err != nil {
		s.hangUp()
		return nil, err
	}
	sink, err := s.SnapshotStore.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		return nil, err
	}
	return watchedSink{sink, s.disks, s.hangUp}, nil
}

type watchedSink struct {
	raft.SnapshotSink
	disks  *Disks
	hangUp func()
}

// Write implements io.Writer.
func (s watchedSink) Write(p []byte) (int, error) {
	if err := s.disks.snapshotRoom(int64(len(p))); err != nil {
		s.hangUp()
		return 0, err
	}
	return s.SnapshotSink.Write(p)
}
