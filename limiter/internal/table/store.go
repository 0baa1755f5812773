package table

import "sluice/limiter/internal/rule"

// A shard keeps recently used buckets as structs in Shard.Slab. All other buckets are packed: serialized into a few bytes in
// Shard.Arena. Shard.Index finds both kinds by ID. A *Bucket is valid only until the shard's lock is released, because Table.Trim
// may then pack the bucket and reuse the struct.

const (
	// UnpackedPerShard is the number of buckets that a shard keeps as structs, so that frequently used buckets need no decoding.
	UnpackedPerShard = 160
	// trimTries limits how many buckets one call of Trim examines.
	trimTries = 8
	// warmSpares limits how many unused Bucket structs a shard keeps for reuse. It keeps the most recently freed structs.
	warmSpares = 48
	// keepEvery says how often PackNewest lets a bucket stay unpacked: once in this many calls.
	keepEvery = 32
)

// named reports whether the index entry e belongs to the bucket with the given ID.
func (sh *Shard) named(e Entry, id *rule.BucketID) bool {
	if e&EntryUnpacked != 0 {
		return sh.Slab[e&entryAt].ID == *id
	}
	return sh.Records.PackedID(sh.Arena.Bytes(e&entryAt)) == *id
}

// hashAt returns the IndexHash of the bucket that the index entry e refers to.
func (sh *Shard) hashAt(e Entry) uint64 {
	if e&EntryUnpacked != 0 {
		return IndexHash(&sh.Slab[e&entryAt].ID)
	}
	id := sh.Records.PackedID(sh.Arena.Bytes(e & entryAt))
	return IndexHash(&id)
}

// nearby is a small cache of recently found buckets. It saves a lookup in the index, which is slow because it takes three more
// memory reads, each of which must wait for the previous one.
type nearby [64]hint

// hint is an entry in the cache of recently found buckets. It can be stale, because the Bucket struct may have been reused.
type hint struct {
	tag    uint64 // the rule.LowHash of the bucket's ID; it reveals a cache miss without a read of the Bucket struct
	bucket *Bucket
}

func (n *nearby) hint(id *rule.BucketID) *hint { return &n[int(id[13])%len(n)] }

// Get is like Find, but for callers that will change the bucket. It invalidates Bucket.Headroom, the cached number of units that
// requests may take without a full check.
func (sh *Shard) Get(id *rule.BucketID) *Bucket {
	b := sh.Find(id)
	if b != nil {
		b.Headroom.Stale = true
	}
	return b
}

// Find returns the bucket with the given ID, and unpacks (decodes) it if necessary. It returns nil if the bucket does not exist
// or the shard is closed. A caller that changes the bucket must update or invalidate Bucket.Headroom, the cached number of units
// that requests may take without a full check.
func (sh *Shard) Find(id *rule.BucketID) *Bucket {
	if sh.Closed { // Decoding an idle bucket may read the records file, which is unmapped once the limiter is closed.
		return nil
	}
	h := sh.near.hint(id)
	b := h.bucket
	if b == nil || h.tag != rule.LowHash(id) || !b.Live || b.ID != *id {
		b = sh.getIndexed(id)
		if b == nil {
			return nil
		}
		*h = hint{tag: rule.LowHash(id), bucket: b}
	}
	b.recent = true
	b.SkipSweep = false
	return b
}

// getIndexed looks up the ID in the index, and returns the bucket or nil. It unpacks the bucket if necessary.
func (sh *Shard) getIndexed(id *rule.BucketID) *Bucket {
	e := sh.Lookup(id)
	if e == nil {
		return nil
	}
	if *e&EntryUnpacked != 0 {
		return sh.Slab[*e&entryAt]
	}
	at := *e & entryAt
	b := sh.Alloc()
	sh.Records.Unpack(sh.Arena.Bytes(at), b)
	kind := sh.Arena.ClearDirty(at)
	if kind >= 0 {
		sh.ListDirty(b, kind)
	}
	sh.Arena.Free(at)
	*e = EntryUnpacked | *e&entryTag | Entry(b.Index)
	return b
}

// Peek returns the bucket with the given ID for reading, or nil. It changes nothing in the shard. If the bucket is packed
// (serialized), Peek returns a decoded copy.
func (sh *Shard) Peek(id *rule.BucketID) *Bucket {
	if sh.Closed {
		return nil
	}
	e := sh.Lookup(id)
	if e == nil {
		return nil
	}
	if *e&EntryUnpacked != 0 {
		return sh.Slab[*e&entryAt]
	}
	b := &Bucket{Strict: sh.strict}
	sh.Records.Unpack(sh.Arena.Bytes(*e&entryAt), b)
	return b
}

// FindOwn is like Peek, but decodes a packed bucket as [Shard.OpenOwn] does, and so allocates nothing.
func (sh *Shard) FindOwn(id *rule.BucketID) *Bucket {
	if sh.Closed {
		return nil
	}
	e := sh.Lookup(id)
	if e == nil {
		return nil
	}
	if *e&EntryUnpacked != 0 {
		return sh.Slab[*e&entryAt]
	}
	return sh.OpenOwn(*e & entryAt)
}

// Add creates an empty bucket, without checking the shard's capacity. The shard must have no bucket with this ID. Add returns nil
// if too many IDs have colliding hashes.
func (sh *Shard) Add(id *rule.BucketID, s rule.Span, alg rule.Algorithm, tenant rule.Tenant) *Bucket {
	b := sh.Alloc()
	b.ID = *id
	b.Span = s
	b.Alg = alg
	b.Tenant = tenant
	inserted := sh.insert(IndexHash(id), EntryUnpacked|Entry(b.Index))
	if !inserted {
		sh.recycle(b)
		return nil
	}
	sh.Live++
	sh.count(b, 1)
	return b
}

// Alloc returns an empty Bucket struct from sh.Slab. It does not add the bucket to the index.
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
	b.Live = true
	b.Strict = sh.strict
	b.recent = true
	sh.newest = b
	return b
}

// recycle clears a Bucket struct that the index no longer refers to, and keeps its memory for later buckets.
func (sh *Shard) recycle(b *Bucket) {
	i := b.Index
	b.reset()
	sh.Free = append(sh.Free, i)
	if cold := len(sh.Free) - 1 - warmSpares; cold >= 0 {
		sh.Slab[sh.Free[cold]] = nil
	}
}

// Drop removes b from the shard. b must be in sh.Slab, and not a copy of a packed bucket.
func (sh *Shard) Drop(b *Bucket) {
	sh.unlistDirty(b)
	sh.Index.Change(IndexHash(&b.ID), EntryUnpacked|Entry(b.Index), Tombstone)
	sh.Forget(b)
	sh.recycle(b)
}

// Forget lowers the shard's counts of buckets by one. The caller must have removed b from the index already. If b was the shard's
// last bucket, Forget releases the index's memory.
func (sh *Shard) Forget(b *Bucket) {
	sh.Live--
	sh.count(b, -1)
	if sh.Live == 0 {
		sh.Index = index{}
	}
}

// Pack serializes b into sh.Arena and frees its struct, which must be in sh.Slab. If b is not Packable or the arena is full, Pack
// returns false and changes nothing. The parameter mono is the current time in monotonic nanoseconds.
func (tb *Table) Pack(sh *Shard, b *Bucket, mono int64) bool {
	if !b.Packable(mono) {
		return false
	}
	if !tb.Disabled.Keeps(rule.PackTransfers) { // A bucket that forgets its loans spends the lent units again.
		for i := range b.Subwindows {
			b.Subwindows[i].Given = 0
		}
		if b.Tokens != nil && b.Tokens.Loans != nil {
			b.Tokens.Loans.Out = b.Tokens.Loans.Out[:0]
		}
	}
	if !tb.Without.Keeps(rule.RememberSpill) && b.Tokens != nil && b.Tokens.Content > 0 {
		b.Tokens.Spilled = 0
	}
	if tb.shortOfMemory(sh) {
		b.Stamps.Merge(b.Grid(), b.Stamps.Latest())
	}
	sh.Buf = tb.Records.AppendPacked(sh.Buf[:0], b)
	at := sh.Arena.Alloc(len(sh.Buf))
	if at == 0 {
		return false
	}
	copy(sh.Arena.Bytes(at), sh.Buf)
	if b.Dirty {
		kind := int(b.dirtyKind)
		sh.unlistDirty(b)
		sh.Arena.SetDirty(at, kind)
	}
	sh.Index.Change(IndexHash(&b.ID), EntryUnpacked|Entry(b.Index), at)
	sh.recycle(b)
	return true
}

// PackNewest packs the bucket that the caller has just unpacked or created, if the shard holds more than tb.UnpackedPerShard as
// structs. Call it before Trim, and only after an operation that has left no request waiting or refused.
//
// If very many buckets are in use, the bucket is probably not needed again soon. It is still in the processor's cache, so packing
// it now is far cheaper than packing an older bucket. One bucket in keepEvery stays unpacked, so a frequently used bucket soon
// replaces an idle one (bimodal insertion, Qureshi et al. 2007).
func (tb *Table) PackNewest(sh *Shard, mono int64) {
	b := sh.newest
	if b == nil || !b.Live || sh.Closed || len(sh.Slab)-len(sh.Free) <= tb.UnpackedPerShard {
		return
	}
	sh.overfull = true
	sh.newcomers++
	if sh.newcomers%keepEvery != 0 {
		tb.Pack(sh, b, mono)
	}
}

// Trim saves memory by packing (serializing) a few idle buckets, if the shard holds more than tb.UnpackedPerShard as structs.
func (tb *Table) Trim(sh *Shard, mono int64) {
	sh.newest = nil
	for tries := trimTries; tries > 0 && len(sh.Slab)-len(sh.Free) > tb.UnpackedPerShard && !sh.Closed; tries-- {
		tb.packNext(sh, mono)
	}
}

// PackIdle visits the next n buckets in sh.Slab, and packs (serializes) those that were not used since the previous visit.
//
// While buckets keep finding sh.Slab full, it visits none. That would save no memory, because others would take their places.
func (tb *Table) PackIdle(sh *Shard, mono int64, n int) {
	sh.updated.advance(mono)
	if sh.overfull {
		sh.overfull = false
		return
	}
	for n = min(n, len(sh.Slab)); n > 0 && !sh.Closed; n-- {
		tb.packNext(sh, mono)
	}
}

// packNext visits the next bucket in sh.Slab. If the bucket was not used since the previous visit, it tries to serialize it.
func (tb *Table) packNext(sh *Shard, mono int64) {
	sh.trimAt++
	if sh.trimAt >= len(sh.Slab) {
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

// ListDirty marks b as changed, and appends it to the given gossip queue, such as DirtyUrgent. b must be in sh.Slab, and must not
// be queued already.
func (sh *Shard) ListDirty(b *Bucket, kind int) {
	b.Dirty = true
	b.dirtyKind = uint8(kind)
	b.ListAt = int32(len(sh.Dirty[kind]))
	sh.Dirty[kind] = append(sh.Dirty[kind], b.Index)
}

// unlistDirty removes b from its gossip queue, if it is in one.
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

// Open decodes the packed bucket at the given arena address into sh.Scratch, and returns this copy. The copy is valid until the
// next call. The bucket itself stays packed.
func (sh *Shard) Open(at Entry) *Bucket { return sh.open(at, true) }

// OpenOwn is like Open, but saves the time to decode Bucket.Peers, which stays empty.
func (sh *Shard) OpenOwn(at Entry) *Bucket { return sh.open(at, false) }

func (sh *Shard) open(at Entry, withPeers bool) *Bucket {
	b := sh.Scratch
	if b == nil {
		b = &Bucket{Index: -1}
		sh.Scratch = b
	}
	b.reset()
	b.Live = true
	b.Strict = sh.strict
	sh.Records.unpack(sh.Arena.Bytes(at), b, withPeers)
	return b
}

// All calls visit for every bucket of the shard, including the overflow buckets, in no particular order. For a packed bucket,
// visit gets a temporary copy.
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

// Loans returns the number of open leases that this node has given out from the token bucket b.
func (b *Bucket) Loans() int {
	if b.Tokens == nil || b.Tokens.Loans == nil {
		return 0
	}
	return len(b.Tokens.Loans.Out)
}

// Audited returns the number of b's subwindows that the auditor has finished checking.
func (b *Bucket) Audited() (count int) {
	for i := range b.Subwindows {
		if b.Subwindows[i].Audited {
			count++
		}
	}
	return count
}
