package logstore_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"sluice/limiter/base/longtest"
)

// Appends wait while entries are deleted, and so do the requests that need a draw.
func TestDeleteRange_TakesLinearTime_Long(t *testing.T) {
	longtest.Skip(t)
	s := open(t, filepath.Join(t.TempDir(), "log"))
	logs := make([]*raft.Log, 100_000)
	for i := range logs {
		logs[i] = &raft.Log{Index: uint64(i + 1), Term: 1, Data: make([]byte, 200)}
	}
	began := time.Now()
	if err := s.StoreLogs(logs); err != nil {
		t.Fatal(err)
	}
	appending := time.Since(began)
	if err := s.DeleteRange(1, uint64(len(logs))); err != nil {
		t.Fatal(err)
	}
	if deleting := time.Since(began) - appending; deleting > 10*appending+2*time.Second {
		t.Errorf("appending took %v, and deleting %v", appending, deleting)
	}
	check(t, s, 0, 0)
}
