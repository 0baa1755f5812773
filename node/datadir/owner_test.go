package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
)

var service = Owner{UID: 61001, GID: 61002}

func succeed(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// serviceDir returns an empty directory of the user service.
func serviceDir(t *testing.T) string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can give files to other users")
	}
	path := t.TempDir()
	succeed(t, os.Chown(path, service.UID, service.GID))
	return path
}

func openNow(t *testing.T, path string) *Dir {
	t.Helper()
	d, err := Open(path, time.Now())
	succeed(t, err)
	t.Cleanup(func() { d.Close() })
	return d
}

// allOwnedBy returns an error for the first file at or below path that has another owner.
func allOwnedBy(path string, want Owner) error {
	return filepath.Walk(path, func(name string, info fs.FileInfo, err error) error {
		if err == nil && ownerOf(info) != want {
			return fmt.Errorf("%s belongs to %v, want %v", name, ownerOf(info), want)
		}
		return err
	})
}

func TestClose_GivesRootsFilesToTheOwner(t *testing.T) {
	t.Parallel()
	for seed := range uint64(10) {
		path, random := serviceDir(t), rand.New(rand.NewPCG(seed, 0))
		d, dirs := openNow(t, path), []string{path}
		for i := range 30 {
			name := filepath.Join(dirs[random.IntN(len(dirs))], fmt.Sprint(i))
			if random.IntN(3) == 0 {
				succeed(t, os.Mkdir(name, 0o700))
				dirs = append(dirs, name)
			} else {
				succeed(t, os.WriteFile(name, nil, 0o600))
			}
		}
		if err := errors.Join(d.Close(), allOwnedBy(path, service)); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

func TestOpen_RefusalLeavesNoFileOfRoot(t *testing.T) {
	t.Parallel()
	path := serviceDir(t)
	d := openNow(t, path)
	succeed(t, d.SetLeft("", time.Now()), d.Close(), os.Remove(filepath.Join(path, lockFile)))
	if _, err := Open(path, time.Now()); !errors.Is(err, ErrLeft) {
		t.Fatalf("got %v, want ErrLeft", err)
	}
	succeed(t, allOwnedBy(path, service))
}

func TestOpen_PreparesForAKill(t *testing.T) {
	t.Parallel()
	path := serviceDir(t)
	state, err := openNow(t, path).Sub(StateDir)
	succeed(t, err, os.WriteFile(filepath.Join(state, "table"), nil, 0o600))
	longtest.WaitFor(t, time.Minute, "the owner gets the files of a running node", func() error {
		return errors.Join(allOwnedBy(state, service), allOwnedBy(filepath.Join(path, IdentityFile), service))
	})
	info, err := os.Stat(path)
	succeed(t, err)
	if got := ownerOf(info); got != (Owner{UID: service.UID}) {
		t.Errorf("the open directory belongs to %v, want root's group, which makes systemd repair it", got)
	}
	if got, _ := OwnerOf(path); got != service {
		t.Errorf("the owner is %v, want %v", got, service)
	}
}

func TestClose_FindsTheOwnerOfRootsVolume(t *testing.T) {
	t.Parallel()
	path := serviceDir(t)
	succeed(t, openNow(t, path).Close(), os.Chown(path, 0, 0))
	d := openNow(t, path)
	_, err := d.NextIncarnation()
	succeed(t, err, d.Close(), allOwnedBy(path, service))
}

func TestClose_FollowsOnlyLinksToTheOwnersStores(t *testing.T) {
	t.Parallel()
	path, store, private := serviceDir(t), serviceDir(t), t.TempDir()
	key := filepath.Join(private, "key")
	succeed(t, os.Chown(private, 0, 0), os.WriteFile(key, nil, 0o600), os.Chown(key, 0, 0))
	d := openNow(t, path)
	succeed(t, os.Symlink(store, filepath.Join(path, RaftDir)), os.WriteFile(filepath.Join(store, "log.db"), nil, 0o600))
	succeed(t, os.Symlink(private, filepath.Join(path, StateDir)), os.Symlink(key, filepath.Join(path, "soft")))
	succeed(t, os.Link(key, filepath.Join(path, "hard")))
	succeed(t, d.Close(), allOwnedBy(store, service), allOwnedBy(private, Owner{}))
}
