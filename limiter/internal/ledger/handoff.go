package ledger

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"io"
	"maps"
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/window"
)

// Depart ends this node's spending and giving permanently. When it returns no counter of a share changes any more.
func (l *Ledger) Depart() {
	for i := range l.Shards {
		sh := &l.Shards[i]
		sh.Mu.Lock()
		sh.Left = l.Off&rule.LeaverStops == 0
		sh.Mu.Unlock()
	}
}

// parting returns what depart leaves, without the entries. applied is the newest leave that it takes into account. The lists
// know nothing of a later leave that makes this node an heir.
func (l *Ledger) parting() (own *roster.Inheritance, others []*roster.Inheritance, applied uint64) {
	list := l.Times.Load().List
	own = &roster.Inheritance{Leaver: l.Self, Ended: list[0].From, Slack: l.SlackMillis}
	for _, s := range list {
		switch {
		case s.Old && s.Boot != l.Boot:
			own.LostThrough = max(own.LostThrough, s.To)
		case s.Old:
			own.LostThrough = max(own.LostThrough, min(s.To, l.LostThrough))
		}
		if s.Ended-s.From > roster.RecordedMillis { // a shorter stretch saw no window end that has records
			own.Ended = max(own.Ended, s.Ended)
		}
	}
	v := l.View.Load()
	for k := range v.Legacies {
		if list := v.Legacies[k].List; list != nil {
			others = append(others, list)
		}
	}
	return own, others, v.Leave
}

// partingEntries appends what one shard has to tell.
func (l *Ledger) partingEntries(shard int, own *roster.Inheritance, out []roster.Inherited) []roster.Inherited {
	sh := &l.Shards[shard]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	if sh.Closed {
		return out // nothing is written any more: whoever asked has gone
	}
	add := func(b *table.Bucket) {
		if b.Alg != rule.FixedWindow && b.Alg != rule.SlidingWindow {
			return
		}
		for i := range b.Wins {
			w := &b.Wins[i]
			if !own.Covers(b.Grid(), w.N) || !w.Lost && w.Used == 0 && w.Net() == 0 {
				continue
			}
			out = append(out, roster.Inherited{ID: b.ID, N: w.N, Used: w.Used, Net: w.Net(), Limit: b.Limit, Span: b.Span, Alg: b.Alg, Cell: b.Cell, Lost: w.Lost})
		}
	}
	sh.All(add) // the order decides nothing: entries are sorted by their receiver
	return out
}

// AddList makes a list known to the next SetState.
func (l *Ledger) AddList(list [32]byte, q *roster.StoredHandoff) {
	l.listMu.Lock()
	defer l.listMu.Unlock()
	if l.lists == nil {
		l.lists = make(map[[32]byte]*roster.StoredHandoff)
	}
	l.lists[list] = q
}

func (l *Ledger) DropList(list [32]byte) {
	l.listMu.Lock()
	defer l.listMu.Unlock()
	delete(l.lists, list)
}

func (l *Ledger) ListCount() int {
	l.listMu.Lock()
	defer l.listMu.Unlock()
	return len(l.lists)
}

func (l *Ledger) ListNames() [][32]byte {
	l.listMu.Lock()
	defer l.listMu.Unlock()
	return slices.Collect(maps.Keys(l.lists)) // the order decides nothing
}

func (l *Ledger) List(list [32]byte) *roster.StoredHandoff {
	l.listMu.Lock()
	defer l.listMu.Unlock()
	return l.lists[list]
}

// ForgetLists drops the entries of lists whose windows are all over, by this node's clock and by the cluster's.
func (l *Ledger) ForgetLists() {
	v := l.View.Load()
	now := min(l.Times.Load().Millis, v.Horizon)
	for k := range v.Legacies {
		list := v.Legacies[k].List
		if list == nil || list.Entries.Load() == nil {
			continue
		}
		if list.Until+l.SlackMillis <= now {
			list.Entries.Store(nil)
		}
	}
}

// announce lets the others hear what this node inherited: they know the leavers' counters, and not those that are asked
// from now on. Nodes that are new to the roster have heard nothing yet of what was spent before: they hear all of it.
func (l *Ledger) announce(old, v *roster.View) {
	for k := range v.Legacies {
		list := v.Legacies[k].List
		if list == nil || list.Entries.Load() == nil || slices.ContainsFunc(old.Legacies, func(g roster.Legacy) bool { return g.List == list }) {
			continue
		}
		for _, e := range *list.Entries.Load() {
			if e.Cell || list.OfPledges() { // pledges do not name their limits
				continue
			}
			sh := &l.Shards[rule.ShardOf(&e.ID)]
			sh.Mu.Lock()
			rl := rule.Rule{Limit: e.Limit, Window: e.Span.Window(), Algorithm: e.Alg}
			if b := l.Obtain(sh, &e.ID, rl, true); b != nil && !sh.Closed && b.Span == e.Span && b.Alg == e.Alg {
				if b.Limit == 0 {
					window.GoBy(b, e.Limit)
				}
				sh.TouchCold(b)
			}
			sh.Mu.Unlock()
		}
	}
	if n := len(v.Legacies); v.Welcomes(old) || n > len(old.Legacies) && v.Legacies[n-1].List.OfPledges() {
		l.Retell()
	}
}

// WriteBequest writes the list of a ledger that departed.
func WriteBequest(w io.Writer, l *Ledger) (q roster.Bequest, err error) {
	out := roster.ListWriter{W: bufio.NewWriterSize(w, 64<<10), Digest: sha256.New()}
	own, others, applied := l.parting()
	if len(others) >= roster.MaxLists {
		others = others[len(others)-roster.MaxLists+1:] // what is left out gives nothing
	}
	out.Bytes([]byte(roster.BequestMagic))
	out.Bytes(binary.LittleEndian.AppendUint16(nil, uint16(1+len(others))))
	out.Head(own)
	var block []roster.Inherited
	for shard := range l.Shards {
		block = l.partingEntries(shard, own, block[:0])
		out.Entries(block)
	}
	out.End()
	for _, other := range others {
		out.Head(other)
		if list := other.Entries.Load(); list != nil {
			out.Entries(*list)
		}
		out.End()
	}
	if out.Err == nil {
		out.Err = out.W.Flush()
	}
	q = roster.Bequest{MarkMillis: l.Times.Load().Reach(), Applied: applied, Bytes: out.Count}
	out.Digest.Sum(q.List[:0])
	return q, out.Err
}
