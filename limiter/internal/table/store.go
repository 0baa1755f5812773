package table

import "sluice/limiter/internal/rule"

// Where a shard keeps its buckets: those in use as structs in slab, the others packed in arena, all named by index. A
// *bucket is good until its shard's lock is given back: then trim may pack it.

const (
	// FullPerShard is how many buckets a shard keeps in full form; those used again soon need no unpacking.
	FullPerShard = 160
	// trimTries bounds what one call looks at to find one to pack.
	trimTries = 8
	// warmSpares is how many unused structs a shard keeps. It keeps those that are reused first.
	warmSpares = 64
)

// named reports whether e is the entry of id.
func (sh *Shard) named(e Entry, id *rule.BucketID) bool {
	if e&EntryFull != 0 {
		return sh.Slab[e&entryAt].ID == *id
	}
	return sh.Records.PackedName(sh.Arena.Bytes(e&entryAt)) == *id
}

// hashAt is the hash of the name of e's bucket.
func (sh *Shard) hashAt(e Entry) uint64 {
	if e&EntryFull != 0 {
		return IndexHash(&sh.Slab[e&entryAt].ID)
	}
	id := sh.Records.PackedName(sh.Arena.Bytes(e & entryAt))
	return IndexHash(&id)
}

// nearby remembers the buckets that were found last. The way through the index takes three more reads from memory, each of
// which waits for the one before.
type nearby [64]hint

// hint is only a guess: its struct may hold another bucket by now.
type hint struct {
	tag    uint64 // of the name, so that other names need not read the bucket
	bucket *Bucket
}

func (n *nearby) hint(id *rule.BucketID) *hint { return &n[int(id[13])%len(n)] }

// Get finds a bucket for a caller that may change it; nil for none.
func (sh *Shard) Get(id *rule.BucketID) *Bucket {
	b := sh.Find(id)
	if b != nil {
		b.Headroom.Stale = true
	}
	return b
}

// Find finds a bucket and unpacks it if need be; nil for none. A caller that changes the bucket must update or void its headroom.
func (sh *Shard) Find(id *rule.BucketID) *Bucket {
	if sh.Closed { // the records, which complete what is packed, are no longer mapped
		return nil
	}
	h := sh.near.hint(id)
	b := h.bucket
	if b == nil || h.tag != rule.LowHash(id) || !b.Live || b.ID != *id {
		if b = sh.getIndexed(id); b == nil {
			return nil
		}
		*h = hint{tag: rule.LowHash(id), bucket: b}
	}
	b.recent = true
	return b
}

func (sh *Shard) getIndexed(id *rule.BucketID) *Bucket {
	e := sh.Lookup(id)
	if e == nil {
		return nil
	}
	if *e&EntryFull != 0 {
		return sh.Slab[*e&entryAt]
	}
	at := *e & entryAt
	b := sh.Alloc()
	sh.Records.Unpack(sh.Arena.Bytes(at), b)
	if kind := sh.Arena.ClearDirty(at); kind >= 0 {
		sh.ListDirty(b, kind)
	}
	sh.Arena.Free(at)
	*e = EntryFull | *e&entryTag | Entry(b.Index)
	return b
}

// Peek is get for reading. It changes nothing in the shard: of a packed bucket it returns a copy.
func (sh *Shard) Peek(id *rule.BucketID) *Bucket {
	if sh.Closed {
		return nil
	}
	e := sh.Lookup(id)
	if e == nil {
		return nil
	}
	if *e&EntryFull != 0 {
		return sh.Slab[*e&entryAt]
	}
	b := &Bucket{}
	sh.Records.Unpack(sh.Arena.Bytes(*e&entryAt), b)
	return b
}

// Add makes a bucket; nil if too many names have the same hash.
func (sh *Shard) Add(id *rule.BucketID, s rule.Span, alg rule.Algorithm) *Bucket {
	b := sh.Alloc()
	b.ID, b.Span, b.Alg = *id, s, alg
	if !sh.insert(IndexHash(id), EntryFull|Entry(b.Index)) {
		sh.recycle(b)
		return nil
	}
	sh.Live++
	sh.classes[rule.Class(id)]++
	return b
}

// Alloc takes an empty bucket in full form.
func (sh *Shard) Alloc() *Bucket {
	if len(sh.Free) == 0 {
		sh.Free = append(sh.Free, int32(len(sh.Slab)))
		sh.Slab = append(sh.Slab, nil)
	}
	i := sh.Free[len(sh.Free)-1]
	sh.Free = sh.Free[:len(sh.Free)-1]
	b := sh.Slab[i]
	if b == nil {
		b = &Bucket{Index: i}
		b.Subwindows = b.First[:0]
		sh.Slab[i] = b
	}
	b.Live, b.recent = true, true
	return b
}

// recycle empties a bucket that nothing names any more. What it allocated is kept for the next buckets.
func (sh *Shard) recycle(b *Bucket) {
	i := b.Index
	b.reset()
	sh.Free = append(sh.Free, i)
	if cold := len(sh.Free) - 1 - warmSpares; cold >= 0 {
		sh.Slab[sh.Free[cold]] = nil
	}
}

// Drop forgets a bucket.
func (sh *Shard) Drop(b *Bucket) {
	sh.unlistDirty(b)
	sh.Index.Change(IndexHash(&b.ID), EntryFull|Entry(b.Index), Tombstone)
	sh.Forget(b)
	sh.recycle(b)
}

func (sh *Shard) Forget(b *Bucket) {
	sh.Live--
	sh.classes[rule.Class(&b.ID)]--
	if sh.Live == 0 {
		sh.Index = index{}
	}
}

// Pack moves a bucket into the arena, if nothing hangs on it that its packed form does not keep.
func (tb *Table) Pack(sh *Shard, b *Bucket, mono int64) bool {
	if !b.Packable(mono) {
		return false
	}
	if tb.Disabled&rule.PackTransfers != 0 {
		for i := range b.Subwindows {
			b.Subwindows[i].Given = 0
		}
		if b.Tokens != nil && b.Tokens.Loans != nil {
			b.Tokens.Loans.Out = b.Tokens.Loans.Out[:0]
		}
	}
	sh.Buf = tb.Records.AppendPacked(sh.Buf[:0], b)
	at := sh.Arena.Alloc(len(sh.Buf))
	if at == 0 {
		return false
	}
	copy(sh.Arena.Bytes(at), sh.Buf)
	if b.Dirty {
		kind := b.dirtyKind
		sh.unlistDirty(b)
		sh.Arena.SetDirty(at, kind)
	}
	sh.Index.Change(IndexHash(&b.ID), EntryFull|Entry(b.Index), at)
	sh.recycle(b)
	return true
}

// Trim packs buckets while more than FullPerShard are in full form: such as were not used since it last came by.
func (tb *Table) Trim(sh *Shard, mono int64) {
	for tries := trimTries; tries > 0 && len(sh.Slab)-len(sh.Free) > tb.FullPerShard && !sh.Closed; tries-- {
		tb.packNext(sh, mono)
	}
}

// PackIdle packs those of up to n buckets that were not used since it last came by.
func (tb *Table) PackIdle(sh *Shard, mono int64, n int) {
	for n = min(n, len(sh.Slab)); n > 0 && !sh.Closed; n-- {
		tb.packNext(sh, mono)
	}
}

func (tb *Table) packNext(sh *Shard, mono int64) {
	if sh.trimAt++; sh.trimAt >= len(sh.Slab) {
		sh.trimAt = 0
	}
	b := sh.Slab[sh.trimAt]
	switch {
	case b == nil || !b.Live:
	case b.recent:
		b.recent = false
	default:
		tb.Pack(sh, b, mono)
	}
}

// ListDirty notes a bucket in full form among those with news.
func (sh *Shard) ListDirty(b *Bucket, kind int) {
	b.Dirty, b.dirtyKind, b.ListAt = true, kind, int32(len(sh.Dirty[kind]))
	sh.Dirty[kind] = append(sh.Dirty[kind], b.Index)
}

func (sh *Shard) unlistDirty(b *Bucket) {
	if !b.Dirty {
		return
	}
	b.Dirty = false
	list := sh.Dirty[b.dirtyKind]
	last := list[len(list)-1]
	list[b.ListAt] = last
	sh.Slab[last].ListAt = b.ListAt
	sh.Dirty[b.dirtyKind] = list[:len(list)-1]
}

// Open unpacks the bucket at at into a struct that the shard lends until the next call. It stays packed.
func (sh *Shard) Open(at block) *Bucket {
	b := sh.Scratch
	if b == nil {
		b = &Bucket{Index: -1}
		sh.Scratch = b
	}
	b.reset()
	b.Live = true
	sh.Records.Unpack(sh.Arena.Bytes(at), b)
	return b
}

// All visits the buckets of either form and the overflow cells, in no certain order.
func (sh *Shard) All(visit func(b *Bucket)) {
	for _, b := range sh.Slab {
		if b != nil && b.Live {
			visit(b)
		}
	}
	for at := sh.Arena.Next(0); at != 0; at = sh.Arena.Next(at + 1) {
		visit(sh.Open(at))
	}
	for _, b := range sh.Overflows {
		visit(b)
	}
}

// Loans is how many loans to others run.
func (b *Bucket) Loans() int {
	if b.Tokens == nil || b.Tokens.Loans == nil {
		return 0
	}
	return len(b.Tokens.Loans.Out)
}

// Audited is how many of its windows the auditor is done with.
func (b *Bucket) Audited() (count int) {
	for i := range b.Subwindows {
		if b.Subwindows[i].Audited {
			count++
		}
	}
	return count
}
