package credential

import (
	"crypto/sha256"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// item is a value for the cache. All items lie in one shard.
type item struct{ n, end int64 }

func (i item) copyTo(*textBlocks) item { return i }
func (i item) hashStart() uint64       { return uint64(i.n) * cacheShards }
func (i item) validTo() int64          { return i.end }

// cacheFor returns a cache in which n items without further memory fit.
func cacheFor(n int64) *cache[item] { return newCache[item](n * itemOverhead * cacheShards) }

func has(c *cache[item], n int64) bool {
	got, ok := c.get(item{n: n}.hashStart(), 0, nil)
	return ok && got.n == n
}

func sizeOf(c *cache[item]) (size CacheSize) {
	c.addTo(&size, 0)
	return size
}

func TestCache_AFloodStaysWithinTheBoundAndSparesItemsInUse(t *testing.T) {
	t.Parallel()
	const room, busy = 100, 50
	c := cacheFor(room)
	for n := range int64(busy) {
		c.put(item{n, Never}, 0, 0, 0)
	}
	for n := int64(busy); n < 100*room; n++ {
		for i := range int64(5) {
			if used := (5*n + i) % busy; !has(c, used) {
				t.Fatalf("item %d is in use, but %d others have pushed it out", used, n)
			}
		}
		c.put(item{n, Never}, int(n%3)*itemOverhead/2, 0, 0)
		if size := sizeOf(c); size.Bytes > room*itemOverhead {
			t.Fatalf("%d bytes, want at most %d", size.Bytes, room*itemOverhead)
		}
	}
}

func TestCache_AFullCacheTakesNewItems(t *testing.T) {
	t.Parallel()
	c := cacheFor(10)
	for n := range int64(100) {
		if c.put(item{n, Never}, 0, 0, 0); !has(c, n) {
			t.Fatalf("item %d is missing", n)
		}
	}
	if c.put(item{100, Never}, 10*itemOverhead, 0, 0); has(c, 100) || sizeOf(c).Entries != 10 {
		t.Errorf("an item above the bound has changed the cache: %+v", sizeOf(c))
	}
}

func TestCache_ExpiredItemsDoNotPileUp(t *testing.T) {
	t.Parallel()
	const life = 100
	c := cacheFor(100 * life)
	for now := range int64(50 * life) {
		c.put(item{now, now + life}, 0, 0, now)
		if n := sizeOf(c).Entries; n > 2*life {
			t.Fatalf("%d items, of which %d are valid", n, life)
		}
		if oldest := max(now-life+1, 0); !has(c, oldest) {
			t.Fatalf("item %d is gone at %d", oldest, now)
		}
	}
}

func TestCache_AsksAboutEachEpochOnce(t *testing.T) {
	t.Parallel()
	c := cacheFor(10)
	c.put(item{1, Never}, 0, 3, 0)
	for _, step := range []struct {
		epoch, since  uint64 // since is 0 if the cache must not ask
		changed, want bool
	}{{3, 0, false, true}, {5, 3, false, true}, {5, 0, false, true}, {4, 0, false, true}, {6, 5, true, false}, {6, 0, false, false}} {
		var asked uint64
		_, ok := c.get(item{n: 1}.hashStart(), step.epoch, func(_ item, since uint64) bool {
			asked = since
			return step.changed
		})
		if ok != step.want || asked != step.since {
			t.Fatalf("%+v: found %v, and asked about epoch %d", step, ok, asked)
		}
	}
}

// Keys that stay are scattered among many that come and go. They must not keep the others' blocks alive.
func TestCache_CountsTheMemoryThatItTakes(t *testing.T) {
	const bound, staying = 16 << 20, 20_000
	key := func(n int) packedKey {
		hash := sha256.Sum256([]byte(strconv.Itoa(n)))
		return packedKey{text: packed(string(hash[:]) + "\x00" + strings.Repeat("x", 100) + strconv.Itoa(n))}
	}
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before, c := heap(), newCache[packedKey](bound)
	for n := range 10 * staying {
		k := key(n)
		c.put(k, k.bytes(), 0, 0)
		if n%10 != 0 {
			c.get(k.hashStart(), 1, func(packedKey, uint64) bool { return true }) // it has changed
		}
	}
	var size CacheSize
	c.addTo(&size, 0)
	if got, most := heap()-before, size.Bytes+cacheShards*2*blockBytes; got > most {
		t.Errorf("the cache takes %d bytes, but counts %d", got, size.Bytes)
	}
	for n := 0; n < 10*staying; n += 10 {
		if got, _ := c.get(key(n).hashStart(), 0, nil); got != key(n) {
			t.Fatalf("key %d has become %q", n, got.text)
		}
	}
}
