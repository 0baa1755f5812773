package consensus

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/hashicorp/raft"

	"sluice/node/datadir"
)

// The files of a snapshot. Raft's metadata has no checksum, although it may hold the node's only list of the voters. So the
// store keeps a copy with a checksum beside it.
const (
	contentFile  = "state.bin"
	metaFile     = "meta.json"
	metaCopyFile = "meta.copy"
)

// snapshotName is the name of a snapshot's directory, and the numbers in that name.
type snapshotName struct {
	id          string
	term, index uint64
}

// parseSnapshotName reports false for anything but the name of a complete snapshot.
func parseSnapshotName(id string) (snapshotName, bool) {
	name := snapshotName{id: id}
	var millis int64
	_, err := fmt.Sscanf(id, "%d-%d-%d", &name.term, &name.index, &millis)
	return name, err == nil && id == fmt.Sprintf("%d-%d-%d", name.term, name.index, millis)
}

// names lists the snapshots in Raft's order, the newest first. Unlike Raft, it includes those with damaged metadata.
func (s *Snapshots) names() (names []snapshotName, err error) {
	entries, err := os.ReadDir(s.dir)
	for _, entry := range entries {
		if name, ok := parseSnapshotName(entry.Name()); ok && entry.IsDir() {
			names = append(names, name)
		}
	}
	slices.SortFunc(names, func(a, b snapshotName) int {
		return cmp.Or(cmp.Compare(b.term, a.term), cmp.Compare(b.index, a.index), cmp.Compare(b.id, a.id))
	})
	return names, err
}

// repairAll calls repairMeta for every snapshot. The caller holds s.mu.
func (s *Snapshots) repairAll() {
	names, err := s.names()
	for _, name := range names {
		_, failed := s.repairMeta(name)
		err = errors.Join(err, failed)
	}
	if err != nil {
		s.log.Warn("metadata of snapshots not checked", "error", err)
	}
}

// repairMeta restores a snapshot's metadata from the copy, or writes the copy. It reports false if both files are unusable.
func (s *Snapshots) repairMeta(name snapshotName) (intact bool, err error) {
	metaPath, copyPath := filepath.Join(s.dir, name.id, metaFile), filepath.Join(s.dir, name.id, metaCopyFile)
	meta, metaErr := os.ReadFile(metaPath)
	copied, copyErr := os.ReadFile(copyPath)
	if err := errors.Join(unlessDamage(metaErr), unlessDamage(copyErr)); err != nil {
		return false, err
	}
	switch original, ok := datadir.CutChecksum(copied); {
	case ok && bytes.Equal(original, meta):
	case ok:
		s.log.Warn("rebuilding a damaged file", "path", metaPath)
		err = datadir.ReplaceFile(metaPath, original)
	case name.fits(meta):
		err = datadir.ReplaceFile(copyPath, datadir.AddChecksum(meta))
	default:
		return false, nil
	}
	return err == nil, err
}

// fits reports whether text can be the metadata of this snapshot.
func (n snapshotName) fits(text []byte) bool {
	var meta raft.SnapshotMeta
	return json.Unmarshal(text, &meta) == nil && meta.Version == raft.SnapshotVersionMax &&
		n == snapshotName{meta.ID, meta.Term, meta.Index} && len(meta.Configuration.Servers) > 0
}

// unlessDamage returns the error of a read if it says nothing about the file's content, such as a missing permission.
func unlessDamage(err error) error {
	if _, system := errors.AsType[syscall.Errno](err); !system || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EIO) {
		return nil
	}
	return err
}
