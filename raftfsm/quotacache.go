package raftfsm

import (
	"sluice/limiter/quota"
	"sluice/raftfsm/record"
)

const (
	// quotaCacheBytes is enough for about 65,000 quotas on three nodes.
	quotaCacheBytes = 24 << 20
	// cachedOverhead is about what a record's key and its place in the map take, in bytes.
	cachedOverhead = 112
)

// quotaCache holds the records that draws from quotas and balances read, so that the rules need not search Badger for them. It follows
// the commits, and so never affects a result. Records stay encoded: they take much less memory, and hold no pointers.
// Only Raft's goroutine uses it.
type quotaCache struct {
	records         map[string][]byte
	bytes, maxBytes int
}

func newQuotaCache(maxBytes int) *quotaCache {
	return &quotaCache{records: make(map[string][]byte), maxBytes: maxBytes}
}

// readByDraws reports whether a key belongs in the cache.
func readByDraws[K string | []byte](key K) bool {
	if len(key) < 2 {
		return false
	}
	if record.KindOf(key) == record.Quota {
		return key[1] == quota.RecordPrefix || key[1] == quota.BookPrefix || key[1] == quota.TenantPrefix || key[1] == quota.OffersPrefix
	}
	return record.KindOf(key) == record.Node || record.KindOf(key) == record.Storage || string(key) == string(record.AtHorizon)
}

// get returns the value of a key. latest must see the last commit.
func (c *quotaCache) get(latest stored, key []byte) ([]byte, error) {
	if value, ok := c.records[string(key)]; ok {
		return value, nil
	}
	value, err := latest.Get(key)
	if value != nil {
		c.put(string(key), value)
	}
	return value, err
}

// put takes a key's committed value, which is nil if the key was deleted.
func (c *quotaCache) put(key string, value []byte) {
	c.set(key, value)
	if c.bytes <= c.maxBytes {
		return
	}
	// Random eviction needs no bookkeeping, and still finds some records if more are in use than fit.
	for key := range c.records {
		c.set(key, nil)
		if c.bytes <= c.maxBytes {
			return
		}
	}
}

func (c *quotaCache) set(key string, value []byte) {
	if old, ok := c.records[key]; ok {
		c.bytes -= cap(old) + cachedOverhead
	}
	if value == nil {
		delete(c.records, key)
		return
	}
	c.records[key] = value
	c.bytes += cap(value) + cachedOverhead
}
