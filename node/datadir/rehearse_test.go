package datadir

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestRehearse_WorksOnACopy(t *testing.T) {
	t.Parallel()
	path, otherDisk := t.TempDir(), t.TempDir()
	d, err := Open(path, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	log, hole := filepath.Join(RaftDir, "log.db"), make([]byte, 1<<20)
	content := bytes.Join([][]byte{nil, []byte("entries"), nil}, hole)
	err = errors.Join(
		os.Symlink(otherDisk, filepath.Join(path, RaftDir)), os.WriteFile(filepath.Join(path, log), content, 0o600),
		d.SetRejoin(nil, false), d.SetLeft("", time.Now()), d.Close(), // so Open deletes the log
	)
	if err != nil {
		t.Fatal(err)
	}
	err = Rehearse(t.Context(), path, func(scratch string) error {
		if copied, err := os.ReadFile(filepath.Join(scratch, log)); err != nil || !bytes.Equal(copied, content) {
			t.Errorf("the copy of the log differs: %d bytes, %v", len(copied), err)
		}
		d, err := Open(scratch, time.Now())
		if err != nil {
			return err
		}
		_, err = os.Stat(filepath.Join(scratch, log))
		return errors.Join(err, d.Close())
	})
	if !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), filepath.Join(path, log)) {
		t.Errorf("got %v, want a missing log under the original's path", err)
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if err := Rehearse(stopped, path, func(string) error { return errors.New("called") }); !errors.Is(err, context.Canceled) {
		t.Errorf("after an interrupt: got %v, want the context's error", err)
	}
	if kept, err := os.ReadFile(filepath.Join(path, log)); err != nil || !bytes.Equal(kept, content) {
		t.Errorf("the log has changed: %d bytes, %v", len(kept), err)
	}
	if _, err := os.Stat(filepath.Join(path, rehearsalDir)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the copy is still there: %v", err)
	}
}
