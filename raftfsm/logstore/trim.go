package logstore

import (
	"encoding/binary"
	"math"

	"go.etcd.io/bbolt"
)

// trimStep is the number of bytes after which a transaction stops dropping entries from the log's beginning. Appends wait for
// the running transaction, and each dropped entry costs the read of a page, possibly from disk.
const trimStep = 4 << 20

// entryCost is added to the size of each entry, so that a step of small entries is short too.
const entryCost = 1 << 10

// DeleteRange removes the entries from min to max, inclusive. The range must be at the beginning or the end of the log. The
// end, or the whole log, is removed in one transaction, because a crash in between would leave a gap. The beginning is removed
// in steps, so that appends can run in between.
func (s *Store) DeleteRange(min, max uint64) error {
	for {
		more := false
		err := s.write("delete from raft log", func(tx *bbolt.Tx) (err error) {
			s.truncated = s.truncated || max >= lastIndex(tx)
			step := trimStep
			if first, _ := tx.Bucket(bucketLog).Cursor().First(); first == nil || binary.BigEndian.Uint64(first) < min || max >= lastIndex(tx) {
				step = math.MaxInt
			}
			more, err = deleteRange(tx, min, max, step)
			return err
		})
		if err != nil {
			return err
		}
		if !more {
			s.letGo()
			return nil
		}
	}
}

// deleteRange removes entries, lowest first, until that were step bytes; more tells that some are left.
func deleteRange(tx *bbolt.Tx, min, max uint64, step int) (more bool, err error) {
	log := tx.Bucket(bucketLog)
	cursor := log.Cursor()
	for key, _ := cursor.Seek(logKey(min)); key != nil && binary.BigEndian.Uint64(key) <= max; key, _ = cursor.Seek(logKey(min)) {
		if step <= 0 {
			return true, nil
		}
		value, _ := getEntry(log, key)
		step -= len(key) + len(value) + entryCost
		// Emptied pages stay until the commit. A search from the range's beginning would walk through all of them each time.
		min = binary.BigEndian.Uint64(key)
		if err := deleteEntry(log, key); err != nil {
			return false, err
		}
	}
	return false, nil
}
