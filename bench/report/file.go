package report

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// File is a file that a report is written to after a measurement. It is created beforehand, so that no measurement is
// wasted. It replaces the old file atomically. All methods of a nil File do nothing.
type File struct {
	path string
	file *os.File // nil once it is written or discarded
	// inPlace says that the file cannot be replaced: it is a device, or its directory may not be written.
	inPlace bool
}

// NewFile makes sure that path can be written. It returns nil for "".
func NewFile(path string) (*File, error) {
	if path == "" {
		return nil, nil
	}
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	}
	known, err := os.Stat(path)
	if err == nil && known.IsDir() {
		return nil, fmt.Errorf("%s is a directory", path)
	}
	if err != nil || known.Mode().IsRegular() {
		file, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*.tmp")
		if err == nil {
			return &File{path: path, file: file}, nil
		}
		if known == nil {
			return nil, fmt.Errorf("no report can be written there: %w", err)
		}
	}
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return nil, fmt.Errorf("no report can be written there: %w", err)
	}
	return &File{path: path, file: file, inPlace: true}, nil
}

// Write writes the report. After an error the old file is as it was, unless it could not be replaced.
func (f *File) Write(write func(io.Writer) error) error {
	if f == nil {
		return nil
	}
	defer f.Discard()
	if f.inPlace {
		_ = f.file.Truncate(0) // a device has no length
	}
	err := write(f.file)
	if err == nil && !f.inPlace {
		err = f.file.Chmod(f.mode())
	}
	name := f.file.Name()
	if err = errors.Join(err, f.file.Close()); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	if f.inPlace {
		f.file = nil
		return nil
	}
	if err := os.Rename(name, f.path); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	f.file = nil
	return nil
}

// mode is that of the file that is replaced, or what others may read.
func (f *File) mode() os.FileMode {
	if known, err := os.Stat(f.path); err == nil {
		return known.Mode().Perm()
	}
	return 0o644
}

// Discard removes what was not written.
func (f *File) Discard() {
	if f == nil || f.file == nil {
		return
	}
	f.file.Close()
	if !f.inPlace {
		os.Remove(f.file.Name())
	}
	f.file = nil
}
