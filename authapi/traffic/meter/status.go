package meter

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"sluice/raftfsm/state"
)

// statusFile holds a savedStatus. It is shorter than a sector and is written in place, so that works on a full disk too.
const statusFile = "status-1"

// savedStatus is what a process leaves for the next one. Times are Unix milliseconds.
type savedStatus struct {
	Boot      [sha256.Size]byte // the hash of the machine's boot id; zero once the journal is closed and on the disk
	SyncedAt  int64             // earlier counts are on the disk
	PowerLoss span
	Lost      span // requests that had no room, or whose counts were damaged
}

// span is a gap that the cluster does not know yet. The zero value is none.
type span struct{ From, Until int64 }

func (s *span) widen(from, until int64) {
	if *s == (span{}) {
		s.From = from
	}
	s.From = min(s.From, from)
	s.Until = max(s.Until, until)
}

// status remembers when counts were lost, until the cluster knows it. The zero value is only in memory.
type status struct {
	mu    sync.Mutex // guards what follows
	file  *os.File
	saved savedStatus
}

// open reads the file in dir. It reports whether the machine has stopped while the previous process had the journal open.
func (s *status) open(dir, boot string, now time.Time) (powerLoss bool, err error) {
	s.file, err = os.OpenFile(filepath.Join(dir, statusFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return false, err
	}
	info, err := s.file.Stat()
	if err == nil && info.Size() >= int64(binary.Size(s.saved)) {
		err = binary.Read(s.file, binary.LittleEndian, &s.saved)
	}
	if err != nil {
		return false, err
	}
	hash := sha256.Sum256([]byte(boot))
	leftOpen := s.saved.Boot != [sha256.Size]byte{}
	mayHaveRebooted := s.saved.Boot != hash || boot == ""
	powerLoss = leftOpen && mayHaveRebooted
	if powerLoss {
		s.saved.PowerLoss.widen(s.saved.SyncedAt, now.UnixMilli())
	}
	s.saved.Boot = hash
	return powerLoss, nil
}

func (s *status) saveLocked() error {
	if s.file == nil {
		return nil
	}
	data, err := binary.Append(nil, binary.LittleEndian, &s.saved)
	if err == nil {
		_, err = s.file.WriteAt(data, 0)
	}
	return err
}

// synced notes that the counts before now are on the disk. It must not overlap with close.
func (s *status) synced(now time.Time) error {
	s.mu.Lock()
	s.saved.SyncedAt = now.UnixMilli()
	err := s.saveLocked()
	s.mu.Unlock()
	if err != nil || s.file == nil {
		return err
	}
	return s.file.Sync()
}

// latest returns a time after all requests of a batch. The meter has no clock, but is synced about once a minute.
func (s *status) latest(b batch) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.UnixMilli(max(s.saved.SyncedAt, b.oldest*1000)).Add(2 * time.Minute)
}

// lose notes that a request was not counted. It writes to the file about once a second.
func (s *status) lose(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.saved.Lost
	s.saved.Lost.widen(now.Unix()*1000, now.Unix()*1000+1000)
	if s.saved.Lost != before {
		_ = s.saveLocked() // the next sync tries again, and reports the error
	}
}

// close closes the file. clean means that the whole journal is on the disk.
func (s *status) close(clean bool) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file == nil {
		return nil
	}
	if clean {
		clear(s.saved.Boot[:])
		err = errors.Join(s.saveLocked(), s.file.Sync())
	}
	err = errors.Join(err, s.file.Close())
	s.file = nil
	return err
}

// SendGaps tells the cluster when counts were lost. If none were, it proposes nothing. The cluster must have
// state.UsageLabelsLevel.
func (m *Meter) SendGaps(propose Propose) error {
	s := &m.status
	s.mu.Lock()
	sent := s.saved
	s.mu.Unlock()
	gaps := slices.DeleteFunc([]state.UsageGap{
		{From: sent.PowerLoss.From, Until: sent.PowerLoss.Until, Reason: state.GapPowerLoss},
		{From: sent.Lost.From, Until: sent.Lost.Until, Reason: state.GapCountsLost},
	}, func(g state.UsageGap) bool { return g.Until == 0 })
	if len(gaps) == 0 {
		return nil
	}
	if _, err := propose(state.NoteUsage{Gaps: gaps}); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// The next sync saves this. Sending a gap again does no harm.
	s.saved.PowerLoss = span{}
	if s.saved.Lost == sent.Lost { // otherwise more was lost during the proposal, and the wider gap must still be sent
		s.saved.Lost = span{}
	}
	return nil
}
