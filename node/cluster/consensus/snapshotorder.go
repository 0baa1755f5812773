package consensus

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

var errSnapshotOvertaken = errors.New("a later snapshot was installed meanwhile")

// snapshotOrder keeps a node's own snapshot from ending after a later one that the node installs, from a leader or a backup.
//
// Raft writes its own snapshots beside the main loop, and remembers whichever snapshot ends last. After an installation the log is
// empty, so only that memory has the term of the last entry. A leader that has lost it sends the snapshot again and again, and
// commits nothing. A follower forgets entries that it has acknowledged.
type snapshotOrder struct {
	// ending is a lock. An own snapshot holds it from the end of Persist to Release, while Raft records the snapshot and trims the log.
	// Raft needs neither its main loop nor the state machine for that, so an installation can wait.
	ending   chan struct{}
	installs uint64 // written under ending, and only by the state machine's goroutine
}

func newSnapshotOrder() *snapshotOrder { return &snapshotOrder{ending: make(chan struct{}, 1)} }

// begin returns a snapshot that fails if an installation overtakes it. The state machine's goroutine calls it.
func (o *snapshotOrder) begin(own raft.FSMSnapshot) raft.FSMSnapshot {
	return &orderedSnapshot{FSMSnapshot: own, order: o, installs: o.installs}
}

// overtake returns once Raft can record no snapshot that has begun. The state machine's goroutine calls it.
func (o *snapshotOrder) overtake() {
	o.ending <- struct{}{}
	o.installs++
	<-o.ending
}

type orderedSnapshot struct {
	raft.FSMSnapshot
	order    *snapshotOrder
	installs uint64 // when it began
	locked   bool
}

// Persist implements raft.FSMSnapshot. An overtaken snapshot stays on disk, as a valid older one.
func (s *orderedSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.FSMSnapshot.Persist(sink); err != nil {
		return err
	}
	s.order.ending <- struct{}{}
	s.locked = true
	if s.order.installs != s.installs {
		return errSnapshotOvertaken
	}
	return nil
}

// Release implements raft.FSMSnapshot.
func (s *orderedSnapshot) Release() {
	if s.locked {
		<-s.order.ending
	}
	s.FSMSnapshot.Release()
}

// orderedFSM applies a snapshotOrder to the state.
type orderedFSM struct {
	countingFSM
	order *snapshotOrder
}

// Snapshot implements raft.FSM.
func (f orderedFSM) Snapshot() (raft.FSMSnapshot, error) {
	own, err := f.countingFSM.Snapshot()
	if err != nil {
		return nil, err
	}
	return f.order.begin(own), nil
}

// Restore implements raft.FSM.
func (f orderedFSM) Restore(source io.ReadCloser) error {
	f.order.overtake()
	return f.countingFSM.Restore(source)
}
