package identity

import (
	"hash/maphash"
	"sync/atomic"
	"time"

	"sluice/authapi/web"
)

// MaxSighted is how many bytes of a header's name count for [Sightings].
const MaxSighted = 64

// replaceEvery is the time that passes at least between two new names, once [Sightings] is full.
const replaceEvery = time.Minute

// Sightings remembers the names of headers, so that each is logged once. Anybody can send new names, so its size is fixed. It is safe
// for concurrent use, and neither locks nor allocates. The zero value is empty.
type Sightings struct {
	hashes   [32]atomic.Uint64 // 0: free
	replaced atomic.Int64      // when a name was last added, in Unix nanoseconds
	oldest   atomic.Uint32     // the number of replacements
}

var sightingSeed = maphash.MakeSeed()

// First reports whether a name is new in every spelling, and remembers it. If s is full, a new name replaces the oldest. That happens
// at most once a minute, and other names count as known meanwhile.
func (s *Sightings) First(name []byte, now time.Time) bool {
	var room [MaxSighted]byte
	folded := room[:copy(room[:], name)]
	for i, c := range folded {
		folded[i] = web.FoldName(c)
	}
	hash, at := maphash.Bytes(sightingSeed, folded)|1, now.UnixNano()
	for i := range s.hashes {
		slot := &s.hashes[i]
		if slot.Load() == 0 && slot.CompareAndSwap(0, hash) {
			s.replaced.Store(at)
			return true
		}
		if slot.Load() == hash {
			return false
		}
	}
	last := s.replaced.Load()
	if time.Duration(at-last).Abs() < replaceEvery || !s.replaced.CompareAndSwap(last, at) {
		return false
	}
	s.hashes[(s.oldest.Add(1)-1)%uint32(len(s.hashes))].Store(hash)
	return true
}
