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
	"sluice/limiter/internal/wire"
)

// Depart permanently stops this node from spending and lending. After Depart has returned, the counters of the node's shares no
// longer change. The heir spends all that the handoff shows as free, so any later unit would be spent twice.
func (l *Ledger) Depart() {
	for i := range l.Shards {
		sh := &l.Shards[i]
		sh.Mu.Lock()
		sh.Left = l.Disabled.Keeps(rule.LeaverStops)
		sh.Mu.Unlock()
	}
}

// handoffLists returns the parts of this node's handoff, each of which lists what one node has spent. The result own is this
// node's list, still without its entries. The result others holds the lists that this node has inherited from nodes that left
// earlier. The result applied is the log index of the latest removal of a node that the lists take into account.
// The parameter waived is this node's loss in the replicated state, or nil if its restored shares are to count as lost.
func (l *Ledger) handoffLists(
	waived *rule.Loss,
) (own *roster.HandoffList, others []*roster.HandoffList, applied uint64) {
	epochs := l.History.Load().Epochs
	own = &roster.HandoffList{Leaver: l.Self, Ended: epochs[0].From, Slack: l.SlackMillis}
	for _, epoch := range epochs {
		if epoch.EarlierProcess && !waived.Waives(l.Mark(&epoch), 0) {
			own.LostThrough = max(own.LostThrough, l.UnprovenThrough(&epoch))
		}
		// Tell the heir how far this node's clock has advanced. The heir needs that time to know which old windows this node may
		// have dropped. Each epoch is a period in which the wall clock did not jump. An epoch of up to a minute is skipped,
		// because no window of a minute or more can have expired in it. A handoff has no shorter windows.
		if epoch.Ended-epoch.From > rule.RecordedMillis {
			own.Ended = max(own.Ended, epoch.Ended)
		}
	}
	if a := l.Absence.Load(); a != nil && !waived.Waives(a.LongLost, 0) {
		own.LostThrough = max(own.LostThrough, a.LongLost)
	}
	v := l.View.Load()
	for k := range v.InheritedLeaves {
		if list := v.InheritedLeaves[k].List; list != nil {
			others = append(others, list)
		}
	}
	return own, others, v.Leave
}

// handoffEntries appends one shard's counters to out, as entries of this node's handoff, and returns the extended slice. Each
// entry describes one subwindow of one bucket. A subwindow gets an entry if its counters are not 0, or if this node has lost
// them. It gets none if the handoff cannot be complete for it, as in windows shorter than a minute.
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
			granted, after := grantsToHandOff(b, w)
			empty := !w.Lost && w.Used == 0 && w.Net() == 0 && granted == 0
			if !own.Covers(b.Grid(), w.N) || empty {
				continue
			}
			lost := w.Lost && l.LostFor(l.View.Load(), b, w.N) > 0 // a restore may have waived the loss
			out = append(out, roster.HandoffEntry{
				ID: b.ID, Span: b.Span, Alg: b.Alg, Limit: b.Limit, Overflow: b.Overflow,
				N: w.N, Used: w.Used, Net: w.Net(), Lost: lost,
				Granted: granted, GrantedAfter: after,
			})
		}
	}
	sh.All(add) // The order does not matter, because the heir sorts the entries.
	return out
}

// grantsToHandOff returns the fields Granted and GrantedAfter for the entry of subwindow w.
func grantsToHandOff(b *table.Bucket, w *table.Subwindow) (granted int64, after uint8) {
	if b.Alg != rule.SlidingWindow || b.Overflow {
		return 0, 0
	}
	for _, c := range w.Transfers {
		if c.Kind == wire.TransferGrant && !c.Out && c.Value > 0 {
			granted = min(granted+c.Value, rule.MaxWireUnit)
			after = max(after, c.After) // with the latest start, the heir spends no grant before it was given
		}
	}
	return granted, after
}

// AddHandoff stores a leaving node's handoff under sum, its SHA-256. The handoff takes effect only when the replicated state
// records that the node has left with this SHA-256.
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

// announce queues buckets for gossip if a change of the replicated state leaves the peers without counters that they need. The
// parameter old is the previous state, and v is the new one. There are three cases:
//   - This node has become an heir. The buckets in the handoff are queued, so that the peers learn that they can now borrow the
//     departed node's spare units from this node.
//   - The roster has a new node. All buckets are queued, because the new node has received no updates yet.
//   - An operator has restored lost shares. All buckets are queued, because the peers believe that those shares are missing.
func (l *Ledger) announce(old, v *roster.View) {
	for k := range v.InheritedLeaves {
		list := v.InheritedLeaves[k].List
		if list == nil || list.Entries.Load() == nil {
			continue
		}
		announced := slices.ContainsFunc(old.InheritedLeaves, func(g roster.InheritedLeave) bool { return g.List == list })
		if announced {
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
			b := l.Obtain(sh, &e.ID, rl, 0, true)
			if b != nil && !sh.Closed && b.Span == e.Span && b.Alg == e.Alg {
				if b.Limit == 0 {
					window.SetLimit(b, e.Limit)
				}
				sh.MarkDirtyNormal(b)
			}
			sh.Mu.Unlock()
		}
	}
	newRestore := v.State.Refill > old.State.Refill || v.RestoredMarks > old.RestoredMarks
	restored := newRestore && len(old.Rosters) > 0 // the first state after a start shows old restores too
	if restored || v.AddsNode(old) {
		l.MarkAllDirty()
	}
}

// WriteHandoff writes l's handoff to w, and returns its description. The handoff holds l's own list of spending, followed by the
// lists that l has inherited. The caller must have called l.Depart.
func WriteHandoff(w io.Writer, l *Ledger) (handoff roster.HandoffSummary, err error) {
	out := roster.ListWriter{W: bufio.NewWriterSize(w, 64<<10), Digest: sha256.New()}
	own, others, applied := l.handoffLists(l.View.Load().OwnLoss)
	if len(others) >= roster.MaxLists {
		// A handoff holds the spending of at most roster.MaxLists nodes, so leave out the nodes that left first. This is safe,
		// because the heir does not use a node's share unless it knows what that node has spent.
		others = others[len(others)-roster.MaxLists+1:]
	}
	mark := l.History.Load().LatestWindow()
	if a := l.Absence.Load(); a != nil {
		mark = max(mark, a.To) // the heir gets the whole share after the mark, but a stand-in may have lent until a.To
		// If the counters of a minute did not come back from a stand-in, the heir must treat them as dropped.
		gone := 2*rule.RecordedMillis + l.SlackMillis
		own.Ended = max(own.Ended, min(a.Ended, a.To+gone), a.Lost[1]+gone)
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
	handoff = roster.HandoffSummary{MarkMillis: mark, Applied: applied, Bytes: out.Count}
	out.Digest.Sum(handoff.List[:0])
	return handoff, out.Err
}
