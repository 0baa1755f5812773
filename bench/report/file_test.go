package report

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, path := range []string{filepath.Join(dir, "none", "x.json"), dir} {
		if f, err := NewFile(path); err == nil {
			f.Discard()
			t.Errorf("%s: no error before the measurement", path)
		}
	}
	path := filepath.Join(dir, "x.json")
	text := func(s string) func(io.Writer) error {
		return func(w io.Writer) error { _, err := io.WriteString(w, s); return err }
	}
	write := func(write func(io.Writer) error) error {
		f, err := NewFile(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Discard()
		return f.Write(write)
	}
	if err := write(text("old")); err != nil {
		t.Fatal(err)
	}
	full := errors.New("no space left")
	if err := write(func(w io.Writer) error { return errors.Join(text("ne")(w), full) }); !errors.Is(err, full) {
		t.Errorf("got %v", err)
	}
	unused, err := NewFile(path)
	if err != nil {
		t.Fatal(err)
	}
	unused.Discard()
	got, err := os.ReadFile(path)
	if entries, _ := os.ReadDir(dir); err != nil || string(got) != "old" || len(entries) != 1 {
		t.Errorf("%v: the old report is %q, and the directory holds %v", err, got, entries)
	}
	link := filepath.Join(dir, "link")
	if err := os.Symlink(path, link); err != nil {
		t.Fatal(err)
	}
	for _, to := range []string{link, os.DevNull} {
		f, err := NewFile(to)
		if err != nil {
			t.Fatal(err)
		}
		if err := f.Write(text("new")); err != nil {
			t.Error(err)
		}
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "new" {
		t.Errorf("%v: through the link the report is %q", err, got)
	}
	if known, err := os.Stat(os.DevNull); err != nil || known.Mode().IsRegular() {
		t.Errorf("%s was replaced: %v", os.DevNull, err)
	}
	var none *File
	none.Discard()
	if err := none.Write(text("x")); err != nil {
		t.Error(err)
	}
}
