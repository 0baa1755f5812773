package raftfsm

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4"

	"sluice/limiter/base/longtest"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Names for the tests in package raftfsm_test.

var Steps = []string{stepLoaded, stepSynced, stepSwitched}

// WithStep makes a restore call fn between its steps; an error is a crash there.
func WithStep(c Config, fn func(string) error) Config {
	c.step = fn
	return c
}

// WithBoot makes the machine's boot id what fn says.
func WithBoot(c Config, fn func() string) Config {
	c.boot = fn
	return c
}

// Abandon stops using the state as a killed process would, but for the locks that the tests need free: nothing is
// written that Close writes.
func (f *FSM) Abandon() {
	h := f.current.Swap(nil)
	h.release()
	h.close()
	f.retired.Wait()
}

// Identities counts the records of identities, and of users' lists of them.
func (f *FSM) Identities() (identities, listed int, err error) {
	err = f.current.Load().db.View(func(txn *badger.Txn) error {
		for prefix, count := range map[record.Kind]*int{record.Identity: &identities, record.UserIdentity: &listed} {
			if err := (stored{txn}).Ascend(prefix.Prefix(), nil, func(_, _ []byte) (bool, error) { *count++; return true, nil }); err != nil {
				return err
			}
		}
		return nil
	})
	return identities, listed, err
}

// HashIndex is the index of the hashes of keys.
type HashIndex struct{ x hashIndex }

// NewHashIndex is a complete one of nothing.
func NewHashIndex() *HashIndex {
	h := new(HashIndex)
	h.x.filled.Store(true)
	return h
}

func (h *HashIndex) Add(hash, id []byte)                          { h.x.add(hash, id) }
func (h *HashIndex) Remove(hash []byte)                           { h.x.remove(hash) }
func (h *HashIndex) Find(hash []byte, n int) (id string, ok bool) { return h.x.find(hash, n) }

// AtEnd is a fingerprint whose place is the n-th last, or one beside it.
func AtEnd(n uint64) uint64 {
	inverse := uint64(scatter) // by Newton's method, each step of which doubles the bits that are right
	for range 6 {
		inverse *= 2 - scatter*inverse
	}
	return (^uint64(0) - n) * inverse
}

// LongestSearch is how many slots are looked at, at most, for a hash that is there.
func (h *HashIndex) LongestSearch() (longest int) {
	for i := range h.x.shards {
		s := &h.x.shards[i]
		for at, slot := range s.slots {
			if slot.fingerprint != 0 {
				longest = max(longest, (at-s.home(slot.fingerprint)+len(s.slots))%len(s.slots)+1)
			}
		}
	}
	return longest
}

// Unindex makes the state look hashes up in their records, as before the index is complete.
func (f *FSM) Unindex() { f.current.Load().keys.filled.Store(false) }

// IndexSlots returns how many slots the index of hashes has.
func (f *FSM) IndexSlots() (n int) {
	x := f.current.Load().keys
	for i := range x.shards {
		s := &x.shards[i]
		s.mu.RLock()
		n += len(s.slots)
		s.mu.RUnlock()
	}
	return n
}

// AwaitIndex waits for the index to be complete.
func (f *FSM) AwaitIndex(t testing.TB) {
	t.Helper()
	longtest.WaitUntil(t, 10*time.Second, "the hashes of keys are indexed", func() bool { return f.current.Load().keys.complete() })
}

// UnclassedKinds are the kinds of records that no rule of a restore into a running cluster is about, or that no section of
// Contents holds though the backup's take the cluster's place.
func UnclassedKinds() (kinds []byte) {
	counted := kept + joined + merged + dropped
	for _, s := range sections {
		counted += s.kinds
	}
	for kind := range 256 {
		key := append([]byte{byte(kind)}, make([]byte, 16)...)
		err := checkRecord(key, nil)
		if err != nil && strings.Contains(err.Error(), "unknown kind") && record.Kind(kind) != record.Meta {
			continue
		}
		if strings.IndexByte(counted, byte(kind)) < 0 {
			kinds = append(kinds, byte(kind))
		}
	}
	return kinds
}

// StoreLimiter makes l the limiter's state, with the index of the last entry that is applied.
func StoreLimiter(t testing.TB, f *FSM, l state.LimiterState, index uint64) {
	t.Helper()
	value, err := state.Marshal(l)
	if err == nil {
		err = f.current.Load().db.Update(func(txn *badger.Txn) error {
			if err := txn.Set(record.AtApplied, record.Applied{Index: index, Term: 1}.Encode()); err != nil {
				return err
			}
			return txn.Set(record.AtLimiter, value)
		})
	}
	if err != nil {
		t.Fatal(err)
	}
}

// LimiterRecord is the record that holds the rosters.
func LimiterRecord(t testing.TB, f *FSM) (value []byte) {
	t.Helper()
	err := f.current.Load().db.View(func(txn *badger.Txn) (err error) {
		value, err = stored{txn}.Get(record.AtLimiter)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return value
}

// ResizeQuotaCache replaces the cache of quotas with an empty one.
func (f *FSM) ResizeQuotaCache(maxBytes int) { f.current.Load().quotas = newQuotaCache(maxBytes) }

// CachedQuotas returns how many records that cache holds.
func (f *FSM) CachedQuotas() int { return len(f.current.Load().quotas.records) }

// Preview returns what change writes to a batch, and the values that it replaces. A nil value is a missing record.
func (f *FSM) Preview(t testing.TB, change func(*batch.Batch)) (changes, previous map[string][]byte) {
	t.Helper()
	txn := f.current.Load().db.NewTransaction(false)
	defer txn.Discard()
	b, unchanged := batch.NewBatch(stored{txn}, new(batch.Requests)), batch.NewBatch(stored{txn}, nil)
	change(b)
	b.Keep()
	previous = make(map[string][]byte)
	for key := range b.Changes() {
		previous[key] = unchanged.Get([]byte(key))
	}
	if err := errors.Join(b.Err(), unchanged.Err()); err != nil {
		t.Fatal(err)
	}
	return b.Changes(), previous
}

// Overwrite stores any number of changes without the log. The rules see them, but the copies of published.go do not.
func (f *FSM) Overwrite(t testing.TB, changes map[string][]byte) {
	t.Helper()
	h := f.current.Load()
	writes := h.db.NewWriteBatch()
	var err error
	for key, value := range changes {
		if value == nil {
			err = errors.Join(err, writes.Delete([]byte(key)))
		} else {
			err = errors.Join(err, writes.Set([]byte(key), value))
		}
	}
	if err := errors.Join(err, writes.Flush()); err != nil {
		t.Fatal(err)
	}
	h.committed(changes)
	f.requests = batch.Requests{}
}
