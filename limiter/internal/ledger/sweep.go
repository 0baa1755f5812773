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
		had, audited, lent := len(b.Wins), b.Audited(), b.Loans()
		l.Audit(sh, b)
		l.DropWindows(b)
		idle := l.idle(sh, b)
		if !idle && len(b.Wins) == had && b.Audited() == audited && b.Loans() == lent {
			if to := sh.Arena.Gather(at); to != 0 {
				sh.Index.Change(table.IndexHash(&b.ID), at, to)
			}
			continue
		}
		// Its record may be another's from here on: nothing may read the old block.
		h := table.IndexHash(&b.ID)
		if idle {
			sh.Arena.Release(at)
			sh.Index.Change(h, at, table.Tombstone)
			sh.Forget(b)
			continue
		}
		kind := sh.Arena.Unmark(at)
		sh.Arena.Release(at)
		sh.Buf = l.Records.AppendPacked(sh.Buf[:0], b)
		to := sh.Arena.Alloc(len(sh.Buf))
		if to == 0 { // it got its name back from the record, and the arena is full
			full := sh.Alloc()
			i := full.Index
			*full = *b
			full.Index = i
			full.Wins = append(full.First[:0], b.Wins...)
			sh.Lent = nil
			if kind >= 0 {
				sh.List(full, kind)
			}
			sh.Index.Change(h, at, table.EntryFull|table.Entry(i))
			continue
		}
		copy(sh.Arena.Bytes(to), sh.Buf)
		if kind >= 0 {
			sh.Arena.Mark(to, kind)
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
		l.DropWindows(b)
		if l.idle(sh, b) {
			sh.Drop(b)
		}
	}
}

// SweepCells frees overflow cells whose windows are gone. They are few.
func (l *Ledger) SweepCells(sh *table.Shard) {
	if sh.Closed {
		return
	}
	for id, c := range sh.Cells { // the order decides nothing
		l.DropWindows(c)
		if l.idle(sh, c) {
			delete(sh.Cells, id)
		}
	}
}
