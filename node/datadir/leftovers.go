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

// RemoveLeftovers removes what a crash, or a full disk, left of files in the making. It comes before the look at the free space: on a disk
// that filled up that way the node could not start otherwise. What is left of a restore is also everybody's names and hashes, in the clear.
func (d *Dir) RemoveLeftovers() error {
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
