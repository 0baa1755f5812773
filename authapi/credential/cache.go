package credential

import (
	"encoding/binary"
	"sync/atomic"
)

// credentialCache remembers valid credentials in a fixed number of slots, without a lock. A reader loads pointers and a writer
// replaces one. Losing an entry costs one look-up, so an LRU is not worth its cost on every hit.
type credentialCache struct {
	sets []cacheSet
	mask uint64
}

const (
	cacheWays = 4
	// cacheSets times cacheWays credentials are remembered; an entry is some 500 bytes, and 16 for each configured policy
	// whose bucket the credential alone decides.
	cacheSets = 1 << 14
)

type cacheSet [cacheWays]atomic.Pointer[Entry]

func newCredentialCache(sets int) *credentialCache {
	return &credentialCache{sets: make([]cacheSet, sets), mask: uint64(sets - 1)}
}

func (cc *credentialCache) set(hash *[32]byte) *cacheSet {
	return &cc.sets[binary.LittleEndian.Uint64(hash[:8])&cc.mask]
}

// get returns the entry that is valid for the set with the number live, at this epoch and time. It returns nil on a miss.
func (cc *credentialCache) get(hash *[32]byte, live, epoch uint64, nowMillis int64) *Entry {
	set := cc.set(hash)
	for i := range set {
		e := set[i].Load()
		if e != nil && e.Hash == *hash {
			if e.live == live && e.Epoch == epoch && nowMillis < e.ValidTo && (e.Principal.Foreign == nil || !e.Principal.Foreign.Withdrawn()) {
				return e
			}
			return nil
		}
	}
	return nil
}

// put stores e. It prefers the slot of the same credential, then an empty slot, then one with an outdated entry.
func (cc *credentialCache) put(e *Entry) {
	set := cc.set(&e.Hash)
	victim := int(e.Hash[8]) % cacheWays
	best := 0
	for i := range set {
		old := set[i].Load()
		switch {
		case old != nil && old.Hash == e.Hash:
			set[i].Store(e)
			return
		case old == nil && best < 2:
			victim, best = i, 2
		case old != nil && (old.Epoch != e.Epoch || old.live != e.live) && best < 1:
			victim, best = i, 1
		}
	}
	set[victim].Store(e)
}

// Remember puts a good credential into the cache, unless the cache is off or the limiter has not started.
func (s *Store) Remember(cred *Entry) {
	if !s.cfg.Auth.NoCredentialCache && cred.Payer.Named() {
		s.cache.put(cred)
	}
}

// CacheSize returns how many entries the cache has, and how many it has room for.
func (s *Store) CacheSize() (entries, room int) {
	for i := range s.cache.sets {
		for j := range s.cache.sets[i] {
			if s.cache.sets[i][j].Load() != nil {
				entries++
			}
		}
	}
	return entries, len(s.cache.sets) * cacheWays
}
