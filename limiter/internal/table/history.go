package table

import (
	"cmp"
	"math"
	"slices"
	"time"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// HighWaterLead is how far ahead of the wall clock NextHistory sets the high-water mark.
const HighWaterLead = 5 * time.Second

// NextHistory returns a renewed clock history, which lets the node act from t until HighWaterLead after t. If the wall clock has
// jumped, the new history begins a new epoch (a period without jumps). The caller must write the history to disk before storing
// it in tb.History.
func (tb *Table) NextHistory(t rule.Instant) *clock.History {
	old := tb.History.Load()
	next := &clock.History{
		HighWater: t.Millis + HighWaterLead.Milliseconds(), EpochNumber: old.EpochNumber,
		Millis: t.Millis, Mono: t.Mono,
	}
	elapsed := max(t.Mono-old.Mono, 0) / 1e6
	step := t.Millis - old.Millis - elapsed // how far the wall clock has shifted against the monotonic clock
	steady := step <= clock.StepMillis && step >= -clock.StepMillis
	past := slices.Clone(old.Epochs)
	var current clock.Epoch
	if old.EpochNumber != 0 && steady && t.Millis >= past[0].From {
		current = past[0]
		past = past[1:]
		current.Ended = max(current.Ended, t.Millis)
		next.HighWater = max(next.HighWater, old.HighWater)
	} else { // This is the first history of the process, or the clock has jumped.
		next.EpochNumber++
		if old.EpochNumber != 0 {
			past[0].Last = old.HighWater
		}
		// With these values of To and MinWindow, the epoch covers no window yet.
		current = clock.Epoch{
			From: t.Millis - tb.SlackMillis, To: clock.LongAgo, MinWindow: math.MaxInt64,
			Ended: t.Millis, Boot: tb.Boot,
		}
	}

	to, minWindow := next.HighWater, int64(0)
	if horizon := tb.View.Load().Horizon; !tb.Available && horizon != 0 && horizon < t.Millis {
		// The clock has passed the horizon, and limits.on_isolation is not "available". So the node acts only in windows that
		// began before the horizon and are long enough to be still open.
		to = horizon
		minWindow = max(t.Millis-horizon-tb.SlackMillis, 0)
	}
	current.To = max(current.To, to)
	current.MinWindow = min(current.MinWindow, minWindow)

	// After a restore, the dropped counters count as 0. The history on disk says so, because a new process reads its records before
	// it knows the replicated state.
	for i := range past {
		if epoch := &past[i]; tb.View.Load().OwnLoss.RestoredJump(tb.jumpOf(epoch)) {
			epoch.Ended = min(epoch.Ended, max(t.Millis, epoch.From))
		}
	}

	// An epoch that the clock has left by a forward jump ages only by the time that really passes. So its counters
	// still exist if the clock jumps back. Only the latest of these open epochs may keep that memory.
	var open []*clock.Epoch
	for i := range past {
		if epoch := &past[i]; epoch.Ended < t.Millis {
			epoch.Ended = min(epoch.Ended+elapsed, t.Millis)
			if !epoch.EarlierProcess {
				open = append(open, epoch)
			}
		}
	}
	slices.SortFunc(open, func(a, b *clock.Epoch) int { return cmp.Compare(b.Ended, a.Ended) })
	for _, epoch := range open[min(len(open), clock.MaxOpenEpochs):] {
		epoch.Ended = t.Millis
	}

	past = slices.DeleteFunc(past, func(epoch clock.Epoch) bool {
		if !tb.Disabled.Keeps(rule.RememberEpochs) && !epoch.EarlierProcess {
			return true
		}
		return current.Absorb(&epoch, t.Millis, tb.SkewMillis)
	})
	next.Epochs = clock.MergeExcess(append([]clock.Epoch{current}, past...), t.Millis)
	return next
}

// Gone reports whether subwindow n of b is so old that its counters may have been dropped. They are kept for one window length
// plus SlackMillis after the subwindow ends. Afterwards the node must not act in the subwindow, because it has forgotten its
// loans there: a repeated packet would credit a loan twice.
func (tb *Table) Gone(b *Bucket, n int64) bool {
	return tb.GoneBy(b.Grid(), n) != nil || tb.Absence.Load().Gone(tb.History.Load(), b.Grid(), n, tb.SlackMillis)
}

// GoneBy returns the clock epoch (a period without a jump of the wall clock) in which the counters of subwindow n may have been
// dropped because of their age. It returns nil if they cannot have been dropped yet.
func (tb *Table) GoneBy(g rule.Grid, n int64) *clock.Epoch {
	goneAt := g.End(n) + g.Length() + tb.SlackMillis
	epochs := tb.History.Load().Epochs
	for i := range epochs {
		if epoch := &epochs[i]; epoch.Ended >= goneAt && epoch.Touches(g, n, n, tb.SkewMillis) {
			return epoch
		}
	}
	return nil
}

// jumpOf returns which counters of an epoch may have been dropped. It agrees with GoneBy.
func (tb *Table) jumpOf(epoch *clock.Epoch) rule.Jump {
	return rule.Jump{
		FromMillis: epoch.From - tb.SkewMillis, ToMillis: epoch.To, UntilMillis: epoch.Ended - tb.SlackMillis,
		MinWindowMillis: epoch.MinWindow,
	}
}

// Jumps returns the field Jumps of this node's rule.Loss at the time ms, in Unix milliseconds.
func (tb *Table) Jumps(v *roster.View, ms int64) (list []rule.Jump) {
	if v.OwnLoss != nil {
		list = slices.DeleteFunc(slices.Clone(v.OwnLoss.Jumps), func(j rule.Jump) bool { return !j.Restored })
		list = list[max(len(list)+clock.MaxEpochs-rule.MaxJumps, 0):]
	}
	epochs := tb.History.Load().Epochs
	for i := range epochs {
		j := tb.jumpOf(&epochs[i])
		j.AtMillis = ms
		// No longer window was dropped. So a jump that lies further ahead costs nothing yet.
		longest := j.UntilMillis - j.FromMillis
		affectsPresent := longest > j.MinWindowMillis && ms >= j.FromMillis-longest && ms < j.UntilMillis
		if affectsPresent && !slices.ContainsFunc(list, j.Same) {
			list = append(list, j)
		}
	}
	return list
}

// AwaitsRestore reports whether the replicated state has restored counters that the clock's history still has as dropped.
// NextHistory ends that.
func (tb *Table) AwaitsRestore() bool {
	loss := tb.View.Load().OwnLoss
	return slices.ContainsFunc(tb.History.Load().Epochs, func(epoch clock.Epoch) bool { return loss.RestoredJump(tb.jumpOf(&epoch)) })
}

// LacksTotal reports whether a jump of the clock may have cost this node the transfer counter key of subwindow n of b. A restore lets
// the node act in such a subwindow again, but the peer's total may include units that were credited before.
func (tb *Table) LacksTotal(b *Bucket, n int64, key wire.TransferCounter) bool {
	return tb.View.Load().OwnLoss.Dropped(b.Grid(), n, b.Grid().Last(n)) && b.Find(n).counter(key) == nil
}

// Acted reports whether this node may have spent or lent in subwindow n of b, judging by the times that its clock has shown.
func (tb *Table) Acted(b *Bucket, n int64) bool {
	epochs := tb.History.Load().Epochs
	return tb.Absence.Load().Touches(b.Grid(), n) ||
		slices.ContainsFunc(epochs, func(epoch clock.Epoch) bool { return epoch.Touches(b.Grid(), n, n, tb.SkewMillis) })
}

// expired reports whether the counters of subwindow n may be dropped. Normally they may be dropped one window length plus
// SlackMillis after the subwindow ends (see [Table.Gone]).
//
// That rule covers only subwindows that this node's clock has been in. But a sliding window can book a transfer up to 16
// subwindows in the past. So a node that starts in subwindow 116 can have counters in subwindow 100, which its clock has never
// been in. Those counters expire together with the counters of subwindow 116.
func (tb *Table) expired(b *Bucket, n int64) bool {
	g, epochs := b.Grid(), tb.History.Load().Epochs
	goneAt := g.End(g.Last(n)) + g.Length() + tb.SlackMillis
	if tb.Gone(b, n) {
		return true
	}
	if g.Subwindows == 1 || len(epochs) == 0 || epochs[0].Ended < goneAt {
		return false
	}
	stillNeeds := func(e clock.Epoch) bool { return e.Ended < goneAt && e.Touches(g, n, g.Last(n), tb.SkewMillis) }
	return !slices.ContainsFunc(epochs, stillNeeds)
}

// lastLost returns the latest lost subwindow in the inclusive range [first, last], or first-1 if there is none. A subwindow is
// lost if the node may have spent or lent in it but has no counters. This happens if an earlier process left no valid record, or
// if the counters were dropped because of their age. An earlier process does not count if the replicated state waives its loss.
func (tb *Table) lastLost(v *roster.View, b *Bucket, first, last int64) int64 {
	atStandIn := tb.Absence.Load().LastLost(tb.History.Load(), b.Grid(), first, last, tb.SlackMillis, v.OwnLoss, v.Generation(&b.ID))
	return max(atStandIn, tb.lastLostHere(v, b, first, last))
}

// lastLostHere is like lastLost, but leaves out what was lost at a stand-in.
func (tb *Table) lastLostHere(v *roster.View, b *Bucket, first, last int64) int64 {
	g, history, absence := b.Grid(), tb.History.Load(), tb.Absence.Load()
	found := first - 1
	if !tb.Disabled.Keeps(rule.RememberPastStarts) {
		return found
	}
	// If missing counters were read as 0, the node would spend its share of those subwindows a second time.
	goneAt := g.End(first) + g.Length() + tb.SlackMillis
	for i := range history.Epochs {
		epoch := &history.Epochs[i]
		inMemory := !epoch.EarlierProcess && epoch.Ended < goneAt
		if inMemory || !epoch.Touches(g, first, last, tb.SkewMillis) {
			continue
		}
		for n := first; n <= last; n++ {
			unproven := false
			if epoch.EarlierProcess && !absence.Replaces(g) {
				neverRecorded := g.Length() < rule.RecordedMillis
				mayLackRecord := neverRecorded || epoch.Boot != tb.Boot || g.Aligned(n) <= tb.LostThrough
				unproven = mayLackRecord && !v.OwnLoss.Waives(tb.Mark(epoch), v.Generation(&b.ID))
			}
			if !unproven && epoch.Ended < g.End(n)+g.Length()+tb.SlackMillis {
				break // This epoch's counters are complete from subwindow n on.
			}
			if epoch.Touches(g, n, n, tb.SkewMillis) {
				found = max(found, n)
			}
		}
	}
	return found
}

// UnprovenThrough returns up to which time the records of an earlier process may be incomplete, in Unix milliseconds.
func (tb *Table) UnprovenThrough(epoch *clock.Epoch) int64 {
	if epoch.Boot != tb.Boot {
		return epoch.To
	}
	return min(epoch.To, tb.LostThrough)
}

// Mark returns the mark that stands for an earlier process in this node's rule.Loss. It is a different one while the process's
// records exist. So a restore does not waive records that go missing later.
func (tb *Table) Mark(epoch *clock.Epoch) int64 {
	return epoch.To + int64(rule.Bit(tb.UnprovenThrough(epoch) < epoch.To))
}

// noView is a view that waives no loss.
var noView roster.View

// AnyLost reports whether any subwindow in the inclusive range [first, last] is lost, even if that loss is waived.
func (tb *Table) AnyLost(b *Bucket, first, last int64) bool {
	return tb.lastLost(&noView, b, first, last) >= first
}

// lostWindow reports whether the node may have spent in the fixed window n, although b has no counters for that window. It
// returns false for a sliding window.
func (tb *Table) lostWindow(b *Bucket, n int64) bool {
	return b.Alg != rule.SlidingWindow && tb.AnyLost(b, n, n)
}

// lostForGood is like lostWindow, but false for a long window whose counters may still come back from a stand-in.
func (tb *Table) lostForGood(b *Bucket, n int64) bool {
	return tb.lostWindow(b, n) && (b.Span.Short() || tb.lastLostHere(&noView, b, n, n) == n)
}

// LostFor returns the number of subwindows for which this node has no share of b, because it cannot prove what it spent. They are
// counted from subwindow n: 2 means that the node has a share again in subwindow n+2, and 0 means that it has one now.
func (tb *Table) LostFor(v *roster.View, b *Bucket, n int64) int64 {
	g := b.Grid()
	if g.Subwindows == 1 {
		w := b.Find(n)
		lost := w != nil && w.Lost
		if !lost {
			// The bucket's counters do not settle the question if a stand-in may have lent from this window too.
			mayLack := w == nil || tb.Absence.Load().Covers(g, n)
			lost = mayLack && tb.lostWindow(b, n)
		}
		if lost && v.OwnLoss != nil && tb.lostWindow(b, n) {
			lost = tb.lastLost(v, b, n, n) == n // false if the replicated state has waived the loss
		}
		return int64(rule.Bit(lost))
	}
	first := g.First(n)
	if v.Generations != nil && g.Aligned(first) < v.Generations.Names[b.ID].Earlier {
		// An earlier reset had moved the bucket to a temporary ID. Part of this window was counted under that ID, which is no
		// longer known, so the node cannot tell what it spent.
		return g.Reach()
	}
	if !tb.DisabledStrict.Keeps(rule.LostTail) {
		first += g.Tail
	}
	if !tb.Disabled.Keeps(rule.LostForAWindow) {
		first = n
	}
	// A lost subwindow may have used the whole share of every window that contains it.
	return tb.lastLost(v, b, first, g.Last(n)) + 1 - first
}

// ComesBack reports whether the wall clock has jumped out of subwindow n, and would be in it again if the jump were corrected.
// For example, the clock jumps from 12:00:10 to 15:00:00. For the next 50 seconds, a correction would return it to the minute
// 12:00.
func (tb *Table) ComesBack(b *Bucket, n int64) bool {
	epochs := tb.History.Load().Epochs
	return slices.ContainsFunc(epochs[min(len(epochs), 1):], func(epoch clock.Epoch) bool {
		return epoch.Ended < b.Grid().End(n) && epoch.Touches(b.Grid(), n, n, tb.SkewMillis)
	})
}

// GoneUntil returns when this node can decide requests again after its clock has jumped back. It returns 0 if the node can decide
// at the time ms. Both times are in Unix milliseconds. The answer depends on the window length, so GoneUntil assumes a limit per
// minute.
//
// For example, the clock runs from 12:00 to 12:10 and then jumps back to 12:00. The node has spent in those minutes, and has
// already dropped the counters of most of them. It cannot decide until the clock has passed the dropped minutes.
func (tb *Table) GoneUntil(ms int64) (until int64) {
	const minute = rule.Span(60_000)
	g := rule.Grid{Span: minute, Subwindows: 1}
	for epoch := tb.GoneBy(g, minute.At(ms)); epoch != nil; epoch = tb.GoneBy(g, minute.At(until)) {
		last := min(minute.At(epoch.To), minute.At(epoch.Ended-int64(minute)-tb.SlackMillis)-1)
		until = max(minute.End(last), minute.End(minute.At(max(ms, until))))
	}
	return until
}
