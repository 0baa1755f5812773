package datadir

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// rehearsalDir holds the copy of [Rehearse]. It lies in the data directory, because that is private, writable and of the right size.
const rehearsalDir = "rehearsal"

// Rehearse calls work with the path of a temporary copy of a stopped node's log, state and JSON files. The directory at path stays as it
// is. Opening the original would not do: each store repairs or rewrites its files when it is opened.
//
// Errors include [ErrDataDirInUse], the cause of ctx, and that of work, whose text then names path instead of the copy.
func Rehearse(ctx context.Context, path string, work func(scratch string) error) (err error) {
	switch lock, err := os.OpenFile(filepath.Join(path, lockFile), os.O_RDWR, 0); {
	case errors.Is(err, fs.ErrNotExist): // no process has the directory open
	case err != nil:
		return fmt.Errorf("open lock file: %w", err)
	default:
		defer lock.Close()
		if err := lockDir(lock, path); err != nil {
			return err
		}
	}
	release := keepOwner(path) // a killed process leaves the copy behind, and the node must be able to remove it
	defer func() { err = errors.Join(err, release()) }()
	scratch := filepath.Join(path, rehearsalDir)
	if err := os.RemoveAll(scratch); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	if err := copyForRehearsal(ctx, path, scratch); err != nil {
		return fmt.Errorf("make a temporary copy of the log and the state: %w", err)
	}
	if err := work(scratch); err != nil {
		return &rewordedError{err, strings.ReplaceAll(err.Error(), scratch, filepath.Clean(path))}
	}
	return context.Cause(ctx)
}

// rewordedError is an error with another text.
type rewordedError struct {
	cause error
	text  string
}

func (e *rewordedError) Error() string { return e.text }
func (e *rewordedError) Unwrap() error { return e.cause }

func copyForRehearsal(ctx context.Context, from, to string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	copyOne := func(name string, entry fs.DirEntry, err error) error {
		switch {
		case filepath.Base(name) == "lost+found": // a store may have its own volume
			return fs.SkipDir
		case err != nil:
			return err
		case entry.IsDir():
			return os.Mkdir(filepath.Join(to, name), 0o700)
		}
		return copySparse(ctx, filepath.Join(from, name), filepath.Join(to, name))
	}
	for _, e := range entries {
		if name := e.Name(); name == RaftDir || name == StateDir || filepath.Ext(name) == ".json" {
			if err := fs.WalkDir(os.DirFS(from), name, copyOne); err != nil { // unlike filepath.WalkDir, it follows name if that is a link
				return err
			}
		}
	}
	return nil
}

// copySparse copies a file, with holes in place of zeros. The stores' files are mostly reserved space. A hard link would not do,
// because Badger truncates a table before it deletes it.
func copySparse(ctx context.Context, from, to string) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	const blockSize = 256 << 10
	block, zeros := make([]byte, blockSize), make([]byte, blockSize)
	for size := int64(0); ctx.Err() == nil; {
		n, err := in.Read(block)
		if errors.Is(err, io.EOF) {
			return out.Truncate(size)
		}
		if err == nil && !bytes.Equal(block[:n], zeros[:n]) {
			_, err = out.WriteAt(block[:n], size)
		}
		if err != nil {
			return err
		}
		size += int64(n)
	}
	return context.Cause(ctx)
}
