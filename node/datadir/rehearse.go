package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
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
	// The copy belongs to this process, so work would not notice a file that it cannot change in the original.
	if err := CheckAccess(path); err != nil {
		return err
	}
	scratch := filepath.Join(path, rehearsalDir)
	if err := os.RemoveAll(scratch); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	if err := copyFiles(ctx, path, scratch, slices.Concat(facts, []string{RaftDir, StateDir})...); err != nil {
		return fmt.Errorf("make a temporary copy of the log and the state: %w", err)
	}
	if err := work(scratch); err != nil {
		return ReplacePath(err, scratch, path)
	}
	return context.Cause(ctx)
}

// ReplacePath returns an error that wraps err. Its text names the path that the operator knows instead of the one that was used.
func ReplacePath(err error, used, known string) error {
	return &rewordedError{err, strings.ReplaceAll(err.Error(), used, filepath.Clean(known))}
}

// rewordedError is an error with another text.
type rewordedError struct {
	cause error
	text  string
}

func (e *rewordedError) Error() string { return e.text }
func (e *rewordedError) Unwrap() error { return e.cause }
