package raftfsm

import (
	"bytes"

	"github.com/dgraph-io/badger/v4"

	"sluice/raftfsm/record"
)

// Iterators prefetch no values: those lie beside their keys, and Badger would start a goroutine for each.

// maxSkipped is how many old versions of a record Ascend steps over before it seeks the next record. RocksDB does the same.
const maxSkipped = 8

// Ascend skips old versions itself. Badger would read every one of them, even if the visit ends at that record. A page of usage
// that each settlement changes has thousands of versions between two compactions.
func (s stored) Ascend(prefix, from []byte, visit record.Visit) error {
	if bytes.Compare(from, prefix) < 0 {
		from = prefix
	}
	iterator := s.txn.NewIterator(badger.IteratorOptions{Prefix: prefix, AllVersions: true})
	defer iterator.Close()
	var key []byte
	for iterator.Seek(from); iterator.Valid(); {
		newest := iterator.Item()
		if !newest.IsDeletedOrExpired() {
			if more, err := visitItem(newest, visit); err != nil || !more {
				return err
			}
		}
		key = newest.KeyCopy(key)
		for skipped := 0; iterator.Valid() && bytes.Equal(iterator.Item().Key(), key); skipped++ {
			if skipped < maxSkipped {
				iterator.Next()
			} else {
				iterator.Seek(append(key, 0))
			}
		}
	}
	return nil
}

func (s stored) Descend(prefix, below []byte, visit record.Visit) error {
	iterator := s.txn.NewIterator(badger.IteratorOptions{Prefix: prefix, Reverse: true})
	defer iterator.Close()
	for iterator.Seek(below); iterator.Valid(); iterator.Next() {
		if item := iterator.Item(); !bytes.Equal(item.Key(), below) {
			if more, err := visitItem(item, visit); err != nil || !more {
				return err
			}
		}
	}
	return nil
}

func visitItem(item *badger.Item, visit record.Visit) (more bool, err error) {
	err = item.Value(func(value []byte) (err error) {
		more, err = visit(item.Key(), value)
		return err
	})
	return more, err
}
