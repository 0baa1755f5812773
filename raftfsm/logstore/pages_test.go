package logstore_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"sluice/raftfsm/logstore"
)

// Whichever page is damaged, Open does not panic. It refuses the file, or the page was free.
func TestOpen_EachPageDamaged(t *testing.T) {
	t.Parallel()
	config := logstore.Config{Path: filepath.Join(t.TempDir(), "log.db")}
	s, err := logstore.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	var logs []*raft.Log
	for i := range uint64(100) {
		logs = append(logs, &raft.Log{Index: i + 1, Term: 1, Data: bytes.Repeat([]byte{7}, 200)})
	}
	logs[50].Data = bytes.Repeat([]byte{7}, os.Getpagesize())
	if err := errors.Join(s.StoreLogs(logs), s.Close()); err != nil {
		t.Fatal(err)
	}
	file, err := os.ReadFile(config.Path)
	if err != nil {
		t.Fatal(err)
	}
	flipped := func(at int) []byte {
		data := bytes.Clone(file)
		data[at] ^= 0x40
		return data
	}
	for page := 0; page < len(bytes.TrimRight(file, "\x00")); page += os.Getpagesize() {
		for kind, data := range map[string][]byte{
			"cut off": file[:page+100], "id": flipped(page), "type": flipped(page + 8), "count": flipped(page + 10),
			"length": flipped(page + 14), "first element": flipped(page + 23),
		} {
			if err := os.WriteFile(config.Path, data, 0o600); err != nil {
				t.Fatal(err)
			}
			s, err := logstore.Open(config)
			if errors.Is(err, logstore.ErrCorrupt) {
				continue
			}
			if err != nil {
				t.Fatalf("page at %d, %s: %v, want ErrCorrupt", page, kind, err)
			}
			for _, entry := range logs {
				err = errors.Join(err, s.GetLog(entry.Index, new(raft.Log)))
			}
			if err := errors.Join(err, s.Close()); err != nil {
				t.Errorf("page at %d, %s: the file was accepted: %v", page, kind, err)
			}
		}
	}
}
