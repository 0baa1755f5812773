package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"sluice/raftfsm"
)

const (
	commitFileName = "committed"
	commitFileSize = 8 + 8 + 4 // index, term, checksum
	// rebuiltOffset is that of one more byte, which releases up to 0.10.0 ignore: see noteRebuilt.
	rebuiltOffset = commitFileSize
	// commitSyncPause limits the syncs of the file, which share a disk with those of the log.
	commitSyncPause = 100 * time.Millisecond
	replayBatch     = 256
)

// commitFile names the last entry that this node knows to be committed. After a power cut, the state is rebuilt from the log. Raft
// applies nothing until a leader says how much of the log is committed, so a node without a leader needs this file.
//
// Raft's own RestoreCommittedLogs does not fit. It stores the index only with the next append, which never comes once the majority
// is lost. It also skips the changes of membership among the entries that it replays.
type commitFile struct {
	file    *os.File
	log     *slog.Logger
	written chan struct{}
	warning sync.Once
}

func openCommitFile(dir string, log *slog.Logger) (*commitFile, error) {
	file, err := os.OpenFile(filepath.Join(dir, commitFileName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the commit index: %w", err)
	}
	return &commitFile{file: file, log: log, written: make(chan struct{}, 1)}, nil
}

// write records a committed entry. It does not wait for the disk.
func (c *commitFile) write(entry *raft.Log) {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, rebuiltOffset+1), entry.Index)
	b = binary.BigEndian.AppendUint64(b, entry.Term)
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	_, err := c.file.WriteAt(append(b, 0), 0) // ends the mark of noteRebuilt
	c.warn(err)
	select {
	case c.written <- struct{}{}:
	default:
	}
}

// read returns the recorded entry. ok is false if the file is empty or damaged.
func (c *commitFile) read() (last lastEntry, ok bool) {
	var b [commitFileSize]byte
	if _, err := c.file.ReadAt(b[:], 0); err != nil || crc32.ChecksumIEEE(b[:16]) != binary.BigEndian.Uint32(b[16:]) {
		return lastEntry{}, false
	}
	return lastEntry{index: binary.BigEndian.Uint64(b[:]), term: binary.BigEndian.Uint64(b[8:])}, true
}

// noteRebuilt reports whether the state is rebuilt now, or was at an earlier start and has had no entry from a leader since. The
// recorded entry may be an old one. Without this mark, a second start would take the replayed state for one that has survived.
// The mark needs no sync, because a power cut discards that state too.
func (c *commitFile) noteRebuilt(now bool) bool {
	mark := []byte{1}
	if now {
		_, err := c.file.WriteAt(mark, rebuiltOffset)
		c.warn(err)
		return true
	}
	_, err := c.file.ReadAt(mark, rebuiltOffset)
	return err == nil && mark[0] != 0
}

// keepSynced syncs the file after writes, until stop is closed.
func (c *commitFile) keepSynced(stop <-chan struct{}) {
	for {
		select {
		case <-c.written:
			c.warn(c.file.Sync())
			time.Sleep(commitSyncPause)
		case <-stop:
			return
		}
	}
}

func (c *commitFile) warn(err error) {
	if err != nil {
		c.warning.Do(func() {
			c.log.Warn("commit index not stored: after a power cut, this node lacks later changes until it has a leader", "error", err)
		})
	}
}

// replay brings the state up to the recorded entry, before Raft runs. After an error, the state may lack entries that this node
// had applied. Raft can still continue from that state.
func (c *commitFile) replay(fsm *raftfsm.FSM, logs raft.LogStore, snaps raft.SnapshotStore) error {
	_, snapshot, err := StoredState(logs, snaps)
	if err != nil {
		return err
	}
	applied := fsm.AppliedIndex()
	last, ok := c.read()
	if !ok && applied <= snapshot { // a state beyond the snapshot has survived the stop, and needs no record
		return errors.New("the commit index is missing or damaged")
	}
	if applied < snapshot {
		if err := restoreNewest(fsm, snaps); err != nil {
			return fmt.Errorf("restore the snapshot: %w", err)
		}
		applied = snapshot
	}
	if last.index <= applied {
		return nil
	}
	// If index and term match, so do all earlier entries.
	var entry raft.Log
	if err := logs.GetLog(last.index, &entry); err != nil || entry.Term != last.term {
		return fmt.Errorf("the log is missing the committed entry %d of term %d", last.index, last.term)
	}
	return applyRange(fsm, logs, applied+1, last.index)
}

// restoreNewest replaces the state with the newest snapshot, if there is one.
func restoreNewest(fsm *raftfsm.FSM, snaps raft.SnapshotStore) error {
	list, err := snaps.List()
	if err != nil || len(list) == 0 {
		return err
	}
	_, source, err := snaps.Open(list[0].ID)
	if err != nil {
		return err
	}
	defer source.Close()
	return fsm.Restore(source)
}

// applyRange applies the entries from first to last, inclusive. Like Raft, it passes on only commands and configurations.
func applyRange(fsm *raftfsm.FSM, logs raft.LogStore, first, last uint64) error {
	var batch []*raft.Log
	for index := first; index <= last; index++ {
		entry := new(raft.Log)
		if err := logs.GetLog(index, entry); err != nil {
			return fmt.Errorf("read entry %d: %w", index, err)
		}
		if entry.Type == raft.LogCommand || entry.Type == raft.LogConfiguration {
			batch = append(batch, entry)
		}
		if len(batch) == replayBatch || index == last && len(batch) > 0 {
			if err, failed := fsm.ApplyBatch(batch)[0].(error); failed {
				return err
			}
			batch = batch[:0]
		}
	}
	return nil
}

// recordingFSM records each batch in the commit file before it applies the batch. Raft calls only ApplyBatch of a BatchingFSM.
type recordingFSM struct {
	measuredFSM
	commits *commitFile
}

// ApplyBatch implements raft.BatchingFSM.
func (f recordingFSM) ApplyBatch(entries []*raft.Log) []any {
	// After a start, Raft hands over entries that the state already has.
	if last := entries[len(entries)-1]; last.Index > f.AppliedIndex() {
		f.commits.write(last)
	}
	return f.measuredFSM.ApplyBatch(entries)
}
