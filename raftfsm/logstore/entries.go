package logstore

import "go.etcd.io/bbolt"

// bbolt rewrites the whole last leaf with each append, and splits no leaf of fewer than five values, however large they are. So it
// would write a large entry four or five times. An entry that is stored apart has a nested bucket, whose pages are written once.

// keyApart is the only key in the bucket of an entry that is stored apart.
var keyApart = []byte("e")

// putEntry stores an encoded entry under a key that the log does not have.
func putEntry(log *bbolt.Bucket, key, value []byte, apart bool) error {
	if !apart {
		return log.Put(key, value)
	}
	own, err := log.CreateBucket(key)
	if err != nil {
		return err
	}
	return own.Put(keyApart, value)
}

// getEntry returns the encoded entry under key. If the entry is damaged, it may be found and empty.
func getEntry(log *bbolt.Bucket, key []byte) (value []byte, found bool) {
	value = log.Get(key)
	if value != nil {
		return value, true
	}
	if own := log.Bucket(key); own != nil {
		return own.Get(keyApart), true
	}
	return nil, false
}

// deleteEntry removes the entry under key, if there is one.
func deleteEntry(log *bbolt.Bucket, key []byte) error {
	if log.Bucket(key) != nil {
		return log.DeleteBucket(key)
	}
	return log.Delete(key)
}
