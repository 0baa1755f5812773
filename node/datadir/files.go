package datadir

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"sluice/limiter/base/durable"
)

// This file visits and copies a node's own files. Other files in the directory may be the operator's, and are left alone.

// lostAndFound is root's directory at the top of a volume. The data directory and each store may have their own volume.
const lostAndFound = "lost+found"

var (
	// stores are the subdirectories that an operator may move to another disk, leaving a link.
	stores = []string{RaftDir, StateDir, LimiterDir, UsageDir}
	// facts are the files that this package writes.
	facts = []string{
		IdentityFile, formationFile, memberFile, leftFile, rejoinFile, recoveryFile, divergedFile, signOutsFile, startsFile, callersFile, overriddenConfigFile,
		certificatesFile, lastRunFile, secretsKeyFile,
	}
)

// Stores returns the paths of the stores in a data directory. Each may be missing, or a link to another disk.
func Stores(path string) (paths []string) {
	for _, name := range stores {
		paths = append(paths, filepath.Join(path, name))
	}
	return paths
}

// walk calls visit for each of the names in dir that exists, and for all directories and regular files below them. It follows links,
// as the node does. visit gets names that are relative to dir.
func walk(dir string, names []string, visit func(name string, isDir bool) error) error {
	for _, name := range names {
		if err := walkOne(dir, name, visit); err != nil {
			return err
		}
	}
	return nil
}

func walkOne(dir, name string, visit func(name string, isDir bool) error) error {
	path := filepath.Join(dir, name)
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return unlessGone(err)
	case info.Mode().IsRegular():
		return visit(name, false)
	case !info.IsDir():
		return nil
	}
	if err := visit(name, true); err != nil {
		return err
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return unlessGone(err)
	}
	var names []string
	for _, e := range entries {
		if e.Name() != lostAndFound {
			names = append(names, filepath.Join(name, e.Name()))
		}
	}
	return walk(dir, names, visit)
}

// CheckAccess returns a *[fs.PathError] for the first of a node's files that the process's effective user cannot read and write.
// It changes nothing, and does not disturb a running node.
func CheckAccess(path string) error {
	return walk(path, slices.Concat([]string{lockFile, IssuerDir}, facts, stores), func(name string, isDir bool) error {
		need := uint32(unix.R_OK | unix.W_OK)
		if isDir {
			need |= unix.X_OK
		}
		name = filepath.Join(path, name)
		if err := unlessGone(unix.Faccessat(unix.AT_FDCWD, name, need, unix.AT_EACCESS)); err != nil {
			return &fs.PathError{Op: "read and write", Path: name, Err: err}
		}
		return nil
	})
}

// copyFiles copies the names in from into the new directory to, durably. A link becomes a copy of its target.
func copyFiles(ctx context.Context, from, to string, names ...string) error {
	dirs := []string{to}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	err := walk(from, names, func(name string, isDir bool) error {
		target := filepath.Join(to, name)
		if !isDir {
			return copySparse(ctx, filepath.Join(from, name), target)
		}
		dirs = append(dirs, target)
		return os.Mkdir(target, 0o700)
	})
	for _, dir := range dirs {
		if err == nil {
			err = durable.Sync(dir)
		}
	}
	return err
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
			return errors.Join(out.Truncate(size), out.Sync())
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
