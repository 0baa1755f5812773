package raftfsm_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
)

// fileOf finds the only file of a state with an ending that holds something.
func fileOf(t *testing.T, dir, ending string) string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "db-*", "*"+ending))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no %s in %s: %v", ending, dir, err)
	}
	return paths[0]
}

// zero overwrites up to a page of a file at an offset; false if all of it is zero already.
func zero(t *testing.T, path string, at int64) bool {
	t.Helper()
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	page := make([]byte, 4096)
	n, _ := file.ReadAt(page, at)
	if len(strings.Trim(string(page[:n]), "\x00")) == 0 {
		return false
	}
	if _, err := file.WriteAt(make([]byte, n), at); err != nil {
		t.Fatal(err)
	}
	return true
}

// opensDamaged wants a copy of a state with a zero page to be refused by the name of the file.
func opensDamaged(t *testing.T, dir, ending string, at int64) {
	t.Helper()
	damaged := filepath.Join(t.TempDir(), "state")
	if err := os.CopyFS(damaged, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	path := fileOf(t, damaged, ending)
	if !zero(t, path, at) {
		return
	}
	f, err := raftfsm.Open(raftfsm.Config{Dir: damaged, Logger: fsmtest.Quiet()})
	if err == nil {
		f.Close()
	}
	if !errors.Is(err, raftfsm.ErrDamaged) || !strings.Contains(err.Error(), path) {
		t.Errorf("a zero page at %d of %s: %v", at, filepath.Base(path), err)
	}
	os.RemoveAll(damaged)
}

// A state of which a page is damaged is refused: what Badger cannot read would look as if it had never been there.
func TestOpen_Damaged_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "state")
	f := fsmtest.Open(t, dir)
	for i := range 400 {
		f.Register(fmt.Sprintf("user%d", i))
	}
	// As a killed process leaves it: all is in the log of a memtable.
	killed := filepath.Join(t.TempDir(), "state")
	if err := os.CopyFS(killed, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	for _, at := range []int64{0, 4096, 64 << 10} {
		opensDamaged(t, killed, ".mem", at)
	}
	if err := f.FSM.Close(); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(fileOf(t, dir, ".sst"))
	if err != nil {
		t.Fatal(err)
	}
	for at := int64(0); at < info.Size(); at += 4096 {
		opensDamaged(t, dir, ".sst", at)
	}
	opensDamaged(t, dir, "MANIFEST", 0)
	opensDamaged(t, dir, "MANIFEST", 20)
	opensDamaged(t, dir, "KEYREGISTRY", 0)
	for _, ending := range []string{".sst", "MANIFEST"} { // gone altogether
		without := filepath.Join(t.TempDir(), "state")
		if err := os.CopyFS(without, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		path := fileOf(t, without, ending)
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		f, err := raftfsm.Open(raftfsm.Config{Dir: without, Logger: fsmtest.Quiet()})
		if err == nil {
			f.Close()
		}
		if !errors.Is(err, raftfsm.ErrDamaged) || !strings.Contains(err.Error(), path) {
			t.Errorf("without %s: %v", filepath.Base(path), err)
		}
	}

	// Damage while it is open is found before anything is made of it.
	f = fsmtest.Open(t, dir)
	if !zero(t, fileOf(t, dir, ".sst"), 8192) {
		t.Fatal("nothing damaged")
	}
	snapshot, err := f.FSM.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Release()
	var s fsmtest.Sink
	if err := snapshot.Persist(&s); !errors.Is(err, raftfsm.ErrDamaged) || !s.Cancelled || s.Len() > 0 {
		t.Errorf("a snapshot of a damaged state: %v, %d bytes", err, s.Len())
	}
	if err := f.Fatal(); !errors.Is(err, raftfsm.ErrDamaged) {
		t.Errorf("the process goes on: %v", err)
	}
}
