package table

import (
	"sluice/limiter/internal/arena"
	"sluice/limiter/internal/rule"
)

// index is the hash table that finds a shard's buckets by ID. It uses extendible hashing (Fagin et al. 1979) over small pages
// with open addressing. So it grows by one page at a time, and no request waits for the whole table to be rehashed. An entry
// takes four bytes and contains no pointer. The ID itself is stored with the bucket.
type index struct {
	Dir   []*indexPage // the directory of pages, indexed by the top bits of an ID's hash
	depth uint8        // the number of hash bits that index Dir
}

// Entry is an entry of the index. It holds a bucket's location, seven bits of its hash, and whether it is packed (serialized).
// The entry of a packed bucket without the hash's bits is its address in Shard.Arena.
type Entry = arena.Block

const (
	// EntryUnpacked is the bit that says where a bucket is stored. If it is set, the bucket is an ordinary struct in Shard.Slab.
	// Otherwise the bucket is idle, and has been serialized (packed) into Shard.Arena.
	EntryUnpacked Entry = 1 << 31
	// entryTag masks the seven bits that an entry keeps of its ID's hash. A lookup reads a bucket's ID only if these bits match.
	entryTag Entry = 0x7f << 24
	// entryAt masks the bits of an entry that hold the bucket's location. The location is an index into Shard.Slab, or the
	// address of a serialized bucket in Shard.Arena.
	entryAt Entry = 1<<24 - 1
	// noEntry marks a position that has never been used. A lookup stops there.
	noEntry Entry = 0
	// Tombstone marks a deleted entry. No bucket has the address 1, because the pages of Shard.Arena are numbered from 1.
	Tombstone Entry = 1

	// indexSlots is the number of entries in a page.
	indexSlots = 127
	// IndexMaxUsed is the number of entries and tombstones at which a page counts as full.
	IndexMaxUsed = 112
	// maxDepth limits the directory's size, so that IDs that were crafted to collide cannot exhaust the memory.
	maxDepth = 22
)

// indexPage is one page of the index. It takes 512 bytes.
type indexPage struct {
	entries [indexSlots]Entry
	depth   uint8 // the number of top hash bits that all IDs in the page share
	used    uint8 // the number of entries, including tombstones
	live    uint8 // the number of entries, excluding tombstones
}

// IndexHash returns the hash under which the index stores an ID. IDs that this node computes are well distributed already, but an
// ID in a peer's packet can be anything, so all IDs are hashed again.
func IndexHash(id *rule.BucketID) uint64 {
	hi, lo := GetWords(id)
	return rule.Mix64(lo ^ rule.Mix64(hi))
}

func tagOf(h uint64) Entry { return Entry(h>>32&0x7f) << 24 }

// place returns the position in the page at which the search for the hash h starts.
func (p *indexPage) place(h uint64) int { return int(uint64(uint32(h)) * indexSlots >> 32) }

func (x *index) page(h uint64) *indexPage { return x.Dir[h>>(64-x.depth)] }

// Lookup returns a pointer to the index entry of the bucket with the given ID, or nil if the shard has no such bucket. The
// pointer is valid until the next insert.
func (sh *Shard) Lookup(id *rule.BucketID) *Entry {
	if sh.Index.Dir == nil {
		return nil
	}
	h := IndexHash(id)
	p, tag := sh.Index.page(h), tagOf(h)
	for i := p.place(h); ; {
		e := p.entries[i]
		if e == noEntry {
			return nil
		}
		if e&entryTag == tag && e != Tombstone && sh.named(e, id) {
			return &p.entries[i]
		}
		i++
		if i == indexSlots {
			i = 0
		}
	}
}

// insert adds the entry e for a new bucket. The parameter h is the hash of the bucket's ID. The result is false only if too many
// IDs have colliding hashes.
func (sh *Shard) insert(h uint64, e Entry) bool {
	x := &sh.Index
	if x.Dir == nil {
		x.Dir = []*indexPage{{}}
	}
	for x.page(h).used >= IndexMaxUsed {
		madeRoom := sh.split(h)
		if !madeRoom {
			return false
		}
	}
	x.page(h).put(h, e|tagOf(h))
	return true
}

func (p *indexPage) put(h uint64, e Entry) {
	i := p.place(h)
	for p.entries[i] > Tombstone {
		i++
		if i == indexSlots {
			i = 0
		}
	}
	if p.entries[i] == noEntry {
		p.used++
	}
	p.entries[i] = e
	p.live++
}

// split makes room in the page to which the hash h belongs. If at least half of the page's entries mark deleted buckets, split
// removes those entries. Otherwise it divides the page in two. It returns false if the index has reached its size limit,
// maxDepth.
func (sh *Shard) split(h uint64) bool {
	x := &sh.Index
	old := x.page(h)
	if old.live <= IndexMaxUsed/2 {
		entries := old.entries
		*old = indexPage{depth: old.depth}
		for _, e := range entries {
			if e > Tombstone {
				old.put(sh.hashAt(e), e)
			}
		}
		return true
	}
	if old.depth == x.depth {
		if x.depth == maxDepth {
			return false
		}
		dir := make([]*indexPage, 2*len(x.Dir))
		for i, p := range x.Dir {
			dir[2*i] = p
			dir[2*i+1] = p
		}
		x.Dir = dir
		x.depth++
	}
	depth := old.depth + 1
	halves := [2]*indexPage{{depth: depth}, {depth: depth}}
	for _, e := range old.entries {
		if e > Tombstone {
			eh := sh.hashAt(e)
			halves[eh>>(64-depth)&1].put(eh, e)
		}
	}
	// The directory's pointers to the old page are consecutive. Their first half now points to halves[0], and the rest to
	// halves[1].
	span := uint64(1) << (x.depth - old.depth)
	first := h >> (64 - x.depth) &^ (span - 1)
	for i := range span {
		x.Dir[first+i] = halves[i*2/span]
	}
	return true
}

// Change replaces a bucket's index entry. The parameter h is the hash of the bucket's ID. The parameter from is the old entry,
// which must exist, and the parameter to is the new one. If the new entry is Tombstone, the bucket is removed from the index.
func (x *index) Change(h uint64, from, to Entry) {
	tag := tagOf(h)
	p := x.page(h)
	for i := p.place(h); ; {
		if p.entries[i] == from|tag {
			if to == Tombstone {
				p.entries[i] = Tombstone
				p.live--
			} else {
				p.entries[i] = to | tag
			}
			return
		}
		i++
		if i == indexSlots {
			i = 0
		}
	}
}
