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

// Depart permanently stops this node from spending and lending. After Depart has returned, the counters of the node's shares no
// longer change.
func (l *Ledger) Depart() {
	for i := range l.Shards {
		sh := &l.Shards[i]
		sh.Mu.Lock()
		sh.Left = l.Disabled&rule.LeaverStops == 0
		sh.Mu.Unlock()
	}
}

// handoffLists returns the lists of spending that make up this node's handoff. The result own is this node's list, still without
// its entries. The result others holds the lists inherited from departed nodes. The result applied is the log index of the newest
// departure that this node knows. The handoff includes nothing from later departures.
func (l *Ledger) handoffLists() (own *roster.HandoffList, others []*roster.HandoffList, applied uint64) {
	list := l.History.Load().Epochs
	own = &roster.HandoffList{Leaver: l.Self, Ended: list[0].From, Slack: l.SlackMillis}
	for _, epoch := range list {
		switch {
		case epoch.EarlierProcess && epoch.Boot != l.Boot:
			own.LostThrough = max(own.LostThrough, epoch.To)
		case epoch.EarlierProcess:
			own.LostThrough = max(own.LostThrough, min(epoch.To, l.LostThrough))
		}
		// own.Ended is the latest time at which this node acted. From it, the heir computes which windows this node may have
		// dropped as expired. An epoch is a period in which the wall clock did not jump. Epochs of up to a minute are skipped,
		// because the handoff's windows last at least a minute and cannot have expired within them.
		if epoch.Ended-epoch.From > roster.RecordedMillis {
			own.Ended = max(own.Ended, epoch.Ended)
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

// handoffEntries appends the handoff entries of one shard to out, and returns the result. It adds an entry for each subwindow
// whose counters are not 0 or were lost. It skips subwindows that the handoff cannot describe completely, such as those of
// windows shorter than a minute.
func (l *Ledger) handoffEntries(shard int, own *roster.HandoffList, out []roster.HandoffEntry) []roster.HandoffEntry {
	sh := &l.Shards[shard]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	if sh.Closed {
		return out // The limiter is closed, so the caller no longer needs the handoff.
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
			out = append(out, roster.HandoffEntry{
				ID: b.ID, N: w.N, Used: w.Used, Net: w.Net(), Limit: b.Limit, Span: b.Span, Alg: b.Alg, Overflow: b.Overflow, Lost: w.Lost,
			})
		}
	}
	sh.All(add) // The order does not matter, because the heir sorts the entries.
	return out
}

// AddHandoff stores a leaving node's handoff under its SHA-256. The handoff takes effect once a departure in the replicated state
// names that SHA-256.
func (l *Ledger) AddHandoff(sum [32]byte, handoff *roster.Handoff) {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	if l.handoffs == nil {
		l.handoffs = make(map[[32]byte]*roster.Handoff)
	}
	l.handoffs[sum] = handoff
}

// DropHandoff removes the stored handoff whose SHA-256 is sum.
func (l *Ledger) DropHandoff(sum [32]byte) {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	delete(l.handoffs, sum)
}

// HandoffCount returns the number of stored handoffs.
func (l *Ledger) HandoffCount() int {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	return len(l.handoffs)
}

// HandoffNames returns the SHA-256 of each stored handoff, in no particular order.
func (l *Ledger) HandoffNames() [][32]byte {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	return slices.Collect(maps.Keys(l.handoffs))
}

// Handoff returns the stored handoff whose SHA-256 is sum, or nil if there is no such handoff.
func (l *Ledger) Handoff(sum [32]byte) *roster.Handoff {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	return l.handoffs[sum]
}

// ExpireHandoffs frees the entries of each inherited handoff whose windows have all ended. Both this node's clock and the horizon
// must have passed those windows. The clock alone could be far ahead, and would then free the entries too early.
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

// announce queues buckets for gossip after a change of the replicated state. The parameter old is the previous state, and v is
// the new one. The peers lack counters in these cases:
//   - If this node has become an heir, announce queues the buckets in the handoff. The peers must learn that they can now borrow
//     the departed node's spare units from this node.
//   - If the roster has a new node, announce queues all buckets, because the new node has received no updates yet. It also queues
//     all buckets if this node has inherited a handoff that was built from pledges.
func (l *Ledger) announce(old, v *roster.View) {
	for k := range v.InheritedLeaves {
		list := v.InheritedLeaves[k].List
		if list == nil || list.Entries.Load() == nil ||
			slices.ContainsFunc(old.InheritedLeaves, func(g roster.InheritedLeave) bool { return g.List == list }) {
			continue
		}
		for _, e := range *list.Entries.Load() {
			// Overflow buckets are never gossiped. An entry built from a pledge does not say what the bucket's limit is, so no
			// bucket can be created from it.
			if e.Overflow || list.OfPledges() {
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

// WriteHandoff writes l's handoff to w, and returns its description. The handoff holds l's own list of spending, followed by the
// lists that l has inherited. The caller must have called l.Depart.
func WriteHandoff(w io.Writer, l *Ledger) (bequest roster.Bequest, err error) {
	out := roster.ListWriter{W: bufio.NewWriterSize(w, 64<<10), Digest: sha256.New()}
	own, others, applied := l.handoffLists()
	if len(others) >= roster.MaxLists {
		// Drop the oldest lists. This is safe, because without a node's list the heir does not use that node's share.
		others = others[len(others)-roster.MaxLists+1:]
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
	bequest = roster.Bequest{MarkMillis: l.History.Load().LatestWindow(), Applied: applied, Bytes: out.Count}
	out.Digest.Sum(bequest.List[:0])
	return bequest, out.Err
}
