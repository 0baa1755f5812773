// Package durable replaces files so that a crash leaves either the old content or the new.
//
// Start with [WriteFile], or with [Replace] to stream the content. If they return nil, the new content survives a power cut. After
// an error, the file may have either content. A crash can leave the temporary file behind.
//
// Writes that were not synced survive the end of a process, but may be lost in a reboot. [BootID] tells the two cases apart.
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
	return Sync(filepath.Dir(path))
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

// Sync flushes the file or directory at path to disk. For a directory, that makes its new and removed names durable.
func Sync(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}
