package allowance

import (
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// This file has what a node with Config.Available does while the log does not answer.

// leaderless reports whether waiting for the log is pointless.
func (n *Node) leaderless() bool { return n.Leaderless != nil && n.Leaderless() }

// isolated reports whether requests pass at once without the log.
func (n *Node) isolated(t rule.Instant) bool {
	if !n.Available {
		return false
	}
	return n.leaderless() || n.overdue(t, int64(MaxWait))
}

// passIsolated admits a request without asking the log, and reports whether it has. That needs Config.Available, and
// room in the node's share. A balance gets no share, because it must never be overspent.
func (n *Node) passIsolated(t rule.Instant, e *entry, r *Request) (ok bool) {
	if !n.Available || quota.IsBalance(e.id) {
		return false
	}
	limit := r.Charge.Rule.Limit
	w := n.view(e, limit, t.Millis)
	// The record may lack the bookings that were sent. Leaving them out would let the node spend its share again.
	advances, isolatedAdvances := e.advancesIn(w.Part)
	taken := n.unbooked(e, w.Part, true) + e.carry + e.overdrawn() + e.held + isolatedAdvances
	if taken+r.Charge.Cost > n.isolatedShare(t, e, w.Part, limit) {
		return false
	}
	parts := n.window(e)
	e.hold(r, w.Part, limit-w.Used()-advances, parts.End(parts.Last(w.Part))) // a booking does not say when in its part it was admitted
	ticket := rule.TicketOf(&r.Charge)
	ticket.Isolated = true
	if !quota.Windowless(e.id) {
		e.heldIsolated += r.Charge.Cost
	}
	return true
}

// isolatedShare returns what the node may admit without the log in the window that ends with the part last. That is an
// equal share of the free units. Only the record gives the share, so that a restart does not change it.
func (n *Node) isolatedShare(t rule.Instant, e *entry, last, limit int64) int64 {
	book := n.book.Load()
	known := e.record.Tally(e.id, book, n.Off)
	known.Roll(last, e.record.PastLimit(book, limit))
	known.Expire(t.Millis)
	share := max(limit-known.Load(), 0) / int64(max(len(book.Holders), 1))
	self := book.Holder(n.Node)
	if self == nil || !quota.IsSlots(e.id) {
		return share
	}
	drawn := e.record.AllowanceOf(self.ID)
	if drawn == nil {
		return share
	}
	return min(share+drawn.Out, limit) // a new process has no other way to use the slots that its node has drawn
}

// overdrawn returns what the node has spent beyond its allowance, and has not reported. It reads the file, which has the total
// even before a new process has applied its first Sync.
func (e *entry) overdrawn() int64 {
	for _, a := range e.record.Allowances {
		if a.ID == e.fileRecord.words[wordAllowance] {
			return max(e.fileRecord.get(wordSpent)-a.Spent-a.Out, 0)
		}
	}
	return 0
}

// unbooked returns the units of the entry's bookings in the window that ends with the part last. The entry's record can be newer
// than the Book, and may then include bookings that were sent. So those count only if withSent is true.
func (n *Node) unbooked(e *entry, last int64, withSent bool) (units int64) {
	for _, b := range n.shardOf(e.id).bookings[e.id] {
		// The bookings of earlier processes count too. Otherwise each restart would give the node a new share.
		if b.ID.Incarnation != n.Incarnation && n.Off.Lacks(quota.ShareSurvivesRestart) {
			continue
		}
		if b.sent && !withSent {
			continue
		}
		inWindow := b.Part >= n.window(e).First(last)
		beforeReset := b.Precedes(&e.record)
		if inWindow && !beforeReset {
			units += b.Units
		}
	}
	return max(units, 0)
}

// addBooking adds b to the quota's booking for the same part, or begins a new one. admits is true if c has just been admitted.
func (n *Node) addBooking(t rule.Instant, e *entry, c *rule.Charge, b quota.Booking, admits bool) {
	if ok := n.extendBooking(e, b, c.Rule.Limit); ok {
		return
	}
	// A settlement has the terms of its admission, which may be out of date.
	var label *quota.Label
	switch ticket := rule.TicketOf(c); {
	case ticket.Held, ticket.Overdue: // its admission has made no booking in this part
		label = n.undatedLabel(c)
	case admits, ticket.Charged == 0:
		label = n.newLabel(t, c)
	}
	n.beginBooking(e, b, c.Rule.Limit, label)
}

// extendBooking adds b to a booking of the same kind and part, and reports whether the quota has one.
func (n *Node) extendBooking(e *entry, b quota.Booking, limit int64) (ok bool) {
	for _, open := range n.shardOf(e.id).bookings[e.id] {
		// The log counts each ID once, so units that were added to a sent booking could be lost.
		sameKind := open.PeriodOnly == b.PeriodOnly && open.Outlived == b.Outlived
		sameTerms := !b.Outlived || open.item.Limit == limit // that limit decides what is owed
		if !open.sent && open.Part == b.Part && open.Since == b.Since && sameKind && sameTerms {
			open.Units = min(open.Units+b.Units, quota.MaxUnits)
			n.Journal.write(open)
			return true
		}
	}
	return false
}

// beginBooking adds a booking to the journal. It has all that a new record needs, because the customer may never come again.
func (n *Node) beginBooking(e *entry, b quota.Booking, limit int64, label *quota.Label) {
	it := quota.Item{Quota: e.id, Bucket: e.bucket, Limit: limit, Cycle: e.cycle, Label: label, Booking: new(b)}
	n.shardOf(e.id).addBooking(n.Journal.add(n.Incarnation, &it))
	n.Wake()
}

func (sh *shard) addBooking(b *booking) {
	if sh.bookings == nil {
		sh.bookings = map[quota.ID][]*booking{}
	}
	sh.bookings[b.item.Quota] = append(sh.bookings[b.item.Quota], b)
}

// fillBookings adds the oldest bookings to s. It leaves half of s for the draws that requests wait for.
func (n *Node) fillBookings(t rule.Instant, s *quota.Sync) {
	n.lastBooking = quota.BookingID{}
	oldest := n.Journal.oldest(quota.MaxItems / 2)
	if len(oldest) == 0 {
		return
	}
	putOff := oldest[0].ID == n.firstBooking // the log did not take it the last time
	if putOff && t.Mono < n.repeatAt {
		return
	}
	n.firstBooking = oldest[0].ID
	n.repeatAt = t.Mono + int64(TidyEvery)
	for _, b := range oldest {
		if quota.Full(s.Items, 2*n.bytes) {
			return
		}
		it := *b.item
		sh := n.shardOf(it.Quota)
		sh.mu.Lock()
		b.sent = true
		if e, ok := sh.byID[it.Quota]; ok {
			it.Cycle = it.Cycle.Newer(e.cycle) // the billing day may have changed since the booking began
		}
		sh.mu.Unlock()
		it.Dates = quota.PartsOf(it.Quota, it.Cycle).Dates(s.At)
		s.Items = append(s.Items, it)
		n.bytes += len(quota.Encode(&it))
		n.lastBooking = b.ID
	}
}

// awaitBookings makes an item keep the periods open whose late costs it overtakes. Otherwise a period could close while the node is
// down, and change when it returns. Holder.BooksFrom does the same for the requests that have passed without the log.
func (n *Node) awaitBookings(e *entry, it *quota.Item) {
	for _, b := range n.shardOf(e.id).bookings[e.id] {
		late := b.Outlived || b.PeriodOnly
		if !late || b.ID.Compare(n.lastBooking) <= 0 {
			continue
		}
		it.Close = false
		if it.Running == (quota.Units{}) || b.Part < it.Running.Part {
			it.Running.Part = b.Part
		}
	}
}

// dropBookings forgets the bookings up to last, which the log has.
func (n *Node) dropBookings(last quota.BookingID) {
	for _, b := range n.Journal.take(last) {
		id := b.item.Quota
		sh := n.shardOf(id)
		sh.mu.Lock()
		sh.bookings[id] = slices.DeleteFunc(sh.bookings[id], func(other *booking) bool { return other == b })
		if len(sh.bookings[id]) == 0 {
			delete(sh.bookings, id)
		}
		sh.mu.Unlock()
	}
}
