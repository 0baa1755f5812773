package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"sluice/raftfsm"
)

// RemoveLeftovers removes unfinished files after a crash or a full disk. Call it before checking free space, because these
// files may be what fills the disk. The leftovers of a restore also hold all users' names and hashes unencrypted.
func (d *Dir) RemoveLeftovers() error {
	_ = os.RemoveAll(filepath.Join(d.path, rehearsalDir)) // it may be root's, and must not keep the node from starting
	err := raftfsm.RemoveUnfinished(filepath.Join(d.path, StateDir))
	for _, left := range []struct{ dir, prefix, suffix string }{
		{"", RestoreDir, RestoreDir},
		{"", "before-recovery-", partialSuffix},
		{RaftDir, "log.db", ".new"},
		{filepath.Join(RaftDir, "snapshots"), "", ".tmp"}, // Raft's store skips them and keeps them
	} {
		entries, readErr := os.ReadDir(filepath.Join(d.path, left.dir))
		if !errors.Is(readErr, fs.ErrNotExist) {
			err = errors.Join(err, readErr)
		}
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), left.prefix) && strings.HasSuffix(e.Name(), left.suffix) {
				err = errors.Join(err, os.RemoveAll(filepath.Join(d.path, left.dir, e.Name())))
			}
		}
	}
	if err != nil {
		return fmt.Errorf("remove unfinished files: %w", err)
	}
	return nil
}
