package tokenbucket

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// EmptySince returns when this node's share of all recorded token buckets was assumed to be empty, in Unix milliseconds. That
// happens when it starts without a valid token file. The result is 0 if it has not happened, or if a restore has filled the buckets
// since. EmptySince then notes that in the file, so that it outlasts a restart. The caller must hold no shard's lock.
func (ev *Evidence) EmptySince(v *roster.View, t rule.Instant) int64 {
	f, ps := ev.TokenFile, ev.timeline.Governing(v, t)
	if f == nil {
		return 0
	}
	refilled := ps != nil && ps.Refilled
	switch cached := ev.emptySince.Load(); {
	case cached < 0:
		return 0
	case cached > 0 && !refilled:
		return cached
	}
	for i := range ev.tb.Shards {
		ev.tb.Shards[i].Mu.Lock()
	}
	defer ev.tb.Unlock(1<<rule.ShardCount - 1)
	if ev.tb.Shards[0].Closed {
		return 0
	}
	since := int64(-1)
	if refilled {
		f.Since = -rule.Forever
	} else if f.Since > -rule.Forever {
		since = t.Millis - (t.Mono+f.Ahead-f.Since)/1e6
	}
	ev.emptySince.Store(since)
	return max(since, 0)
}

// takeRefillOrder reports whether this node must fill its share of all token buckets at t, and notes the order in q. The parameter p
// holds the phases so far, and q is their successor.
func (tl *timeline) takeRefillOrder(p, q *roster.Phases, t rule.Instant) bool {
	q.Refill = p.Refill
	q.Refilled = p.Refilled
	v := q.View
	switch {
	case v.State.Refill <= p.Refill:
		return false
	case !tl.tb.RanBefore && p.View == nil, !tl.orderedAfterStart(v):
		// The order is older than this node, or an earlier process may have obeyed it. Obeying an order twice would
		// admit the share twice.
		q.Refill = v.State.Refill
		return false
	case t.Millis < v.UnlistedUntil+tl.PauseMillis():
		// A node that was removed without a handoff still holds its share. If the others filled theirs now, that share would come
		// to them empty.
		return false
	}
	q.Refill = v.State.Refill
	q.Refilled = true
	return true
}

// orderedAfterStart reports whether the log showed the end of all earlier processes before the latest order to fill the token
// buckets. Otherwise one of them may have obeyed the order already, because a restarted node can apply a log entry again.
func (tl *timeline) orderedAfterStart(v *roster.View) bool {
	epochs := tl.tb.History.Load().Epochs
	for i := range epochs {
		epoch := &epochs[i]
		if !epoch.EarlierProcess {
			continue
		}
		reported := func(m rule.Mark) bool { return m.Millis >= epoch.To && m.Index < v.State.Refill }
		if v.OwnLoss == nil || !slices.ContainsFunc(v.OwnLoss.Marks, reported) {
			return false
		}
	}
	return true
}

// refillShare adds this node's own capacity to b's content, at the start of a phase whose field Full is set.
func refillShare(b *table.Bucket, p *roster.Phase, limit, burst int64) {
	tk := b.Tokens
	own := ownCap(b, p, limit, burst)
	tk.Content += own
	applyCap(tk, own+Borrowed(tk))
	markInexact(tk, limit, b.Span.Nanos()) // Even if this node has spent nothing, its peers may have.
}

// blameLostTokens reports whether c, which is already refused, might have passed if no node had lost its tokens. It only chooses the
// reason to report. The parameter held is an estimate of the milliunits that all nodes hold together.
//
// It sees only the EmptyMillis of the losses in the log, unlike [rule.State.EmptySince]. So it misses a loss that affects only
// windows of up to a minute.
func blameLostTokens(v *roster.View, b *table.Bucket, c *rule.Charge, held int64, t rule.Instant) bool {
	// This equals rule.FillMillis, except for rounding.
	fillMillis := NanosUntil(c.Rule.Burst*rule.Unit, 0, c.Rule.Limit*rule.Unit, b.Span.Nanos()) / 1e6
	for i := range v.State.Losses {
		loss := &v.State.Losses[i]
		since := loss.EmptyMillis
		stillRefilling := since != 0 && t.Millis < since+fillMillis
		if stillRefilling && v.HeldShare(loss.Node, t.Millis-fillMillis, t.Millis) {
			beforeLoss := &v.Rosters[max(v.IndexAt(since-1), 0)] // or the oldest roster that is still known
			share := c.Rule.Burst * rule.Unit / int64(max(beforeLoss.Size, 1))
			if slot := slices.Index(beforeLoss.IDs, loss.Node); slot >= 0 {
				share = table.ShareOf(b, beforeLoss, slot, c.Rule.Burst*rule.Unit, beforeLoss.Reserved(c.Rule.Burst)*rule.Unit)
			}
			// A lost share refills evenly, like a spent one. If since is in the future, the whole share is still missing.
			untilFull := min(since+fillMillis-t.Millis, fillMillis)
			held += rule.MulFloor(share, untilFull, max(fillMillis, 1))
		}
	}
	return held >= c.Cost*rule.Unit
}
