package durable_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"sluice/limiter/base/durable"
)

func TestReplace_AFailureLeavesOnlyTheOldFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	if err := durable.WriteFile(path, ".new", []byte("old")); err != nil {
		t.Fatal(err)
	}
	file, err := os.CreateTemp(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	if err := durable.Replace(path, file, func() error { return io.ErrShortWrite }); !errors.Is(err, io.ErrShortWrite) {
		t.Errorf("got %v, want the error of the write", err)
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "old" {
		t.Errorf("the file has %q, %v", got, err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
		t.Errorf("the directory has %v, %v", left, err)
	}
}
