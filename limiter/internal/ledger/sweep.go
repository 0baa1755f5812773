package ledger

import "sluice/limiter/internal/table"

// sweepPacked looks at up to n packed buckets, drops windows that are gone and forgets buckets with nothing left to
// remember. It moves the others together.
func (l *Ledger) sweepPacked(sh *table.Shard, n int) {
	for ; n > 0; n-- {
		at := sh.Arena.Next(sh.SweepBlock)
		if at == 0 {
			sh.SweepBlock = 0
			return
		}
		sh.SweepBlock = at + 1
		b := sh.Open(at)
		had, audited, lent := len(b.Subwindows), b.Audited(), b.Loans()
		l.Audit(sh, b)
		l.DropExpired(b)
		idle := l.idle(sh, b)
		if !idle && len(b.Subwindows) == had && b.Audited() == audited && b.Loans() == lent {
			if to := sh.Arena.Compact(at); to != 0 {
				sh.Index.Change(table.IndexHash(&b.ID), at, to)
			}
			continue
		}
		// Its record may be another's from here on: nothing may read the old block.
		h := table.IndexHash(&b.ID)
		if idle {
			sh.Arena.Free(at)
			sh.Index.Change(h, at, table.Tombstone)
			sh.Forget(b)
			continue
		}
		kind := sh.Arena.ClearDirty(at)
		sh.Arena.Free(at)
		sh.Buf = l.Records.AppendPacked(sh.Buf[:0], b)
		to := sh.Arena.Alloc(len(sh.Buf))
		if to == 0 { // it got its name back from the record, and the arena is full
			full := sh.Alloc()
			i := full.Index
			*full = *b
			full.Index = i
			full.Subwindows = append(full.First[:0], b.Subwindows...)
			sh.Scratch = nil
			if kind >= 0 {
				sh.ListDirty(full, kind)
			}
			sh.Index.Change(h, at, table.EntryFull|table.Entry(i))
			continue
		}
		copy(sh.Arena.Bytes(to), sh.Buf)
		if kind >= 0 {
			sh.Arena.SetDirty(to, kind)
		}
		sh.Index.Change(h, at, to)
	}
}

// SweepShard looks at up to n buckets of either form and frees those with nothing left to remember.
func (l *Ledger) SweepShard(sh *table.Shard, n int) {
	if sh.Closed {
		return
	}
	l.sweepPacked(sh, n)
	for n = min(n, len(sh.Slab)); n > 0; n-- {
		if sh.SweepAt >= len(sh.Slab) {
			sh.SweepAt = 0
		}
		b := sh.Slab[sh.SweepAt]
		sh.SweepAt++
		if b == nil || !b.Live {
			continue
		}
		l.Audit(sh, b)
		l.DropExpired(b)
		if l.idle(sh, b) {
			sh.Drop(b)
		}
	}
}

// SweepOverflows frees overflow cells whose windows are gone. They are few.
func (l *Ledger) SweepOverflows(sh *table.Shard) {
	if sh.Closed {
		return
	}
	for id, c := range sh.Overflows { // the order decides nothing
		l.DropExpired(c)
		if l.idle(sh, c) {
			delete(sh.Overflows, id)
		}
	}
}
