package ledger

import "sluice/limiter/internal/table"

const (
	// sweepIntervals is the number of gossip intervals in which Tidy examines all buckets. By default, they last 50 seconds.
	sweepIntervals = 1000
	// extraVisits is how many further buckets Tidy considers in a small shard, so that the auditor sees short windows.
	extraVisits = 32
	// bucketsPerLostVisit is the number of buckets for which a shard gets one extra visit less. So no lock is held for long.
	bucketsPerLostVisit = 128
)

// Tidy does the sweeping that is due in a shard after so many gossip intervals. Every bucket is examined about once a minute. In
// a small shard, those that cannot wait so long get extra visits (see table.Bucket.CanWait). The caller holds the shard's lock.
func (l *Ledger) Tidy(sh *table.Shard, intervals int) {
	if sh.Closed {
		return
	}
	regular := 1 + intervals*sh.Live/sweepIntervals
	if extra := extraVisits - sh.Live/bucketsPerLostVisit; extra > 0 {
		l.sweepPacked(sh, &sh.ExtraSweep, regular+extra, true)
		l.sweepUnpacked(sh, &sh.ExtraSweep, regular+extra, true)
	}
	l.SweepShard(sh, regular)
}

// sweepPacked examines up to n packed buckets (idle buckets, serialized in the memory pages of sh.Arena). It audits them, drops
// their expired subwindows, and frees the buckets whose state no longer matters. If a bucket needs no change, it may be moved to
// a fuller page, so that nearly empty pages can be released. If extra is true, it skips the buckets that can wait.
func (l *Ledger) sweepPacked(sh *table.Shard, cursor *table.SweepCursor, n int, extra bool) {
	for ; n > 0; n-- {
		at := sh.Arena.Next(cursor.Packed)
		if at == 0 {
			cursor.Packed = 0
			return
		}
		cursor.Packed = at + 1
		canWait := sh.PackedCanWait(at)
		if extra && canWait {
			continue
		}
		b := sh.Open(at)
		had, audited, lent := len(b.Subwindows), b.Audited(), b.Loans()
		l.Audit(sh, b)
		l.DropExpired(b)
		idle := l.idle(sh, b)
		unchanged := len(b.Subwindows) == had && b.Audited() == audited && b.Loans() == lent && b.CanWait() == canWait
		if !idle && unchanged {
			to := sh.Arena.Compact(at)
			if to != 0 {
				sh.Index.Change(table.IndexHash(&b.ID), at, to)
			}
			continue
		}
		// From here on, the bucket's old serialized form must not be read again. It may refer to a record in the records file
		// that the calls above have released, and that another bucket may reuse.
		hash := table.IndexHash(&b.ID)
		if idle {
			sh.Arena.Free(at)
			sh.Index.Change(hash, at, table.Tombstone)
			sh.Forget(b)
			continue
		}
		kind := sh.Arena.ClearDirty(at)
		sh.Arena.Free(at)
		sh.Buf = l.Records.AppendPacked(sh.Buf[:0], b)
		to := sh.Arena.Alloc(len(sh.Buf))
		// The new serialized form can be longer than the old one: a bucket's ID is stored in its record, so a bucket that has
		// lost its record must hold the ID itself. If sh.Arena has no space for it, keep the bucket as an ordinary struct
		// instead.
		if to == 0 {
			unpacked := sh.Alloc()
			i := unpacked.Index
			*unpacked = *b
			unpacked.Index = i
			unpacked.Subwindows = append(unpacked.First[:0], b.Subwindows...)
			sh.Scratch = nil // b is the scratch bucket, whose slices now belong to unpacked
			if kind >= 0 {
				sh.ListDirty(unpacked, kind)
			}
			sh.Index.Change(hash, at, table.EntryUnpacked|table.Entry(i))
			continue
		}
		copy(sh.Arena.Bytes(to), sh.Buf)
		if kind >= 0 {
			sh.Arena.SetDirty(to, kind)
		}
		sh.Index.Change(hash, at, to)
	}
}

// SweepShard examines up to n packed (serialized) buckets and up to n unpacked ones. It audits them, and frees the buckets whose
// state no longer matters. The caller holds the shard's lock.
func (l *Ledger) SweepShard(sh *table.Shard, n int) {
	if sh.Closed {
		return
	}
	l.sweepPacked(sh, &sh.RegularSweep, n, false)
	l.sweepUnpacked(sh, &sh.RegularSweep, n, false)
}

// sweepUnpacked is like sweepPacked for the buckets in sh.Slab.
func (l *Ledger) sweepUnpacked(sh *table.Shard, cursor *table.SweepCursor, n int, extra bool) {
	for n = min(n, len(sh.Slab)); n > 0; n-- {
		if cursor.Unpacked >= len(sh.Slab) {
			cursor.Unpacked = 0
		}
		b := sh.Slab[cursor.Unpacked]
		cursor.Unpacked++
		if b == nil || !b.Live {
			continue
		}
		if extra {
			b.SkipSweep = b.SkipSweep || b.CanWait()
			if b.SkipSweep {
				continue
			}
		}
		l.Audit(sh, b)
		l.DropExpired(b)
		if l.idle(sh, b) {
			sh.Drop(b)
		}
	}
}

// SweepOverflows frees the overflow buckets whose windows have expired. A shard has few overflow buckets, so each call examines
// all of them. The caller holds the shard's lock.
func (l *Ledger) SweepOverflows(sh *table.Shard) {
	if sh.Closed {
		return
	}
	for id, b := range sh.Overflows { // The random order does not affect the result.
		l.DropExpired(b)
		if l.idle(sh, b) {
			delete(sh.Overflows, id)
		}
	}
}
