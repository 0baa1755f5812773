package clock

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

// The high-water mark in the file is ahead of the clock at every decision; a torn copy leaves the one before.
func TestMark_TornWrite(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m, fresh, err := OpenHighWater(dir)
	if err != nil || !fresh {
		t.Fatalf("fresh %v, %v", fresh, err)
	}
	for i := range int64(5) {
		if err := m.Write(3, &History{Epochs: []Epoch{{To: 1000 + i, Boot: 7}}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, HighWaterName)
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	copy(data[copyStride*1+20:], "garbage!") // generation 5 is the newest, at 1
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	m, fresh, err = OpenHighWater(dir)
	if err != nil || fresh || m.Inc != 3 || !slices.Equal(m.Past, []Epoch{{To: 1003, Boot: 7}}) {
		t.Fatalf("fresh %v, incarnation %d, %+v, %v; want the copy before the torn one", fresh, m.Inc, m.Past, err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}

// A child process shares its parent's files, and so their locks, until it runs its own program.
func TestMark_OpensAgainWhileAChildHasTheFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m, _, err := OpenHighWater(dir)
	if err != nil {
		t.Fatal(err)
	}
	inherited, err := syscall.Dup(int(m.f.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(inherited)
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	again, _, err := OpenHighWater(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := again.Close(); err != nil {
		t.Fatal(err)
	}
}
