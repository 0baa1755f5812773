package raftfsm

import (
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// planIndex knows which organizations may have a plan. Most have no plan, so a search for a user's plans can skip them. It
// takes about 20 bytes of memory for each organization that has or had a plan. It only says where to look: the record decides.
// Safe for concurrent use.
//
// It follows the commits, and is filled beside the first reads of a database, as the hashIndex is. Until it is complete every
// organization may have a plan.
type planIndex struct {
	complete atomic.Bool
	seed     maphash.Seed
	mu       sync.RWMutex
	orgs     map[uint64]struct{} // by the hashes of their ids
}

func newPlanIndex() *planIndex {
	return &planIndex{seed: maphash.MakeSeed(), orgs: make(map[uint64]struct{})}
}

// add notes an organization that has a plan.
func (x *planIndex) add(org *state.Organization) {
	if org.Plan == "" {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.orgs[maphash.String(x.seed, org.ID)] = struct{}{}
}

// may reports whether an organization may have a plan.
func (x *planIndex) may(id string) bool {
	if !x.complete.Load() {
		return true
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	_, ok := x.orgs[maphash.String(x.seed, id)]
	return ok
}

// fill adds what a transaction sees that is no newer than the first commit that the index follows. It stops early if going
// returns false.
func (x *planIndex) fill(txn *badger.Txn, going func() bool) error {
	n := 0
	err := record.Each(stored{txn}, record.Org, func(org *state.Organization) error {
		if n++; n%1024 == 0 && !going() {
			return ErrClosed
		}
		x.add(org)
		return nil
	})
	if err == nil {
		x.complete.Store(true)
	}
	return err
}
