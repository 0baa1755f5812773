package table

import (
	"encoding/binary"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// MarkDirty notes that the others do not know b's counters yet. Near its limit they matter most.
func (sh *Shard) MarkDirty(b *Bucket, limit int64, win *Subwindow) {
	if b.Overflow || b.Dirty && b.dirtyKind == DirtyUrgent {
		return
	}
	kind, _ := b.Urgency(limit, win)
	sh.MarkDirtyAs(b, kind)
}

// MarkDirtyAs lists b among the news of a kind, unless it is listed as urgently already.
func (sh *Shard) MarkDirtyAs(b *Bucket, kind int) {
	if b.Dirty {
		if kind == DirtyNormal || b.dirtyKind == DirtyUrgent {
			return
		}
		sh.unlistDirty(b)
	}
	sh.ListDirty(b, kind)
}

// Urgency returns the kind of b's news after a change in win. For DirtyNormal, cold is how many more grains can be spent before
// the news becomes hot.
func (b *Bucket) Urgency(limit int64, win *Subwindow) (kind int, cold int64) {
	if cold = limit*rule.Unit/8 - 1 - b.Load(win.N); len(win.Transfers) > 0 || cold < 0 {
		return DirtyUrgent, 0
	}
	return DirtyNormal, cold
}

// Load is what this node has used and given in the run that ends with part n, and after it.
func (b *Bucket) Load(n int64) (sum int64) {
	for i := len(b.Subwindows) - 1; i >= 0 && b.Subwindows[i].N >= b.Grid().First(n); i-- {
		sum += b.Subwindows[i].Used + b.Subwindows[i].Given
	}
	return sum
}

type UpdatePacket struct {
	Kind  uint8
	Pass  uint8 // of levels
	Buf   []byte
	Lead  int // of the byte that counts entries
	Count uint8
}

// BeginPacket starts the packet: of news, or of one group to be passed on.
func (tb *Table) BeginPacket(p *UpdatePacket, t rule.Instant) {
	seq := tb.Seq.Add(1)
	h := wire.Header{Kind: p.Kind, Sender: tb.SelfHash, Inc: tb.Inc, Seq: seq, Clock: t.Millis}
	p.Buf = wire.AppendHeader(p.Buf, h)
	switch p.Kind {
	case wire.TypeRelay:
		p.Buf = wire.AppendGroup(append(p.Buf, 1, 1), h)
	case wire.TypeLevels:
		p.Buf = wire.AppendGroup(append(p.Buf, p.Pass, 1), h)
		p.Buf = binary.LittleEndian.AppendUint64(p.Buf, uint64(t.Mono))
	}
	p.Lead = len(p.Buf)
	p.Buf = append(p.Buf, 0)
}

func (p *UpdatePacket) HasSpace() bool {
	return len(p.Buf)+wire.MaxEntry <= rule.MaxPacket && p.Count < wire.MaxEntries
}

// MarkAllDirty makes every bucket news.
func (tb *Table) MarkAllDirty() {
	for i := range tb.Shards {
		sh := &tb.Shards[i]
		sh.Mu.Lock()
		for _, b := range sh.Slab {
			if b != nil && b.Live && !sh.Closed {
				sh.MarkDirtyNormal(b)
			}
		}
		sh.Arena.setAllDirty()
		sh.Mu.Unlock()
	}
}

// MarkDirtyNormal is touch if nothing changed that is near its limit.
func (sh *Shard) MarkDirtyNormal(b *Bucket) {
	if !b.Dirty && !b.Overflow {
		sh.ListDirty(b, normalKind(b.Alg))
	}
}

// normalKind is the kind of news of a bucket of which nothing is urgent.
func normalKind(alg rule.Algorithm) int {
	if alg == rule.TokenBucket {
		return DirtyTokens
	}
	return DirtyNormal
}

// Pending reports whether the shard has news to tell or loans to return. The caller holds its lock.
func (sh *Shard) Pending() bool {
	for kind := range sh.Dirty {
		if len(sh.Dirty[kind]) > 0 || sh.Arena.Dirty[kind] > 0 {
			return true
		}
	}
	return len(sh.Borrowers) > 0
}
