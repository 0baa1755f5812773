package raftfsm

import (
	"sluice/limiter/quota"
	"sluice/raftfsm/record"
)

const (
	// quotaCacheBytes is enough for about 80,000 quotas on three nodes.
	quotaCacheBytes = 24 << 20
	// cachedOverhead is about what a record takes in the map, in bytes.
	cachedOverhead = 96
)

// quotaCache holds recently written records of quotas and balances, so that the rules need not search Badger for them. It follows
// the commits, and so never affects a result. Records stay encoded: they take much less memory, and hold no pointers.
// Only Raft's goroutine uses it.
type quotaCache struct {
	records         map[quota.ID][]byte
	bytes, maxBytes int64
}

func newQuotaCache(maxBytes int64) *quotaCache {
	return &quotaCache{records: make(map[quota.ID][]byte), maxBytes: maxBytes}
}

// quotaAt returns the quota whose record has this key. ok is false for any other key.
func quotaAt[K string | []byte](key K) (id quota.ID, ok bool) {
	if len(key) != 2+len(id) || record.KindOf(key) != record.Quota || key[1] != quota.RecordPrefix {
		return id, false
	}
	copy(id[:], key[2:])
	return id, true
}

// get returns the value of a key, or nil if the cache does not know it.
func (c *quotaCache) get(key []byte) []byte {
	if id, ok := quotaAt(key); ok {
		return c.records[id]
	}
	return nil
}

// committed takes a key's new value, which is nil if the key was deleted.
func (c *quotaCache) committed(key string, value []byte) {
	id, ok := quotaAt(key)
	if !ok {
		return
	}
	c.set(id, value)
	if c.bytes <= c.maxBytes {
		return
	}
	// Random eviction needs no bookkeeping, and still finds some records if more are in use than fit.
	for id := range c.records {
		c.set(id, nil)
		if c.bytes <= c.maxBytes {
			return
		}
	}
}

func (c *quotaCache) set(id quota.ID, value []byte) {
	if old, ok := c.records[id]; ok {
		c.bytes -= int64(cap(old)) + cachedOverhead
	}
	if value == nil {
		delete(c.records, id)
		return
	}
	c.records[id] = value
	c.bytes += int64(cap(value)) + cachedOverhead
}
