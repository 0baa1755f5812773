package raftfsm

import (
	"bytes"
	"crypto/rand"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dgraph-io/badger/v4"
)

func runningCompactors() int {
	var stacks strings.Builder
	pprof.Lookup("goroutine").WriteTo(&stacks, 2)
	count := 0
	for stack := range strings.SplitSeq(stacks.String(), "\n\n") {
		if strings.Contains(stack, "synctest bubble") && strings.Contains(stack, ").runCompactor(") {
			count++
		}
	}
	return count
}

func TestCompactors_RunOnlyWhileTheyHaveWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const memtable = 64 << 10
		db, err := badger.Open(badger.DefaultOptions(t.TempDir()).WithLogger(nil).WithNumCompactors(2).WithNumMemtables(2).
			WithMemTableSize(memtable).WithValueThreshold(memtable / 10).WithValueLogFileSize(1 << 20))
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		var pacing sync.WaitGroup
		stop := make(chan struct{})
		pacing.Go(func() { paceCompactors(db, stop) })
		expect := func(when string, want int) {
			t.Helper()
			time.Sleep(2 * compactionLinger * compactionLook)
			if got := runningCompactors(); got != want || compactionDue(db) {
				t.Errorf("%s: %d compactors, want %d; work left: %v", when, got, want, compactionDue(db))
			}
		}
		expect("after the start", 0)
		// Without compactors, so many tables would stall the writes for ever.
		stalled := time.AfterFunc(time.Minute, func() { panic("writes are stalled") })
		for range 10 * 2 * db.Opts().NumLevelZeroTablesStall {
			if err := db.Update(func(txn *badger.Txn) error {
				return txn.Set([]byte(rand.Text()), bytes.Repeat([]byte{1}, memtable/11))
			}); err != nil {
				t.Error(err)
			}
		}
		stalled.Stop()
		expect("after writes", 0)
		close(stop)
		pacing.Wait()
		expect("before Close", 2)
	})
}
