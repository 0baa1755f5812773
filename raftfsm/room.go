package raftfsm

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/dgraph-io/badger/v4"
)

const (
	memtableSize = 16 << 20
	// memtableReserve is what a memtable's log may grow to: its size and the largest transaction on top.
	memtableReserve = memtableSize + memtableSize/4
	// memtableLook is how many bytes are written before memtables are looked for that are not reserved yet. Less than one fills.
	memtableLook = 1 << 20
)

// room waits for disk space, and returns false if Config.Room gives up.
func (f *FSM) room() bool {
	if f.config.Room == nil || f.config.Room() {
		return true
	}
	f.failed.Store(true) // no snapshot either: Raft believes that the entries were applied
	return false
}

// reserveMemtables allocates the blocks of the memtables' logs. They are sparse mapped files, and the first store to a page
// without a block on a full disk ends the process by SIGBUS. If the allocation fails, only Config.Room protects the process.
func (f *FSM) reserveMemtables(dir string) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		f.logger.Warn("memtables not reserved", "error", err)
		return
	}
	for _, entry := range entries {
		if !strings.HasSuffix(entry.Name(), ".mem") {
			continue
		}
		if err := reserveFile(filepath.Join(dir, entry.Name()), memtableReserve); err != nil && !os.IsNotExist(err) {
			f.logger.Debug("memtable not reserved", "file", entry.Name(), "error", err)
		}
	}
}

// CollectValueLog asks Badger to rewrite a value log file that is mostly garbage, and reports whether it did. The value log
// holds only values above 1 MiB, which only older versions wrote.
func (f *FSM) CollectValueLog() (rewritten bool, err error) {
	h, err := f.acquire()
	if err != nil {
		return false, err
	}
	defer h.release()
	err = h.db.RunValueLogGC(0.5)
	if errors.Is(err, badger.ErrNoRewrite) || errors.Is(err, badger.ErrRejected) {
		return false, nil
	}
	return err == nil, err
}
