package raftfsm

import (
	"os"
	"path/filepath"
	"syscall"
)

// Storage describes the disk space that the state takes.
type Storage struct {
	// LSMBytes is the size of the tables, and ValueLogBytes that of the value log. See [FSM.Size].
	LSMBytes, ValueLogBytes int64
	Tables                  int
}

// Storage returns the figures of the database in use, or zeros once the FSM is closed.
func (f *FSM) Storage() Storage {
	h, err := f.acquire()
	if err != nil {
		return Storage{}
	}
	defer h.release()
	var s Storage
	s.LSMBytes, s.ValueLogBytes = f.Size()
	for _, level := range h.db.Levels() {
		s.Tables += level.NumTables
	}
	return s
}

// Size returns the bytes of the tables and of the value log on disk. It reads the directory, because Badger measures it only
// for its process-wide metrics. The latest changes are in memtables, and do not count.
func (f *FSM) Size() (tables, values int64) {
	h, err := f.acquire()
	if err != nil {
		return 0, 0
	}
	defer h.release()
	entries, _ := os.ReadDir(h.dir) // what was read before an error still counts
	for _, entry := range entries {
		switch filepath.Ext(entry.Name()) {
		case ".sst":
			tables += usedBytes(entry)
		case ".vlog":
			values += usedBytes(entry)
		}
	}
	return tables, values
}

// usedBytes returns the size of a file without its holes, or 0 if a compaction has just removed it.
func usedBytes(entry os.DirEntry) int64 {
	info, err := entry.Info()
	if err != nil {
		return 0
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return min(info.Size(), stat.Blocks*512)
	}
	return info.Size()
}
