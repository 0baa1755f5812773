package ledger

import (
	"slices"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/window"
)

// This file tells package doubt what the ledger lacks. It changes no counter and sends nothing.

// Missing is the part of a bucket's limit that is lost or out of this node's reach.
type Missing struct {
	// Units is the part of a window's limit, or of a token bucket's burst.
	Units int64
	// FillNanos is the time in which the missing refill of a token bucket would bring Units. It is 0 if no refill is missing.
	FillNanos int64
	// LastsMillis is the longest time for which one loss affects a token bucket.
	LastsMillis int64
}

// MayDoubt reports whether c may be paid with units that the ledger lacks.
func (l *Ledger) MayDoubt(c *rule.Charge) bool {
	allowed := l.ServeInDoubt || c.ResumeIfLost
	return allowed && c.Quota.IsZero() && rule.ValidCharge(c)
}

// Doubtful reports whether a request that Take has not admitted may have failed only because shares are missing. The decision is
// then not final, so Take has not counted it. The caller must call Count.
func (l *Ledger) Doubtful(charges []rule.Charge, verdicts []rule.Verdict) bool {
	for i := range charges {
		if verdicts[i].Outcome == rule.Admitted {
			continue
		}
		why := verdicts[i].Reason
		// A token bucket's content on other nodes is an estimate, so it can seem used up although a share is missing.
		estimated := why == rule.ReasonUsedUp && charges[i].Rule.Algorithm == rule.TokenBucket
		mayLackShares := why.Passing() || why == rule.ReasonLost || why == rule.ReasonGone || estimated
		if !l.MayDoubt(&charges[i]) || !mayLackShares {
			return false
		}
	}
	return true
}

// Count adds a charge of a Doubtful request to the statistics, with the request's final outcome.
func (l *Ledger) Count(t rule.Instant, c *rule.Charge, outcome rule.Outcome, why rule.Reason) {
	sh := &l.Shards[rule.ShardOf(&c.Bucket)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	l.count(c, outcome, why, t)
}

// knownLosses is a view's state, with the losses that this node has not reported yet.
type knownLosses struct {
	view    *roster.View
	absence *clock.Absence
	state   rule.State
}

// withUnreported returns v's state with all losses that this node knows of. Without a leader, the log never learns of them. The
// caller must hold no shard's lock.
func (l *Ledger) withUnreported(v *roster.View, t rule.Instant) *rule.State {
	absence := l.Absence.Load()
	if k := l.known.Load(); k != nil && k.view == v && k.absence == absence {
		return &k.state
	}
	k := &knownLosses{view: v, absence: absence, state: v.State}
	// State.LossOf returns a node's first element.
	k.state.Losses = slices.Concat(l.Losses(t), v.State.AwaitedLosses(), v.State.Losses)
	l.known.Store(k)
	return &k.state
}

// Missing returns what the bucket of c lacks at t. The ticket of c must have the bucket's current ID.
func (l *Ledger) Missing(t rule.Instant, c *rule.Charge) Missing {
	v := l.View.Load()
	s := l.withUnreported(v, t)
	if c.Rule.Algorithm == rule.TokenBucket {
		return l.missingTokens(v, s, c, t)
	}
	sh := &l.Shards[rule.ShardOf(&c.Bucket)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	defer l.Trim(sh, t.Mono)
	l.Advance(sh, t.Millis)
	id, g := &rule.TicketOf(c).ID, v.State.Grid(&c.Rule)
	n := g.At(t.Millis)
	left := c.Rule.Limit
	b := sh.Get(id)
	if b != nil {
		left = l.Windows.Remaining(sh, v, b, n, c.Rule.Limit)
	}
	most := int64(0)
	var checked *roster.Version
	for first := g.First(n); first <= n; first++ {
		r := v.Governing(g.Begin(first))
		if r == nil || r == checked {
			continue
		}
		checked = r
		writeOff := l.writesOff(v, r, &c.Rule, t)
		var units int64
		for slot, node := range r.IDs {
			pos := r.Holder(slot)
			missing := max(s.LastLost(node, g, v.Generation(id)), s.LastDropped(node, g, first, n)) >= first
			if !missing && writeOff {
				missing = l.outOfReach(v, r, pos, &c.Rule, t)
			}
			if !missing && b != nil {
				missing = l.reportsLoss(v, r, pos, b, n) // the log may not show that loss
			}
			if missing {
				units += r.Share(rule.LowHash(id), slot, c.Rule.Limit)
			}
		}
		most = max(most, units) // each window is divided by one roster
	}
	// What the missing nodes have reported as spent is not in doubt.
	return Missing{Units: min(most, left)}
}

// reportsLoss reports whether the node at position pos of r says itself that it has lost its counters of b.
func (l *Ledger) reportsLoss(v *roster.View, r *roster.Version, pos int, b *table.Bucket, n int64) bool {
	if pos == r.Self {
		return l.LostFor(v, b, n) > 0
	}
	return window.ReportsLoss(v, b, r, pos, n)
}

// missingTokens is Missing for a token bucket. A share that is lost, or that has passed to other nodes, starts empty. So its
// burst is missing until it has filled, but its refill is missing only while no node can use it.
func (l *Ledger) missingTokens(v *roster.View, s *rule.State, c *rule.Charge, t rule.Instant) Missing {
	rl, low := &c.Rule, rule.LowHash(&rule.TicketOf(c).ID)
	span, pause := rule.SpanOf(rl.Window), l.Tokens.PauseMillis()
	m := Missing{LastsMillis: rule.FillMillis(rl) + 2*pause}
	oldest := t.Millis - rule.FillMillis(rl) - pause // a share that was empty before this time is full again
	var refill int64                                 // the missing refill, in milliunits a window
	for i := max(v.IndexAt(oldest), 0); i <= v.IndexAt(t.Millis); i++ {
		r := &v.Rosters[i]
		writeOff := l.writesOff(v, r, &c.Rule, t)
		size, reserved := int64(max(r.Size, 1)), r.Reserved(rl.Burst)*rule.Unit
		// An empty share lacks only its burst. A stopped share lacks its refill too.
		var empty, stopped int64
		var lacking, running int64 // the milliunits of the burst in the empty or stopped shares, and in those that are not stopped
		for slot, node := range r.IDs {
			pos, since := r.Holder(slot), s.EmptySince(node, rl)
			share := rule.Divide(rl.Burst*rule.Unit, reserved, r.Size, r.Rank(low, slot))
			unreachable := writeOff && l.outOfReach(v, r, pos, &c.Rule, t)
			ownStillEmpty := pos == r.Self && t.Mono < l.Tokens.EmptyUntil
			if since > t.Millis || unreachable || ownStillEmpty {
				stopped++
				lacking += share
				continue
			}
			running += share
			if since != 0 && since > oldest {
				empty++
				lacking += share
			}
		}
		if reserved == 0 { // The remainder's milliunits must not be rounded up to a token.
			lacking = rule.CeilDiv(rl.Burst*rule.Unit*(empty+stopped), size)
		}
		m.Units = max(m.Units, rule.CeilUnits(lacking))
		if running < rule.Unit {
			stopped = size // the other shares never add up to a whole token, so their refill is useless
		}
		if i >= v.IndexAt(t.Millis-pause) { // only the rosters that are still in force divide the refill
			refill = max(refill, rule.MulFloor(rl.Limit*rule.Unit, stopped, size))
		}
	}
	if refill > 0 && m.Units > 0 {
		m.FillNanos = min(rule.MulFloor(m.Units*rule.Unit, span.Nanos(), refill), rule.MaxRefill) + 1
	}
	return m
}

// outOfReach reports whether this node cannot borrow from the node at position pos of r. Without ServeInDoubt, the log must also
// say that the node is down, so that a node that is cut off does not take the others for gone.
func (l *Ledger) outOfReach(v *roster.View, r *roster.Version, pos int, rl *rule.Rule, t rule.Instant) bool {
	if pos == r.Self {
		return false
	}
	p := l.Peers.At(r.Peers[pos])
	stopped := p.Stopped(rule.SpanOf(rl.Window), rl.Algorithm)
	if l.ServeInDoubt {
		return stopped || p.Unreachable(t.Mono)
	}
	return stopped || l.Absent(v, r.Peers[pos], t)
}

// writesOff reports whether the shares of r that are out of reach count as missing. Without ServeInDoubt, only lost shares do. But
// if most of a roster is down while the cluster goes on, its machines were replaced, and their counts are as good as lost.
func (l *Ledger) writesOff(v *roster.View, r *roster.Version, rl *rule.Rule, t rule.Instant) bool {
	if l.ServeInDoubt {
		return true
	}
	down := 0
	for slot := range r.IDs {
		if l.outOfReach(v, r, r.Holder(slot), rl, t) {
			down++
		}
	}
	return 2*down > r.Size
}
