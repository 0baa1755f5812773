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
		sh.Left = l.Disabled&rule.LeaverStops == 0
		sh.Mu.Unlock()
	}
}

// handoffLists returns what depart leaves, without the entries. applied is the newest leave that it takes into account. The lists
// know nothing of a later leave that makes this node an heir.
func (l *Ledger) handoffLists() (own *roster.HandoffList, others []*roster.HandoffList, applied uint64) {
	list := l.History.Load().Epochs
	own = &roster.HandoffList{Leaver: l.Self, Ended: list[0].From, Slack: l.SlackMillis}
	for _, s := range list {
		switch {
		case s.EarlierProcess && s.Boot != l.Boot:
			own.LostThrough = max(own.LostThrough, s.To)
		case s.EarlierProcess:
			own.LostThrough = max(own.LostThrough, min(s.To, l.LostThrough))
		}
		if s.Ended-s.From > roster.RecordedMillis { // a shorter stretch saw no window end that has records
			own.Ended = max(own.Ended, s.Ended)
		}
	}
	v := l.View.Load()
	for k := range v.InheritedLeaves {
		if list := v.InheritedLeaves[k].List; list != nil {
			others = append(others, list)
		}
	}
	return own, others, v.Leave
}

// handoffEntries appends what one shard has to tell.
func (l *Ledger) handoffEntries(shard int, own *roster.HandoffList, out []roster.HandoffEntry) []roster.HandoffEntry {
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
		for i := range b.Subwindows {
			w := &b.Subwindows[i]
			if !own.Covers(b.Grid(), w.N) || !w.Lost && w.Used == 0 && w.Net() == 0 {
				continue
			}
			out = append(out, roster.HandoffEntry{ID: b.ID, N: w.N, Used: w.Used, Net: w.Net(), Limit: b.Limit, Span: b.Span, Alg: b.Alg, Overflow: b.Overflow, Lost: w.Lost})
		}
	}
	sh.All(add) // the order decides nothing: entries are sorted by their receiver
	return out
}

// AddHandoff makes a list known to the next SetState.
func (l *Ledger) AddHandoff(list [32]byte, q *roster.Handoff) {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	if l.handoffs == nil {
		l.handoffs = make(map[[32]byte]*roster.Handoff)
	}
	l.handoffs[list] = q
}

func (l *Ledger) DropHandoff(list [32]byte) {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	delete(l.handoffs, list)
}

func (l *Ledger) HandoffCount() int {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	return len(l.handoffs)
}

func (l *Ledger) HandoffNames() [][32]byte {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	return slices.Collect(maps.Keys(l.handoffs)) // the order decides nothing
}

func (l *Ledger) Handoff(list [32]byte) *roster.Handoff {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	return l.handoffs[list]
}

// ExpireHandoffs drops the entries of lists whose windows are all over, by this node's clock and by the cluster's.
func (l *Ledger) ExpireHandoffs() {
	v := l.View.Load()
	now := min(l.History.Load().Millis, v.Horizon)
	for k := range v.InheritedLeaves {
		list := v.InheritedLeaves[k].List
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
	for k := range v.InheritedLeaves {
		list := v.InheritedLeaves[k].List
		if list == nil || list.Entries.Load() == nil || slices.ContainsFunc(old.InheritedLeaves, func(g roster.InheritedLeave) bool { return g.List == list }) {
			continue
		}
		for _, e := range *list.Entries.Load() {
			if e.Overflow || list.OfPledges() { // pledges do not name their limits
				continue
			}
			sh := &l.Shards[rule.ShardOf(&e.ID)]
			sh.Mu.Lock()
			rl := rule.Rule{Limit: e.Limit, Window: e.Span.Window(), Algorithm: e.Alg}
			if b := l.Obtain(sh, &e.ID, rl, true); b != nil && !sh.Closed && b.Span == e.Span && b.Alg == e.Alg {
				if b.Limit == 0 {
					window.SetLimit(b, e.Limit)
				}
				sh.MarkDirtyNormal(b)
			}
			sh.Mu.Unlock()
		}
	}
	if n := len(v.InheritedLeaves); v.AddsNode(old) || n > len(old.InheritedLeaves) && v.InheritedLeaves[n-1].List.OfPledges() {
		l.MarkAllDirty()
	}
}

// WriteHandoff writes the list of a ledger that departed.
func WriteHandoff(w io.Writer, l *Ledger) (q roster.Bequest, err error) {
	out := roster.ListWriter{W: bufio.NewWriterSize(w, 64<<10), Digest: sha256.New()}
	own, others, applied := l.handoffLists()
	if len(others) >= roster.MaxLists {
		others = others[len(others)-roster.MaxLists+1:] // what is left out gives nothing
	}
	out.Bytes([]byte(roster.HandoffMagic))
	out.Bytes(binary.LittleEndian.AppendUint16(nil, uint16(1+len(others))))
	out.Head(own)
	var block []roster.HandoffEntry
	for shard := range l.Shards {
		block = l.handoffEntries(shard, own, block[:0])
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
	q = roster.Bequest{MarkMillis: l.History.Load().LatestWindow(), Applied: applied, Bytes: out.Count}
	out.Digest.Sum(q.List[:0])
	return q, out.Err
}
