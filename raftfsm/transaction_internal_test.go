package raftfsm

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// If Run refused less than Badger, an entry could stop the nodes. If it refused more, it would refuse entries that releases have applied.
func TestRun_RefusesExactlyWhatBadgerCannotHold(t *testing.T) {
	t.Parallel()
	put := func(b *batch.Batch, records, size int) {
		for i := range records {
			b.Put(record.Metadata.Key(fmt.Sprint(size, "/", i)), make([]byte, size))
		}
	}
	for name, test := range map[string]struct {
		fits, tooLarge int
		write          func(b *batch.Batch, n int)
	}{
		"changes":         {26_000, 27_000, func(b *batch.Batch, n int) { put(b, n, 0) }},
		"bytes":           {1, 100_000, func(b *batch.Batch, n int) { put(b, 245, 10_000); put(b, 1, n) }},
		"a separate file": {1, 100_000, func(b *batch.Batch, n int) { put(b, 245, 10_000); put(b, 1, n); put(b, 1, 1<<20) }},
		"a value":         {32<<20 - 1, 32<<20 + 2, func(b *batch.Batch, n int) { put(b, 1, n) }},
		"a key":           {60_000, 66_000, func(b *batch.Batch, n int) { b.Delete(record.Metadata.Key(strings.Repeat("k", n))) }},
	} {
		t.Run(name, func(t *testing.T) {
			db, err := openDB(t.TempDir(), slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			txn := db.NewTransaction(false)
			defer txn.Discard()
			run := func(n int) (*batch.Batch, state.Result) {
				b := batch.NewBatch(stored{txn}, new(batch.Requests))
				result := b.Run(state.Envelope{RequestID: [16]byte{1}, Command: state.Prune{}}, func(b *batch.Batch, _ state.Command) state.Result {
					test.write(b, n)
					return state.Result{}
				})
				b.Keep()
				return b, result
			}
			fits, tooLarge := test.fits, test.tooLarge
			for fits+1 < tooLarge {
				middle := (fits + tooLarge) / 2
				if _, result := run(middle); result.Refused == state.CodeChangeTooLarge {
					tooLarge = middle
				} else {
					fits = middle
				}
			}
			largest, _ := run(fits)
			if err := commit(db, largest.Changes(), record.Applied{}); err != nil {
				t.Errorf("Run accepts %d, but Badger says: %v", fits, err)
			}

			// The refused changes, with the records of the request id.
			refused := batch.NewBatch(stored{txn}, new(batch.Requests))
			refused.Run(state.Envelope{RequestID: [16]byte{1}, Command: state.Prune{}}, func(*batch.Batch, state.Command) state.Result { return state.Result{} })
			test.write(refused, tooLarge)
			refused.Keep()
			if commit(db, refused.Changes(), record.Applied{}) == nil {
				t.Errorf("Run refuses %d, but Badger holds it", tooLarge)
			}
		})
	}
}
