package logstore_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"sluice/raftfsm/logstore"
)

func TestStoreLogs_WritesALargeEntryOnce(t *testing.T) {
	t.Parallel()
	var written int64
	config := logstore.Config{Path: filepath.Join(t.TempDir(), "log.db"), Logger: quiet()}
	s, err := logstore.Open(logstore.WithCommit(config, func(tx *bbolt.Tx) error {
		db := tx.DB()
		err := tx.Commit()
		stats := db.Stats()
		written = stats.TxStats.GetPageAlloc()
		return err
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	const count = 10
	size := 8 * os.Getpagesize()
	for i := range uint64(count) {
		if err := s.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: make([]byte, size)}); err != nil {
			t.Fatal(err)
		}
	}
	if each := int(written / count); each < size || each > 2*size {
		t.Errorf("an append of %d bytes wrote %d, want at most twice as many", size, each)
	}
}

func TestStore_EntriesApart(t *testing.T) {
	t.Parallel()
	config := logstore.Config{Path: filepath.Join(t.TempDir(), "log.db"), Logger: quiet()}
	s, err := logstore.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	small := func(index uint64) *raft.Log { return &raft.Log{Index: index, Term: 1, Data: []byte{byte(index)}} }
	large := func(index uint64) *raft.Log {
		return &raft.Log{Index: index, Term: 2, Data: bytes.Repeat([]byte{byte(index)}, 2*os.Getpagesize())}
	}
	want := []*raft.Log{small(3), large(4), large(5)}
	if err := errors.Join(
		s.StoreLogs([]*raft.Log{large(1), small(2), large(3), small(4), large(5), large(6), small(7)}),
		s.StoreLogs(want), // each replaces an entry
		s.DeleteRange(1, 2), s.DeleteRange(6, 7), s.Close(),
	); err != nil {
		t.Fatal(err)
	}

	s = open(t, config.Path) // reading needs no permission
	for _, entry := range want {
		var got raft.Log
		if err := s.GetLog(entry.Index, &got); err != nil || !same(&got, entry) {
			t.Errorf("entry %d has %d bytes of term %d, %v; want %d of term %d", entry.Index, len(got.Data), got.Term, err, len(entry.Data), entry.Term)
		}
	}
	for _, index := range []uint64{1, 2, 6, 7} {
		if err := s.GetLog(index, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("deleted entry %d: %v, want %v", index, err, raft.ErrLogNotFound)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	file, err := os.ReadFile(config.Path)
	if err != nil {
		t.Fatal(err)
	}
	for name, damaged := range map[string][]byte{
		"data": bytes.ReplaceAll(file, []byte{4, 4, 4, 4}, []byte{4, 4, 4, 5}),
		// The number of a bucket's page follows its key.
		"page number": regexp.MustCompile(`(?s)(\x00{7}\x04).\x00{7}`).ReplaceAll(file, append([]byte("${1}"), make([]byte, 8)...)),
	} {
		if err := os.WriteFile(config.Path, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := logstore.Open(config); !errors.Is(err, logstore.ErrCorrupt) {
			t.Errorf("with an entry's %s damaged: %v, want %v", name, err, logstore.ErrCorrupt)
		}
	}
}
