package raftfsm

import (
	"errors"
	"fmt"

	"github.com/dgraph-io/badger/v4"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// stored is the Reader over a Badger transaction.
type stored struct{ txn *badger.Txn }

func (s stored) Get(key []byte) ([]byte, error) {
	item, err := s.txn.Get(key)
	if errors.Is(err, badger.ErrKeyNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read state: %w", err)
	}
	value, err := item.ValueCopy(nil)
	if err != nil {
		return nil, fmt.Errorf("read state: %w", err)
	}
	if value == nil {
		value = []byte{}
	}
	return value, nil
}

func (s stored) Decode(key []byte, entity any) (bool, error) {
	item, err := s.txn.Get(key)
	if errors.Is(err, badger.ErrKeyNotFound) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read state: %w", err)
	}
	// Decoding copies what it keeps, so the value need not be.
	err = item.Value(func(value []byte) error { return state.Unmarshal(value, entity) })
	if err != nil {
		return false, fmt.Errorf("decode state: record %q: %w", key[:1], err)
	}
	return true, nil
}

// commit writes the finished entries' changes and the applied record in one transaction.
func commit(db *badger.DB, changes map[string][]byte, at record.Applied) error {
	txn := db.NewTransaction(true)
	defer txn.Discard()
	// Sorting would gain nothing: Badger keeps a transaction's writes in a map, and writes them in the order of that map.
	for key, value := range changes {
		var err error
		if value != nil {
			err = txn.Set([]byte(key), value)
		} else {
			err = txn.Delete([]byte(key))
		}
		if err != nil {
			return fmt.Errorf("write state: %w", err)
		}
	}
	if err := txn.Set(record.AtApplied, at.Encode()); err != nil {
		return fmt.Errorf("write state: %w", err)
	}
	if err := txn.Commit(); err != nil {
		return fmt.Errorf("commit state: %w", err)
	}
	return nil
}
