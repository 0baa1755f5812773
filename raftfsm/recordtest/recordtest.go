// Package recordtest keeps the replicated state in memory, for tests.
//
// Start with [New] and [Store.Apply], and read through [record.NewView]. A [Store] is only a sorted map: commands go through the real
// codec and the real rules, and reads through the real View. A test in package raftfsm checks that the same log gives the same
// results and the same reads here and in Badger.
//
// Apply raises the epoch only if the rules ask for it, as a node does. So a test notices a cache that outlives a change.
//
// [Store.Edit], [Store.Set] and [Store.Delete] bypass the log, to build states that no command leads to. They always raise the epoch,
// and they panic if a record cannot be encoded or decoded.
package recordtest

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules"
	"sluice/raftfsm/state"
)

// Store is a [record.Store] in memory. It is safe for concurrent use.
type Store struct {
	epochs record.Epochs
	level  atomic.Uint64

	mu       sync.RWMutex
	keys     []string // sorted
	values   map[string][]byte
	at       record.Applied
	requests batch.Requests
	err      error
	changes  map[string][]byte // of the last Apply
}

// New returns an empty store of level 1.
func New() *Store {
	s := &Store{values: make(map[string][]byte)}
	s.level.Store(state.Level1)
	return s
}

// Apply applies the bytes of a command as the log entry with this index. A rule's panic is an error here.
func (s *Store) Apply(index uint64, data []byte) (state.Result, error) {
	envelope, err := state.Decode(data)
	if err != nil {
		return state.Result{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.at.Index = index
	b := batch.NewBatch(reading{s}, &s.requests)
	result, err := rules.Apply(b, &s.at, envelope)
	if err := cmp.Or(err, b.Panicked()); err != nil {
		return state.Result{}, err
	}
	b.Keep()
	s.setLocked(string(record.AtApplied), s.at.Encode())
	s.changes = b.Changes()
	s.commitLocked(s.changes, b.Touched()...)
	return result, nil
}

// LastChanges returns what the last Apply has written. A nil value is a deletion.
func (s *Store) LastChanges() map[string][]byte {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.changes
}

// Edit commits what change writes to a batch.
func (s *Store) Edit(change func(*batch.Batch)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := batch.NewBatch(reading{s}, &s.requests)
	change(b)
	b.Keep()
	s.commitLocked(b.Changes(), state.OnEverything)
}

// Set writes one entity without index entries.
func (s *Store) Set(key []byte, entity any) {
	value, err := state.Marshal(entity)
	if err != nil {
		panic(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.commitLocked(map[string][]byte{string(key): value}, state.OnEverything)
}

// Delete removes one record.
func (s *Store) Delete(key []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.commitLocked(map[string][]byte{string(key): nil}, state.OnEverything)
}

// Size returns the bytes of all keys and values, except those of some kinds.
func (s *Store) Size(except ...record.Kind) (size int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for key, value := range s.values {
		if !slices.Contains(except, record.KindOf(key)) {
			size += len(key) + len(value)
		}
	}
	return size
}

// Keys returns the keys of a kind in order.
func (s *Store) Keys(kind record.Kind) (keys [][]byte) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, key := range s.keys {
		if record.KindOf(key) == kind {
			keys = append(keys, []byte(key))
		}
	}
	return keys
}

// Fail makes Begin return err. With nil it works again.
func (s *Store) Fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = err
}

func (s *Store) commitLocked(changes map[string][]byte, touched ...state.Dependency) {
	for key, value := range changes {
		s.setLocked(key, value)
	}
	level, err := record.ReadLevel(reading{s})
	if err != nil {
		panic(err)
	}
	s.level.Store(level)
	s.epochs.Raise(touched...)
}

func (s *Store) setLocked(key string, value []byte) {
	i, found := slices.BinarySearch(s.keys, key)
	switch {
	case value != nil:
		s.values[key] = value
		if !found {
			s.keys = slices.Insert(s.keys, i, key)
		}
	case found:
		delete(s.values, key)
		s.keys = slices.Delete(s.keys, i, i+1)
	}
}

// Epochs implements [record.Store].
func (s *Store) Epochs() *record.Epochs { return &s.epochs }

// Level implements [record.Store].
func (s *Store) Level() uint64 { return s.level.Load() }

// Begin implements [record.Store]. Changes wait until the Reading ends.
func (s *Store) Begin() (record.Reading, error) {
	s.mu.RLock()
	if err := s.err; err != nil {
		s.mu.RUnlock()
		return nil, err
	}
	return reading{s}, nil
}

// reading reads a store whose lock is held. It gives no hints.
type reading struct{ s *Store }

func (r reading) End()                            { r.s.mu.RUnlock() }
func (reading) KeyOfHash([32]byte) (string, bool) { return "", false }
func (reading) MayHavePlan(string) bool           { return true }
func (reading) MayHaveKeyUse() bool               { return true }
func (r reading) Get(key []byte) ([]byte, error)  { return r.s.values[string(key)], nil }

func (r reading) Decode(key []byte, entity any) (bool, error) {
	value, found := r.s.values[string(key)]
	if !found {
		return false, nil
	}
	return true, state.Unmarshal(value, entity)
}

func (r reading) Ascend(prefix, from []byte, visit record.Visit) error {
	i, _ := slices.BinarySearch(r.s.keys, max(string(prefix), string(from)))
	return r.walk(string(prefix), i, 1, visit)
}

func (r reading) Descend(prefix, below []byte, visit record.Visit) error {
	i, _ := slices.BinarySearch(r.s.keys, string(below))
	return r.walk(string(prefix), i-1, -1, visit)
}

func (r reading) walk(prefix string, i, step int, visit record.Visit) error {
	for keys := r.s.keys; i >= 0 && i < len(keys) && strings.HasPrefix(keys[i], prefix); i += step {
		if more, err := visit([]byte(keys[i]), r.s.values[keys[i]]); err != nil || !more {
			return err
		}
	}
	return nil
}
