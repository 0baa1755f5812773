package allowance

import (
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

const (
	// TidyEvery is how often [Node.Next] should be called while the node has quotas in memory.
	TidyEvery = 250 * time.Millisecond
	// reportAfter is how long a change waits for a routine item. Except in a flush, at most routinePerSecond of these go out a second.
	reportAfter      = int64(time.Second)
	routinePerSecond = 500
	// scanEvery is how often each entry is checked for idleness.
	scanEvery = int64(30 * time.Second)
)

// syncer is the state of a node's Syncs. Node.syncMu guards it.
type syncer struct {
	number  uint64   // of the last Sync
	pending bool     // that Sync is under way
	entries []*entry // the entries with an item in that Sync
	bytes   int      // the encoded size of its items
	builtAt int64
	lease   time.Duration // that it has announced

	// If the log has put off the bookings from firstBooking on, the node repeats them at repeatAt.
	firstBooking quota.BookingID
	repeatAt     int64

	offers

	refilling bool // the items that are due soon go out now, until none is left

	tidiedAt int64
	budget   int64 // how many routine items may be sent now
	// flushing means that routine items go out without delay, until none is left. A recount, Drain and the end of a
	// ledger's report each start a flush.
	flushing bool
	counting uint64 // the Book.Recount that the end of the flush answers
	reported uint64 // Book.Reported at the last flush, or at the first Sync
	drained  bool   // the flush for Drain has begun
}

// Next returns the next Sync, or nil if there is nothing to send or a Sync is under way. The caller must propose the Sync until
// Pending is false.
func (n *Node) Next(t rule.Instant) *quota.Sync {
	n.syncMu.Lock()
	defer n.syncMu.Unlock()
	if n.pending && (n.number == 1 || !n.Off.Lacks(quota.OneSyncAtATime)) {
		return nil
	}
	s := &quota.Sync{Incarnation: n.Incarnation, Number: n.number + 1, File: n.File.ID, At: n.book.Load().Time}
	s.Books = n.Available && n.mayBook()
	// The first Sync is empty. Until it is applied, the last Sync of the previous process could still return units.
	if n.number > 0 {
		n.tidy(t)
		n.fill(t, s)
		s.Recount = n.recount.Swap(false)
	}
	leaseDue, offersDue := n.announceLease(t, s), n.announceOffers(t, s)
	if !leaseDue && !offersDue && n.number > 0 && len(s.Items) == 0 && !s.Recount && s.Counted == 0 {
		return nil
	}
	n.number, n.pending, n.builtAt, n.lease = s.Number, true, t.Mono, s.Lease
	n.announced = n.taken
	n.accepting.Store(s.Accepts > 0)
	n.sentAt.Store(t.Mono)
	n.syncs.Add(1)
	n.items.Add(uint64(len(s.Items)))
	return s
}

// Pending reports whether the last Sync has not been applied yet.
func (n *Node) Pending() bool { return n.sentAt.Load() != rule.Forever }

// fill adds bookings to s, and then items in the order of their priorities.
func (n *Node) fill(t rule.Instant, s *quota.Sync) {
	n.bytes = 0
	n.fillBookings(t, s)
	for p := range priorities {
		// An entry may turn out to need no item, but its record may have to be read. So the number of entries is bounded too.
		for tries := 4 * quota.MaxItems; tries > 0 && !quota.Full(s.Items, n.bytes) && n.wantsItem(s, p); tries-- {
			e, before := n.tenants.pop(p), len(s.Items)
			if e == nil {
				break
			}
			if n.build(t, e, p, s); p == routine && !n.flushing {
				n.budget -= int64(len(s.Items) - before)
			}
		}
	}
	n.refilling = n.refilling && n.tenants.waiting(soon)
	switch {
	case n.tenants.waiting(eviction), n.tenants.waiting(urgent), n.refilling, n.flushing && n.tenants.waiting(routine):
		n.Wake()
	case n.flushing && n.Journal.Len() == 0:
		n.flushing, s.Counted = false, n.counting
	}
}

// wantsItem reports whether s should get another item of a priority.
func (n *Node) wantsItem(s *quota.Sync, p priority) bool {
	switch p {
	case eviction:
		return len(s.Items) < quota.MaxItems/2
	case soon:
		return n.refilling || len(s.Items) > 0
	case routine:
		return n.flushing || n.budget > 0
	case urgent, never:
	}
	return true
}

// tidy queues the routine items that are due, and drops the entries that hold nothing.
func (n *Node) tidy(t rule.Instant) {
	book, elapsed := n.book.Load(), min(t.Mono-n.tidiedAt, scanEvery)
	self := book.Holder(n.Node)
	flush := self != nil && book.Recount > max(self.Counted, n.counting) || n.draining.Load() && !n.drained || book.Reported > n.reported
	n.refilling = n.refilling || elapsed >= int64(TidyEvery)/2
	if !flush && (n.flushing || elapsed < int64(TidyEvery)/2) {
		return
	}
	if n.tidiedAt = t.Mono; flush {
		n.flushing, n.drained, n.counting, elapsed = true, n.draining.Load(), book.Recount, scanEvery
		n.reported = book.Reported
	}
	n.budget = min(n.budget+elapsed*routinePerSecond/int64(time.Second), routinePerSecond)
	for i := range n.shards {
		sh := &n.shards[i]
		sh.mu.Lock()
		n.scan(t, sh, int(rule.CeilDiv(int64(len(sh.all))*elapsed, scanEvery)))
		for len(sh.changed) > 0 && (flush || t.Mono-sh.changed[0].queuedAt >= reportAfter) {
			n.tenants.push(t, routine, sh.changed[0])
			sh.changed[0] = nil
			sh.changed = sh.changed[1:]
		}
		sh.mu.Unlock()
	}
}

// scan looks at the next count entries of a shard. It goes backwards, because a removal fills a gap from the end.
func (n *Node) scan(t rule.Instant, sh *shard, count int) {
	if count >= len(sh.all) {
		sh.cursor = 0
	}
	for ; count > 0 && !sh.closed; count-- {
		if sh.cursor--; sh.cursor < 0 || sh.cursor >= len(sh.all) {
			sh.cursor = len(sh.all) - 1
		}
		e := sh.all[sh.cursor]
		switch e.expireRunning(t); {
		case e.epoch != n.epoch.Load(), n.canAdopt(e), e.dirty(): // after a start, the file may have counts that no request has queued
			sh.queueRoutine(t, e)
		case !n.idle(t, e):
		case e.mine.ID != 0:
			sh.queueRoutine(t, e)
		default:
			n.removeIfDone(t, sh, e)
		}
	}
}

// Applied tells the node what one or more entries of the log have changed. Config.Read must already see these changes, and no later ones.
func (n *Node) Applied(t rule.Instant, changes []quota.Change) error {
	n.syncMu.Lock()
	defer n.syncMu.Unlock()
	for _, c := range changes {
		if c.Key[0] == quota.BookPrefix {
			book, err := quota.Decode[quota.Book](c.Value)
			if err != nil {
				return err
			}
			n.book.Store(book)
		}
	}
	if err := n.takeOffers(t); err != nil { // first, so that the new entries get their records below
		return err
	}
	for _, c := range changes {
		if c.Key[0] == quota.RecordPrefix {
			if err := n.recordChanged(t, quota.ID(c.Key[1:]), c.Value); err != nil {
				return err
			}
		}
	}
	n.confirm(t)
	return n.takeOffers(t) // those of the previous process, after the first Sync
}

// recordChanged passes a new version of a record to its entry, if the node has one.
func (n *Node) recordChanged(t rule.Instant, id quota.ID, value []byte) error {
	sh := n.shardOf(id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e := sh.byID[id]
	if e == nil || sh.closed {
		return nil
	}
	if err := n.follow(t, e, value, n.epoch.Load()); err != nil {
		return err
	}
	if !e.sent {
		n.serve(t, e, false)
		n.review(t, sh, e)
	}
	return nil
}

// Reload tells the node that the whole state may have changed, as after a snapshot. The node rereads each record on demand.
func (n *Node) Reload(t rule.Instant) error {
	n.syncMu.Lock()
	defer n.syncMu.Unlock()
	book, err := lookUp[quota.Book](n, quota.BookKey())
	if err != nil {
		return err
	}
	n.book.Store(book)
	if self := book.Holder(n.Node); self != nil && self.File == n.File.ID && n.Off.Lacks(quota.FirstSyncEmpty) {
		n.holder.Store(self.ID)
	}
	n.epoch.Add(1)
	n.confirm(t)
	return n.takeOffers(t)
}

// confirm ends the Sync under way if the Book shows that it was applied. Only then do the ceilings of its entries rise.
func (n *Node) confirm(t rule.Instant) {
	self := n.book.Load().Holder(n.Node)
	if self == nil {
		return
	}
	n.dropBookings(self.Booked)
	if self.Counted < n.book.Load().Recount || n.reported < n.book.Load().Reported {
		n.Wake()
	}
	if !n.pending || self.Incarnation != n.Incarnation || self.Number != n.number {
		return
	}
	if n.Off.Lacks(quota.LeaseFromSending) {
		n.builtAt = t.Mono
	}
	n.leaseEnd.Store(n.builtAt + int64(n.lease))
	if took := min(t.Mono-n.sentAt.Swap(rule.Forever), int64(MaxWait)); n.number == 1 {
		n.holder.Store(self.ID)
		n.epoch.Add(1)
		n.reported = n.book.Load().Reported
	} else {
		n.commit.Add((took - n.commit.Load()) / 4)
	}
	for _, e := range n.entries {
		sh := n.shardOf(e.id)
		sh.mu.Lock()
		if e.sent, e.closing = false, false; !sh.closed && n.refresh(t, sh, e) {
			e.ceiling = e.mine.Spent + e.mine.Out
			n.moveRefunds(e)
			n.serve(t, e, true)
			if n.review(t, sh, e); e.evicted {
				n.removeIfDone(t, sh, e)
			}
		}
		sh.mu.Unlock()
	}
	clear(n.entries)
	n.pending, n.entries = false, n.entries[:0]
	n.Wake()
}

// Recount asks all nodes, through the log, to report their counts now. Book.Recount rises, and Holder.Counted follows it.
func (n *Node) Recount() {
	n.recount.Store(true)
	n.Wake()
}

// Drain makes the node return its allowances. From now on it draws only what waiting requests need.
func (n *Node) Drain() {
	n.draining.Store(true)
	n.Wake()
}

// Drained reports whether all items that Drain has caused are applied.
func (n *Node) Drained() bool {
	n.syncMu.Lock()
	defer n.syncMu.Unlock()
	return n.Idle() || n.drained && !n.flushing && !n.pending && !n.tenants.waiting(urgent) && !n.expectsOffers()
}
