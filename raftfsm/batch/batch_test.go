package batch_test

import (
	"testing"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
)

// countingReader has the same value at every key.
type countingReader struct {
	record.Reader
	value []byte
	reads int
}

func (r *countingReader) Get([]byte) ([]byte, error) {
	r.reads++
	return r.value, nil
}

func TestBatch_LooksForAMissingKeyOnce(t *testing.T) {
	t.Parallel()
	key, store := record.APIKey.Key("new"), new(countingReader)
	b := batch.NewBatch(store, new(batch.Requests))
	b.Has(key)
	b.Put(key, []byte("made"))
	if got := b.Before(key); got != nil || store.reads != 1 {
		t.Errorf("got %q after %d reads, want nothing after 1", got, store.reads)
	}
	b.Keep()
	if got := b.Get(key); string(got) != "made" {
		t.Errorf("the next entry reads %q, want made", got)
	}
	b.Restart(&countingReader{value: []byte("made")})
	if got := b.Get(key); string(got) != "made" {
		t.Errorf("after the commit, the batch reads %q, want made", got)
	}
}
