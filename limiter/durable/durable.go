// Package durable replaces files so that a crash leaves either the old content or the new.
package durable

import (
	"errors"
	"os"
	"path/filepath"
)

// Replace calls write, which fills temporary. Then it syncs that file and renames it to path, which must be in the same
// directory. It always closes the file, and removes it if it could not be renamed.
func Replace(path string, temporary *os.File, write func() error) error {
	err := write()
	if err == nil {
		err = temporary.Sync()
	}
	err = errors.Join(err, temporary.Close())
	if err == nil {
		err = os.Rename(temporary.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temporary.Name()))
	}
	return SyncDir(filepath.Dir(path))
}

// WriteFile replaces path by a file that only its owner can read. The temporary file is named path+suffix.
func WriteFile(path, suffix string, data []byte) error {
	file, err := os.OpenFile(path+suffix, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	return Replace(path, file, func() error {
		_, err := file.Write(data)
		return err
	})
}

// SyncDir makes the new and removed names in a directory durable.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
