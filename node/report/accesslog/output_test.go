package accesslog

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// The nodes of `sluice dev` can share a file. After a rotation, some open it while others are in the middle of a write.
func TestOutput_SharedFileGetsOnlyTheLines(t *testing.T) {
	const nodes, writes = 3, 40
	path := filepath.Join(t.TempDir(), "access.log")
	lines := bytes.Repeat([]byte(`{"status":200}`+"\n"), 20_000)
	var all sync.WaitGroup
	for range nodes {
		all.Go(func() {
			for range writes {
				out := output{path: path, room: ampleRoom}
				if _, err := out.write(lines); err != nil {
					t.Error(err)
				}
				out.close()
			}
		})
	}
	all.Wait()
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if want := bytes.Repeat(lines, nodes*writes); !bytes.Equal(got, want) {
		t.Errorf("got %d bytes with %d empty lines, want %d bytes", len(got), bytes.Count(got, []byte("\n\n")), len(want))
	}
}
