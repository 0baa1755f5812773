// Package batch collects what the rules change in the replicated state, entry by entry.
//
// Start with [Batch]. The package also has what all rules share: the log's time, request ids, idempotency records and the audit log.
// Package rules states the guarantees, which hold for this package too.
package batch

import (
	"bytes"
	"fmt"
	"iter"
	"maps"
	"slices"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Batch collects the changes of consecutive log entries on top of one moment of a store. It never writes to the store.
//
// The current entry's changes are kept apart from those of the finished entries. So a refused command leaves nothing behind, and
// a batch that outgrows one transaction can be cut between two entries.
//
// Badger's write transactions cannot serve instead: each iteration sorts all pending writes, and ErrTxnTooBig arrives in the
// middle of a command. One transaction per entry costs three times as much.
type Batch struct {
	reader   record.Reader
	requests *Requests
	// seen caches the records that reader has found. Under load, entries ask for the same few callers and organizations.
	seen map[string][]byte
	// missing caches the keys that reader has not found. A rule makes sure that a new record does not exist, and package storage then
	// asks for its previous size. Those keys are all different, so they must not take the room of seen.
	missing map[string]bool
	// level is what levelRecord decodes to. One entry may ask for the level ten times.
	level       uint64
	levelRecord []byte
	// err is the first storage error. All later reads find nothing, so the rules need no error handling. Err returns it.
	err error
	// reading is true during a call of reader.
	reading bool

	// The finished entries.
	done        map[string][]byte // a nil value deletes the key
	size        int
	doneEffects Effects
	doneTouched []state.Dependency

	// The current entry.
	At record.Applied // its index and term, and the log's time
	// Unstamped is true if the leader gave the entry no time, so that At has the time of the entry before it.
	Unstamped bool
	cmd       map[string][]byte // a nil value deletes the key
	effects   Effects
	touched   []state.Dependency

	panicked error // see Panicked
}

// Effects is a set of bits. It tells the store's owner what to refresh after a commit.
type Effects uint8

const (
	// ChangedCluster means that the horizon, the rosters, the nodes, a certificate or the secrets key changed. It also comes with each bit below.
	ChangedCluster Effects = 1 << iota
	// ChangedResets means that the generations of buckets changed.
	ChangedResets
	// ChangedSettings means that the settings or the level changed.
	ChangedSettings
	// ChangedKeyring means that the gossip keyring changed.
	ChangedKeyring
)

// maxSeen bounds Batch.seen; commands that read many records read each once.
const maxSeen = 256

// maxMissing bounds Batch.missing. A full cache is emptied, because mostly the latest keys are asked for again.
const maxMissing = 256

// NewBatch returns an empty batch on top of r. All batches of one store share requests.
func NewBatch(r record.Reader, requests *Requests) *Batch {
	b := &Batch{requests: requests, cmd: make(map[string][]byte)}
	b.Restart(r)
	return b
}

// Restart forgets the finished entries after the caller has committed them. r must see that commit.
// The current entry's changes stay: they were made on top of the finished ones.
func (b *Batch) Restart(r record.Reader) {
	b.reader, b.seen = r, make(map[string][]byte)
	b.missing = make(map[string]bool)
	b.done, b.size, b.doneEffects, b.doneTouched = make(map[string][]byte), 0, 0, nil
}

// Changes returns the changes of the finished entries by key. A nil value deletes the key. The caller must not change the map.
func (b *Batch) Changes() map[string][]byte { return b.done }

// Size returns an estimate of the bytes that Changes takes in a transaction.
func (b *Batch) Size() int { return b.size }

// Effects returns the effects of the finished entries.
func (b *Batch) Effects() Effects { return b.doneEffects }

// Touched returns the dependencies of credentials that the finished entries have changed.
func (b *Batch) Touched() []state.Dependency { return b.doneTouched }

// Touch notes that the credentials with this dependency may have gained or lost rights.
func (b *Batch) Touch(d state.Dependency) { b.touched = append(b.touched, d) }

// Note adds to the effects of the current entry.
func (b *Batch) Note(e Effects) { b.effects |= e }

// Err returns the first storage error.
func (b *Batch) Err() error { return b.err }

// Fail records a storage error. Nothing of the batch may be committed afterwards.
func (b *Batch) Fail(err error) {
	if b.err == nil {
		b.err = err
	}
}

// Get returns nil if the key is missing. The value must not be changed.
func (b *Batch) Get(key []byte) []byte {
	if value, ok := b.cmd[string(key)]; ok && b.err == nil {
		return value
	}
	return b.Before(key)
}

// Edits returns the changes of the current entry, in no order. A nil value deletes the key.
func (b *Batch) Edits() iter.Seq2[string, []byte] { return maps.All(b.cmd) }

// Before is Get without the changes of the current entry.
func (b *Batch) Before(key []byte) []byte {
	if b.err != nil {
		return nil
	}
	if value, ok := b.done[string(key)]; ok {
		return value
	}
	if value, ok := b.seen[string(key)]; ok {
		return value
	}
	if b.missing[string(key)] {
		return nil
	}
	b.reading = true
	value, err := b.reader.Get(key)
	b.reading = false
	if err != nil {
		b.Fail(err)
	}
	b.remember(key, value)
	return value
}

// remember caches an answer of the reader.
func (b *Batch) remember(key, value []byte) {
	switch {
	case value == nil:
		if len(b.missing) == maxMissing {
			clear(b.missing)
		}
		b.missing[string(key)] = true
	case record.IsQuotaRecord(key): // a Sync reads hundreds of these, and rewrites each at once
	case len(b.seen) < maxSeen:
		b.seen[string(key)] = value
	}
}

// Has reports whether the key exists.
func (b *Batch) Has(key []byte) bool { return b.Get(key) != nil }

// Expect makes room for so many changes of the current entry. Growing step by step would cost more than the changes.
func (b *Batch) Expect(changes int) {
	if len(b.cmd) == 0 {
		b.cmd = make(map[string][]byte, changes)
	}
}

// Put takes ownership of value.
func (b *Batch) Put(key, value []byte) {
	if value == nil {
		value = []byte{}
	}
	b.cmd[string(key)] = value
}

// Delete removes a key.
func (b *Batch) Delete(key []byte) { b.cmd[string(key)] = nil }

// Store writes an entity.
func (b *Batch) Store(key []byte, entity any) {
	value, err := state.Marshal(entity)
	if err != nil {
		b.Fail(fmt.Errorf("encode state: %w", err))
		return
	}
	b.Put(key, value)
}

// Load reads an entity; nil if it is missing.
func Load[T any](b *Batch, key []byte) *T {
	value := b.Get(key)
	if value == nil {
		return nil
	}
	entity := new(T)
	if err := state.Unmarshal(value, entity); err != nil {
		b.Fail(fmt.Errorf("decode state: record %q: %w", key, err))
		return nil
	}
	return entity
}

// LoadOrZero is Load that returns the zero value for a missing entity.
func LoadOrZero[T any](b *Batch, key []byte) *T {
	if entity := Load[T](b, key); entity != nil {
		return entity
	}
	return new(T)
}

// Record is a key with its value.
type Record struct{ Key, Value []byte }

// Scan returns up to limit records that begin with prefix and are at or after from, in key order.
func (b *Batch) Scan(prefix, from []byte, limit int) []Record {
	if b.err != nil || limit <= 0 {
		return nil
	}
	overlay := make(map[string][]byte)
	for _, layer := range []map[string][]byte{b.done, b.cmd} {
		for key, value := range layer {
			if len(key) >= len(prefix) && key[:len(prefix)] == string(prefix) && key >= string(from) {
				overlay[key] = value
			}
		}
	}
	changed := slices.Sorted(maps.Keys(overlay))

	var records []Record
	takeChanged := func() {
		if value := overlay[changed[0]]; value != nil {
			records = append(records, Record{[]byte(changed[0]), value})
		}
		changed = changed[1:]
	}
	b.reading = true
	err := b.reader.Ascend(prefix, from, func(key, value []byte) (bool, error) {
		for len(records) < limit && len(changed) > 0 && changed[0] <= string(key) {
			takeChanged()
		}
		if _, replaced := overlay[string(key)]; !replaced && len(records) < limit {
			records = append(records, Record{bytes.Clone(key), bytes.Clone(value)})
		}
		return len(records) < limit, nil
	})
	b.reading = false
	if err != nil {
		b.Fail(fmt.Errorf("read state: %w", err))
		return nil
	}
	for len(records) < limit && len(changed) > 0 {
		takeChanged()
	}
	return records
}

// entrySize is what Badger counts for one change: key, value, two meta bytes, the key's timestamp, and slack.
func entrySize(key string, value []byte) int { return len(key) + len(value) + 24 }

// Fits reports whether the finished entries and the current one together stay within maxSize bytes and maxCount changes.
func (b *Batch) Fits(maxSize, maxCount int) bool {
	return b.size+b.Written() <= maxSize && len(b.done)+len(b.cmd) <= maxCount
}

// Written returns the size of the current entry's changes. Rules bound their work by it, so its formula is part of the rules.
func (b *Batch) Written() (size int) {
	for key, value := range b.cmd {
		size += entrySize(key, value)
	}
	return size
}

// Keep finishes the current entry: its changes become part of Changes.
func (b *Batch) Keep() {
	if len(b.done) == 0 { // most batches have one entry, whose changes need no copy
		b.size = b.Written()
		b.done, b.cmd = b.cmd, b.done
	}
	for key, value := range b.cmd {
		if old, ok := b.done[key]; ok {
			b.size -= entrySize(key, old)
		}
		b.size += entrySize(key, value)
		b.done[key] = value
	}
	clear(b.cmd)
	b.doneEffects |= b.effects
	b.doneTouched = append(b.doneTouched, b.touched...)
	b.effects, b.touched = 0, b.touched[:0]
}

// drop forgets the changes of the current entry.
func (b *Batch) drop() {
	clear(b.cmd)
	b.effects, b.touched = 0, b.touched[:0]
}
