package table

import (
	"encoding/binary"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// Touch notes that the others do not know b's counters yet. Near its limit they matter most.
func (sh *Shard) Touch(b *Bucket, limit int64, win *Window) {
	if b.Cell || b.Dirty && b.kind == MarkHot {
		return
	}
	kind, _ := b.Urgency(limit, win)
	sh.TouchAs(b, kind)
}

// TouchAs lists b among the news of a kind, unless it is listed as urgently already.
func (sh *Shard) TouchAs(b *Bucket, kind int) {
	if b.Dirty {
		if kind == MarkCold || b.kind == MarkHot {
			return
		}
		sh.unlist(b)
	}
	sh.List(b, kind)
}

// Urgency returns the kind of b's news after a change in win. For MarkCold, cold is how many more grains can be spent before
// the news becomes hot.
func (b *Bucket) Urgency(limit int64, win *Window) (kind int, cold int64) {
	if cold = limit*rule.Grains/8 - 1 - b.Load(win.N); len(win.Cells) > 0 || cold < 0 {
		return MarkHot, 0
	}
	return MarkCold, cold
}

// Load is what this node has used and given in the run that ends with part n, and after it.
func (b *Bucket) Load(n int64) (sum int64) {
	for i := len(b.Wins) - 1; i >= 0 && b.Wins[i].N >= b.Grid().First(n); i-- {
		sum += b.Wins[i].Used + b.Wins[i].Given
	}
	return sum
}

type NewsPacket struct {
	Kind  uint8
	Pass  uint8 // of levels
	Buf   []byte
	Lead  int // of the byte that counts entries
	Count uint8
}

// Begin starts the packet: of news, or of one group to be passed on.
func (tb *Table) Begin(p *NewsPacket, t rule.Instant) {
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

func (p *NewsPacket) Room() bool {
	return len(p.Buf)+wire.MaxEntry <= rule.MaxPacket && p.Count < wire.MaxEntries
}

// Retell makes every bucket news.
func (tb *Table) Retell() {
	for i := range tb.Shards {
		sh := &tb.Shards[i]
		sh.Mu.Lock()
		for _, b := range sh.Slab {
			if b != nil && b.Live && !sh.Closed {
				sh.TouchCold(b)
			}
		}
		sh.Arena.markAll()
		sh.Mu.Unlock()
	}
}

// TouchCold is touch if nothing changed that is near its limit.
func (sh *Shard) TouchCold(b *Bucket) {
	if !b.Dirty && !b.Cell {
		sh.List(b, coldMark(b.Alg))
	}
}

// coldMark is the kind of news of a bucket of which nothing is urgent.
func coldMark(alg rule.Algorithm) int {
	if alg == rule.TokenBucket {
		return MarkLevel
	}
	return MarkCold
}

// Pending reports whether the shard has news to tell or loans to return. The caller holds its lock.
func (sh *Shard) Pending() bool {
	for kind := range sh.News {
		if len(sh.News[kind]) > 0 || sh.Arena.Marked[kind] > 0 {
			return true
		}
	}
	return len(sh.Borrowers) > 0
}
