package raftfsm

import (
	"cmp"
	"fmt"

	"github.com/dgraph-io/badger/v4"
	"github.com/hashicorp/raft"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules"
	"sluice/raftfsm/state"
)

var (
	_ raft.FSM                = (*FSM)(nil)
	_ raft.BatchingFSM        = (*FSM)(nil)
	_ raft.ConfigurationStore = (*FSM)(nil)
)

// Apply applies one entry. It returns a state.Result, or an error if the FSM has failed or is closed.
func (f *FSM) Apply(entry *raft.Log) any { return f.ApplyBatch([]*raft.Log{entry})[0] }

// ApplyBatch applies consecutive entries in as few transactions as they fit in, each with the applied index of its last
// entry. Each element of the result is what Apply returns.
func (f *FSM) ApplyBatch(entries []*raft.Log) []any {
	answers := make([]any, len(entries))
	err := f.apply(entries, answers)
	if err != nil {
		for i := range answers {
			answers[i] = err
		}
	}
	return answers
}

// StoreConfiguration notes that a configuration entry was applied: without it the applied index would stay behind in a
// quiet cluster, and Raft would not take a snapshot.
func (f *FSM) StoreConfiguration(index uint64, _ raft.Configuration) {
	// The answer is not used by anyone; a failure has gone to Config.Fatal.
	f.Apply(&raft.Log{Index: index, Term: f.at.Term, Type: raft.LogConfiguration})
}

// apply applies the entries in runs. A switch begins a new run, because it replaces the database.
func (f *FSM) apply(entries []*raft.Log, answers []any) error {
	for len(entries) > 0 {
		if err := f.switchAt(entries[0]); err != nil {
			return err
		}
		n := 1
		for n < len(entries) && !IsSwitch(entries[n]) {
			n++
		}
		if err := f.applyRun(entries[:n], answers[:n]); err != nil {
			return err
		}
		entries, answers = entries[n:], answers[n:]
	}
	return nil
}

func (f *FSM) applyRun(entries []*raft.Log, answers []any) error {
	if f.failed.Load() {
		return ErrFailed
	}
	h, err := f.acquire()
	if err != nil {
		return err
	}
	defer h.release()
	if !f.room() {
		return ErrFailed
	}
	if err := f.applyTo(h, entries, answers); err != nil {
		f.fail(fmt.Errorf("apply: %w", err))
		return fmt.Errorf("%w: %w", ErrFailed, err)
	}
	return nil
}

func (f *FSM) applyTo(h *handle, entries []*raft.Log, answers []any) error {
	db := h.db
	// Half of what Badger allows, because its own count differs from ours by some bytes an entry.
	maxSize, maxCount := int(db.MaxBatchSize()/2), int(db.MaxBatchCount()/2)
	txn := db.NewTransaction(false)
	defer func() { txn.Discard() }()
	b := batch.NewBatch(applying{stored{txn}, h}, &f.requests)
	last := f.at // of the last entry that is finished
	pending := false
	flush := func() error {
		if !pending {
			return nil
		}
		if err := commit(db, b.Changes(), last); err != nil {
			return err
		}
		pending = false
		if f.unlooked += b.Size(); f.unlooked >= memtableLook {
			f.unlooked = 0
			f.reserveMemtables(h.dir)
		}
		return f.publish(h, b, last)
	}
	// cut commits the finished entries, and lets the batch go on from that commit.
	cut := func() error {
		if err := flush(); err != nil {
			return err
		}
		txn.Discard()
		txn = db.NewTransaction(false)
		b.Restart(applying{stored{txn}, h})
		return nil
	}
	for i, entry := range entries {
		if entry.Index <= last.Index {
			// This entry is in the state already: it is a switch, or Raft replays its log from the last snapshot after a start.
			answers[i] = state.Result{Index: entry.Index}
			continue
		}
		at := record.Applied{Index: entry.Index, Term: entry.Term, Time: last.Time}
		result := state.Result{Index: entry.Index}
		checkpoint := false
		if entry.Type == raft.LogCommand {
			envelope, err := state.Decode(entry.Data)
			if err != nil {
				// What came before is good: it is kept, so that the next start stops at this same entry.
				return fmt.Errorf("entry %d: %w", entry.Index, cmp.Or(flush(), err))
			}
			if result, err = rules.Apply(b, &at, envelope); err != nil {
				return fmt.Errorf("entry %d: %w", entry.Index, err)
			}
			if err := b.Panicked(); err != nil {
				f.logger.Error("a command was refused because of a bug; please report it", "index", entry.Index, "error", err)
			}
			checkpoint = isCheckpoint(envelope)
		}
		if pending && !b.Fits(maxSize, maxCount) {
			// The finished entries go first. This one's changes were made on top of them, so they hold.
			if err := cut(); err != nil {
				return err
			}
		}
		b.Keep()
		last, pending = at, true
		answers[i] = result
		if checkpoint {
			// Replicas batch their entries differently, so the state must end exactly here.
			if err := cut(); err != nil {
				return err
			}
			f.tellCheckpoint()
		}
	}
	return flush()
}

// applying is the Reader of the rules. They ask for a record of KeyUse at each key's first use, and most databases have none.
type applying struct {
	stored
	handle *handle
}

func (a applying) Get(key []byte) ([]byte, error) {
	if len(key) > 0 && record.Kind(key[0]) == record.KeyUse && !a.handle.touched.Load() {
		return nil, nil
	}
	if readByDraws(key) {
		return a.handle.quotas.get(a.stored, key)
	}
	return a.stored.Get(key)
}

// publish makes what was committed known, in the order that readers rely on: state (committed), epoch, applied index.
func (f *FSM) publish(h *handle, b *batch.Batch, at record.Applied) error {
	f.at = at
	h.committed(b.Changes())
	if b.Effects()&batch.ChangedCluster != 0 {
		if err := h.db.View(func(txn *badger.Txn) error { return f.reload(stored{txn}, b) }); err != nil {
			return err
		}
	}
	if err := f.tellQuotas(b.Changes()); err != nil {
		return err
	}
	f.epochs.Raise(b.Touched()...)
	f.time.Store(at.Time)
	f.index.Store(at.Index)
	f.waiting.wake(at.Index)
	if b.Effects()&batch.ChangedCluster != 0 {
		f.announce()
	}
	return nil
}

// committed makes a commit visible to later reads. The indexes are updated first. If a reader finds a key there that its
// transaction lacks, it treats the key as not yet created.
func (h *handle) committed(changes map[string][]byte) {
	for key, value := range changes {
		switch {
		case readByDraws(key):
			h.quotas.put(key, value)
		case record.KindOf(key) == record.KeyUse:
			h.touched.Store(true)
		case record.KindOf(key) == record.Org && value != nil:
			var org state.Organization
			if state.Unmarshal(value, &org) == nil { // what does not decode is found by whoever reads it
				h.plans.add(&org)
			}
		case record.KindOf(key) != record.KeyHash:
		case value == nil:
			h.keys.remove([]byte(key[1:]))
		default:
			h.keys.add([]byte(key[1:]), value)
		}
	}
	h.readers.committed()
}
