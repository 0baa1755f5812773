package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// divergedFile exists while a majority has other contents than this node. Its text is only for people.
const divergedFile = "diverged.json"

// Diverged reports whether the directory is marked as having other contents than a majority of the voters.
func (d *Dir) Diverged() (bool, error) {
	_, err := os.Stat(filepath.Join(d.path, divergedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// SetDiverged marks the directory. index is the entry at which the contents were compared.
// It and ClearDiverged may run concurrently with other methods, but not with each other.
func (d *Dir) SetDiverged(index uint64) error {
	return d.write(divergedFile, &struct {
		Version int    `json:"version"`
		Index   uint64 `json:"index"`
	}{1, index})
}

// ClearDiverged undoes SetDiverged.
func (d *Dir) ClearDiverged() error {
	if err := d.remove(divergedFile); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
