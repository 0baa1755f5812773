package tokenbucket

import (
	"maps"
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

// lack is the number of milliunits that a share lacked at a monotonic time.
type lack struct{ milliunits, mono int64 }

// HeardOf calls add if the peer's share of b is not full, according to an update of one of its processes before the incarnation inc.
func (bs *Buckets) HeardOf(b *table.Bucket, peer uint16, inc uint64, t rule.Instant, add func(*table.Spent)) {
	r := bs.Phases.Load().Roster()
	if b.Tokens == nil || r.Position(peer) < 0 {
		return
	}
	if k := peerTokensOf(b.Tokens, peer); k != nil && k.Inc < inc {
		if missing := lackOf(b, r, r.Position(peer), t.Mono); missing > 0 {
			add(&table.Spent{ID: b.ID, Tenant: b.Tenant, Span: b.Span, Alg: b.Alg, Limit: b.Tokens.Limit, Burst: b.Tokens.Burst, Net: missing})
		}
	}
}

// Learn notes what this node's shares lacked before it lost its tokens, so that a restore does not refill that. Calls must not overlap.
// The caller must hold no shard's lock.
func (bs *Buckets) Learn(t rule.Instant, list []table.Spent) {
	if len(list) == 0 {
		return
	}
	all := map[rule.BucketID]lack{}
	if known := bs.lacking.Load(); known != nil {
		maps.Copy(all, *known)
	}
	for i := range list {
		if s := &list[i]; s.Net > all[s.ID].milliunits {
			all[s.ID] = lack{milliunits: s.Net, mono: t.Mono}
			bs.recordAsSpent(s, t)
		}
	}
	bs.lacking.Store(&all)
}

// recordAsSpent gives a bucket a record. After a restore, a bucket without one counts as full.
func (bs *Buckets) recordAsSpent(s *table.Spent, t rule.Instant) {
	sh, rl := &bs.Shards[rule.ShardOf(&s.ID)], s.Rule()
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	if sh.Closed {
		return
	}
	defer bs.Trim(sh, t.Mono)
	if b := bs.Obtain(sh, &s.ID, rl, s.Tenant, true); b != nil && b.Is(&rl) {
		if b.Tokens != nil {
			rl = tokenName(b).Rule // a request may have brought a newer rule
		}
		bs.refill(b, bs.observe(bs.View.Load(), t), &rl, t.Mono)
		noteSpent(b.Tokens)
		bs.Evidence.recordTokens(b, &b.ID)
		markDirty(sh, b)
	}
}

// refillShare obeys an order to fill b, at the start of the last of the given phases. It adds what the node lacks for want of proof,
// and not what it is known to have spent.
func (bs *Buckets) refillShare(b *table.Bucket, phases []roster.Phase, limit, burst int64) {
	tk, p := b.Tokens, &phases[len(phases)-1]
	own := ownCap(b, p, limit, burst)
	gain := own
	unproven := bs.startedEmpty || bs.RanBefore && !bs.Evidence.recordsTokens(b)
	if tk.Spent && !unproven {
		gain = 0 // only the growth of its share has started empty
		for i := range phases {
			if len(phases[i].Rosters) > 0 {
				gain = max(gain, own-ownCap(b, &phases[i], limit, burst))
			}
		}
	}
	if known := bs.lacking.Load(); known != nil {
		if l := (*known)[b.ID]; l.milliunits > 0 {
			refilled := rule.MulFloor(max(p.Mono-l.mono, 0), ownRate(b, p, limit), b.Span.Nanos())
			gain = min(gain, max(own-max(l.milliunits-refilled, 0)-tk.Content, 0))
		}
	}
	tk.Content += gain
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
