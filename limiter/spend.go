package limiter

// windows runs the fixed and sliding windows of a table.
type windows struct {
	*bucketTable
	book       pledgeBook
	noHeadroom bool // only in tests: every decision evaluates the rule
}

// tryWindow spends c in memory if the rule allows it.
func (l *windows) tryWindow(sh *shard, v *view, b *bucket, c *Charge, t instant) Outcome {
	g := b.grid()
	n := g.at(t.ms)
	if b.cell && g.parts > 1 && l.off&noHandBackToCell == 0 && v.handedBack(&ticketOf(c).id, g.aligned(g.first(n))) {
		return Undecided // the cell does not know what the bucket spent in the window before
	}
	b.goBy(c.Rule.Limit)
	l.redeem(sh, v, b, n, c.Rule.Limit, t)
	s := l.stand(sh, v, b, n, c.Rule.Limit, t)
	if s.undecided {
		return Undecided
	}
	if c.Cost*grains > s.room {
		return Refused
	}
	if l.pledges(b) {
		if outcome := l.tryPledged(sh, b, n, c.Cost*grains, &s, t); outcome != Admitted {
			return outcome
		}
	}
	win := l.window(b, n)
	if win == nil {
		return Undecided
	}
	win.used += c.Cost * grains
	ticketOf(c).charged, ticketOf(c).spare = n+1, s.room-c.Cost*grains
	return Admitted
}

// undoWindow takes back what tryWindow spent under the same lock.
func (l *windows) undoWindow(b *bucket, c *Charge) {
	if win := b.find(ticketOf(c).charged - 1); win != nil {
		win.used -= c.Cost * grains
	}
}

// settleWindow makes the spending of tryWindow final. The record comes first, because the answer goes out as soon as the locks
// are released.
func (l *windows) settleWindow(sh *shard, v *view, b *bucket, c *Charge, t instant, out *outbox) {
	win := b.find(ticketOf(c).charged - 1)
	l.record(b, win)
	sh.touch(b, c.Rule.Limit, win)
	l.askAhead(sh, v, b, c, t, out)
}

// refundWindow gives c back to the part that it was charged in, and reports whether it could.
func (l *windows) refundWindow(sh *shard, b *bucket, c *Charge) bool {
	win := b.find(ticketOf(c).charged - 1)
	if win == nil || win.used < c.Cost*grains {
		return false
	}
	win.used -= c.Cost * grains
	win.vague = true
	sh.touch(b, c.Rule.Limit, win)
	return true
}

// reportWindow fills the verdict's remaining units and times. It returns why the charge is not admitted, or 0 if it is. counted is
// false for a peek. last is true if the request has waited without success.
func (l *windows) reportWindow(v *view, c *Charge, verdict *Verdict, t instant, counted, last bool) (why Reason) {
	g := c.Rule.grid()
	n := g.at(t.ms)
	at := g.end(g.last(n))
	sh, b := l.at(c)
	switch {
	case verdict.Outcome == Undecided:
		verdict.resetAt(at)
		verdict.RetryAfter = 1
		return l.whyUndecided(v, c, t)
	case b == nil:
	// It spent nothing, and made room for another charge of this very request: all that is known is the window.
	case verdict.Outcome == Refused:
		left := l.remaining(sh, v, b, n, c.Rule.Limit)
		if counted {
			b.noteRefusal(n, left, c)
		}
		if last {
			b.waitedInVain(t)
		}
		// Units that could not be fetched in time are not promised to this client.
		verdict.Remaining = min(left, c.Cost-1)
		st := l.stand(sh, v, b, n, c.Rule.Limit, t)
		at = max(l.retryMillis(sh, v, b, &st, c.Rule.Limit, c.Cost*grains, t), t.ms+1)
		if left >= c.Cost && b.ask.overdueAt != 0 && t.mono-b.ask.overdueAt < longWait {
			at = t.ms + 1 // units on their way are in no node's counters
		}
		why = l.whyRefused(v, b, c, st.lost, t, last)
	default:
		verdict.Remaining = l.remaining(sh, v, b, n, c.Rule.Limit)
	}
	if verdict.resetAt(at); verdict.Outcome == Refused {
		verdict.RetryAfter = ceilDiv(at-t.ms, 1000)
	}
	return why
}

// idleWindow reports whether b has no counters left, and nothing current is known of its peers.
func (l *windows) idleWindow(sh *shard, b *bucket) bool {
	if len(b.wins) > 0 {
		return false
	}
	for i := range b.know {
		if n := b.know[i].n; b.grid().end(n)+b.span.length() > sh.maxMillis && b.grid().begin(n) <= sh.maxMillis+l.slackMillis {
			return false
		}
	}
	return true
}
