package credential

import (
	"encoding/binary"
	"slices"
	"sync"
)

const (
	cacheShards = 256
	// itemOverhead is what an item takes in a shard's list and map, with the room that both keep for growth. In bytes.
	itemOverhead = 80
	// sweepSteps is how many items put checks for expiry. With more than one, expired items cannot pile up.
	sweepSteps = 3
	// wasteShare bounds the blocks' memory for removed items: it is at most this fraction of what the others take.
	wasteShare = 16
)

// cached is what a cache holds.
type cached[T any] interface {
	// copyTo returns the value with its text in b. A value that has no such text returns itself.
	copyTo(b *textBlocks) T
	// hashStart returns the result of [hashStart] for the credential's hash.
	hashStart() uint64
	// validTo returns when the credential expires, in Unix milliseconds.
	validTo() int64
}

// cache remembers valid credentials within a number of bytes. It is safe for concurrent use.
//
// It grows with the credentials that are used. When it is full, it evicts by the clock algorithm: a hand goes round the items, and
// takes those that were not used again since it last passed. So a flood of credentials that are used once does not push out those that
// are used all the time.
type cache[T cached[T]] struct {
	shardBytes int64 // the bound of each shard
	shards     [cacheShards]cacheShard[T]
}

type cacheShard[T cached[T]] struct {
	mu          sync.Mutex // guards what follows
	places      map[uint64]int32
	items       []cacheItem[T]
	blocks      textBlocks
	bytes       int64
	removed     int64 // bytes of the items that were removed since compact
	hand, sweep int   // the next items to look at for eviction, and for expiry
}

type cacheItem[T cached[T]] struct {
	value T
	epoch uint64 // the last one in which value is known to hold
	bytes int32
	used  bool
}

// hashStart returns the part of a credential's hash by which a cache finds it. The cache's user compares the rest.
func hashStart(hash []byte) uint64 { return binary.LittleEndian.Uint64(hash) }

func newCache[T cached[T]](bytes int64) *cache[T] { return &cache[T]{shardBytes: bytes / cacheShards} }

// get returns a value that holds in the present epoch, which the caller has read before. If the value is known only from an earlier
// epoch, changed decides whether it still holds.
func (c *cache[T]) get(start, epoch uint64, changed func(value T, since uint64) bool) (value T, ok bool) {
	s := &c.shards[start%cacheShards]
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.places[start]
	if !ok {
		return value, false
	}
	item := &s.items[at]
	if item.epoch < epoch {
		if changed(item.value, item.epoch) {
			s.remove(int(at))
			return value, false
		}
		item.epoch = epoch
	}
	item.used = true
	return item.value, true
}

// put stores a value that refers to so many bytes of memory. epoch is from before anything was read for it.
func (c *cache[T]) put(value T, bytes int, epoch uint64, nowMillis int64) {
	start := value.hashStart()
	s := &c.shards[start%cacheShards]
	bytes += itemOverhead
	s.mu.Lock()
	defer s.mu.Unlock()
	if at, ok := s.places[start]; ok {
		s.remove(int(at))
	}
	if int64(bytes) > c.shardBytes {
		return
	}
	s.dropExpired(nowMillis)
	for s.bytes+int64(bytes) > c.shardBytes {
		s.evict()
	}
	if s.removed > s.bytes/wasteShare {
		s.compact()
	}
	if s.places == nil {
		s.places = map[uint64]int32{}
	}
	s.places[start] = int32(len(s.items))
	s.items = append(s.items, cacheItem[T]{value: value.copyTo(&s.blocks), epoch: epoch, bytes: int32(bytes)})
	s.bytes += int64(bytes)
}

// dropExpired looks at the next few items, and removes those that have expired.
func (s *cacheShard[T]) dropExpired(nowMillis int64) {
	for range min(sweepSteps, len(s.items)) {
		if s.sweep %= len(s.items); s.items[s.sweep].value.validTo() <= nowMillis {
			s.remove(s.sweep)
		} else {
			s.sweep++
		}
	}
}

// evict removes one item. The shard must not be empty.
func (s *cacheShard[T]) evict() {
	for s.hand %= len(s.items); s.items[s.hand].used; s.hand = (s.hand + 1) % len(s.items) {
		s.items[s.hand].used = false
	}
	s.remove(s.hand)
	s.hand++ // past the newest item, which has taken the place and gets a whole round
}

// remove removes an item, and moves the last one to its place.
func (s *cacheShard[T]) remove(at int) {
	last := len(s.items) - 1
	s.bytes -= int64(s.items[at].bytes)
	s.removed += int64(s.items[at].bytes)
	delete(s.places, s.items[at].value.hashStart())
	if at != last {
		s.items[at] = s.items[last]
		s.places[s.items[at].value.hashStart()] = int32(at)
	}
	s.items[last] = cacheItem[T]{}
	s.items = s.items[:last]
}

// compact moves the items' texts to new blocks, so that the old ones, with the texts of removed items, become garbage.
func (s *cacheShard[T]) compact() {
	s.blocks, s.removed = textBlocks{}, 0
	for i := range s.items {
		s.items[i].value = s.items[i].value.copyTo(&s.blocks)
	}
}

// find returns a cached value that matches. The value may be out of date.
func (c *cache[T]) find(matches func(T) bool) (value T, ok bool) {
	for i := 0; i < len(c.shards) && !ok; i++ {
		s := &c.shards[i]
		s.mu.Lock()
		if at := slices.IndexFunc(s.items, func(item cacheItem[T]) bool { return matches(item.value) }); at >= 0 {
			value, ok = s.items[at].value, true
		}
		s.mu.Unlock()
	}
	return value, ok
}

// addTo adds the cache's figures to size. usual is the size of a typical value.
func (c *cache[T]) addTo(size *CacheSize, usual int64) {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		size.Entries += len(s.items)
		size.Room += len(s.items) + int((c.shardBytes-s.bytes)/(usual+itemOverhead))
		size.Bytes += s.bytes
		s.mu.Unlock()
	}
}

// CacheSize says how full the caches of keys and tokens are together.
type CacheSize struct {
	Entries int
	Room    int // an estimate of how many entries fit
	Bytes   int64
}
