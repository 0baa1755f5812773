package raftfsm

import (
	"errors"
	"sync/atomic"

	"sluice/raftfsm/record"
)

// idleReaders is how many read transactions wait for the next read.
const idleReaders = 16

// readers keeps read transactions for reuse until the next commit. Beginning and ending a transaction costs as much as a read,
// because Badger wakes a goroutine for each. A transaction has one user at a time. It is never older than the last commit, so a
// read after a change sees the change. Safe for concurrent use.
type readers struct {
	moment atomic.Uint64 // how many commits there were
	idle   [idleReaders]atomic.Pointer[reader]
}

// reader is a Reading of one database.
type reader struct {
	stored
	handle *handle
	moment uint64 // looked at before txn began: txn is at least this new
}

// take begins a transaction, or goes on with one that sees all that was committed before the call.
func (r *readers) take(h *handle) *reader {
	moment := r.moment.Load()
	for i := range r.idle {
		if r.idle[i].Load() == nil {
			continue
		}
		t := r.idle[i].Swap(nil)
		switch {
		case t == nil: // another goroutine was quicker
		case t.moment == moment:
			return t
		default:
			t.txn.Discard()
		}
	}
	return &reader{stored: stored{h.db.NewTransaction(false)}, handle: h, moment: moment}
}

// put gives a transaction back. Its iterators are closed.
func (r *readers) put(t *reader) {
	if t.moment == r.moment.Load() {
		for i := range r.idle {
			if r.idle[i].CompareAndSwap(nil, t) {
				return // a commit meanwhile leaves it for take, or for the next commit, to end
			}
		}
	}
	t.txn.Discard()
}

// committed ends the waiting transactions: they are too old now, and Badger keeps what they could still see.
func (r *readers) committed() {
	r.moment.Add(1)
	r.clear()
}

func (r *readers) clear() {
	for i := range r.idle {
		if t := r.idle[i].Swap(nil); t != nil {
			t.txn.Discard()
		}
	}
}

// View returns the read side of the state. Once the FSM is closed, reads return ErrClosed.
func (f *FSM) View() *View { return f.view }

// viewed is the FSM as the Store of its View.
type viewed struct{ *FSM }

func (v viewed) Epochs() *record.Epochs { return &v.epochs }

func (v viewed) Begin() (record.Reading, error) {
	h, err := v.acquire()
	if errors.Is(err, ErrClosed) {
		err = errReadClosed
	}
	if err != nil {
		return nil, err
	}
	return h.readers.take(h), nil
}

func (t *reader) End() {
	t.handle.readers.put(t)
	t.handle.release()
}

func (t *reader) KeyOfHash(hash [32]byte) (id string, indexed bool) {
	if !t.handle.keys.complete() {
		return "", false
	}
	id, found := t.handle.keys.find(hash[:], 0)
	return id, found || t.handle.keys.complete()
}

func (t *reader) MayHavePlan(id string) bool { return t.handle.plans.may(id) }

func (t *reader) MayHaveKeyUse() bool { return t.handle.touched.Load() }
