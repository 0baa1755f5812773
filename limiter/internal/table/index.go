package table

import "sluice/limiter/internal/rule"

// index finds the buckets of one shard by name: extendible hashing (Fagin et al. 1979) over small pages of open
// addressing, so that it grows by a page at a time and no request waits for a rehash of everything. An entry takes four
// bytes and no pointer; the name itself stands with the bucket.
type index struct {
	Dir   []*indexPage // by the first depth bits of the hash
	depth uint8
}

// An entry is where a bucket is, seven bits of its hash, and whether it is in full or packed form.
type Entry uint32

const (
	EntryFull Entry = 1 << 31
	entryTag  Entry = 0x7f << 24
	entryAt   Entry = 1<<24 - 1
	noEntry   Entry = 0
	Tombstone Entry = 1 // no block has this place

	indexSlots   = 127
	indexMaxUsed = 112
	// maxDepth bounds what names made up to collide can cost.
	maxDepth = 22
)

// indexPage is of 512 bytes.
type indexPage struct {
	entries [indexSlots]Entry
	depth   uint8 // of the bits that its names have in common
	used    uint8 // entries and tombstones
	live    uint8
}

// IndexHash spreads names over the index. Names are keyed hashes already, but those that peers send need not be.
func IndexHash(id *rule.BucketID) uint64 {
	hi, lo := getWords(id)
	return rule.Mix64(lo ^ rule.Mix64(hi))
}

func tagOf(h uint64) Entry { return Entry(h>>32&0x7f) << 24 }

func (p *indexPage) place(h uint64) int { return int(uint64(uint32(h)) * indexSlots >> 32) }

func (x *index) page(h uint64) *indexPage { return x.Dir[h>>(64-x.depth)] }

// Lookup returns the place of id's entry, valid until the next insert; nil for none.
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
		if i++; i == indexSlots {
			i = 0
		}
	}
}

// insert adds the entry of a bucket that has none. It fails only if too many names have the same hash.
func (sh *Shard) insert(h uint64, e Entry) bool {
	x := &sh.Index
	if x.Dir == nil {
		x.Dir = []*indexPage{{}}
	}
	for x.page(h).used >= indexMaxUsed {
		if !sh.split(h) {
			return false
		}
	}
	x.page(h).put(h, e|tagOf(h))
	return true
}

func (p *indexPage) put(h uint64, e Entry) {
	i := p.place(h)
	for p.entries[i] > Tombstone {
		if i++; i == indexSlots {
			i = 0
		}
	}
	if p.entries[i] == noEntry {
		p.used++
	}
	p.entries[i] = e
	p.live++
}

// split makes room in the page of h: by leaving the tombstones out, or with a second page.
func (sh *Shard) split(h uint64) bool {
	x := &sh.Index
	old := x.page(h)
	if old.live <= indexMaxUsed/2 {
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
			dir[2*i], dir[2*i+1] = p, p
		}
		x.Dir, x.depth = dir, x.depth+1
	}
	depth := old.depth + 1
	halves := [2]*indexPage{{depth: depth}, {depth: depth}}
	for _, e := range old.entries {
		if e > Tombstone {
			eh := sh.hashAt(e)
			halves[eh>>(64-depth)&1].put(eh, e)
		}
	}
	// The directory's entries for the old page are neighbours: the first half of them now leads to one half.
	span := uint64(1) << (x.depth - old.depth)
	first := h >> (64 - x.depth) &^ (span - 1)
	for i := range span {
		x.Dir[first+i] = halves[i*2/span]
	}
	return true
}

// Change puts another entry in the place of one that is there.
func (x *index) Change(h uint64, from, to Entry) {
	tag := tagOf(h)
	p := x.page(h)
	for i := p.place(h); ; {
		if p.entries[i] == from|tag {
			if p.entries[i] = to | tag; to == Tombstone {
				p.entries[i] = Tombstone
				p.live--
			}
			return
		}
		if i++; i == indexSlots {
			i = 0
		}
	}
}
