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
	// Routine items begin a Sync only if the budget would nearly fill it, because each Sync costs every node a write to its disk.
	leastBudget = quota.MaxItems * 3 / 4
	// Each queue gets leastItems of a Sync before any gets more, so that none starves.
	leastItems = 8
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
	lastBooking  quota.BookingID // in the last Sync; zero if that has none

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
	// The log ignores a Sync that a later one has overtaken. This node would then keep units that it meant to return.
	oneAtATime := n.number == 1 || n.Off.Keeps(quota.OneSyncAtATime)
	if n.pending && oneAtATime {
		return nil
	}
	s := &quota.Sync{Incarnation: n.Incarnation, Number: n.number + 1, File: n.File.ID, At: n.book.Load().Time}
	s.Books = n.Available
	// The first Sync is empty. Until it is applied, the last Sync of the previous process could still return units.
	first := n.number == 0
	if !first {
		n.tidy(t)
		n.fill(t, s)
		s.Recount = n.recount.Swap(false)
	}
	leaseDue := n.announceLease(t, s)
	offersDue := n.announceOffers(t, s)
	hasContent := len(s.Items) > 0 || s.Recount || s.Counted != 0
	timeDue := n.needsTime.Swap(false)
	due := first || hasContent || leaseDue || offersDue || timeDue
	if !due {
		return nil
	}
	n.number = s.Number
	n.pending = true
	n.builtAt = t.Mono
	n.lease = s.Lease
	n.announced = n.taken
	n.accepting.Store(s.Accepts > 0)
	n.sentAt.Store(t.Mono)
	n.syncs.Add(1)
	n.items.Add(uint64(len(s.Items)))
	return s
}

// Pending reports whether the last Sync has not been applied yet.
func (n *Node) Pending() bool { return n.sentAt.Load() != rule.Forever }

// fill adds bookings to s, and then items in the order of their priorities. If s ends a flush, s answers the recount.
func (n *Node) fill(t rule.Instant, s *quota.Sync) {
	n.bytes = 0
	n.fillBookings(t, s)
	for p := range priorities {
		n.fillItems(t, s, p, leastItems)
	}
	for p := range priorities {
		n.fillItems(t, s, p, quota.MaxItems)
	}
	n.refilling = n.refilling && n.tenants.waiting(soon)
	flushGoesOn := n.flushing && n.tenants.waiting(routine)
	switch {
	case n.tenants.waiting(eviction), n.tenants.waiting(urgent), n.refilling, flushGoesOn:
		n.Wake()
	case n.flushing && n.Journal.Len() == 0:
		// The answer says that the log has all of this node's counts. If it came before the last item or booking, an
		// invoice or a backup would lack them.
		n.flushing = false
		s.Counted = n.counting
	}
}

// fillItems adds up to most items for the entries in the queue p, until the queue is empty or s should get no more of them.
func (n *Node) fillItems(t rule.Instant, s *quota.Sync, p priority, most int) {
	end := len(s.Items) + most
	// An entry may turn out to need no item, but its record may have to be read. So the number of entries is bounded too.
	for range 4 * quota.MaxItems {
		if len(s.Items) >= end || quota.Full(s.Items, n.bytes) || !n.wantsItem(s, p) {
			return
		}
		e := n.tenants.pop(p)
		if e == nil {
			return
		}
		before := len(s.Items)
		n.build(t, e, p, s)
		if p == routine && !n.flushing {
			n.budget -= int64(len(s.Items) - before)
		}
	}
}

// wantsItem reports whether s should get another item of a priority.
func (n *Node) wantsItem(s *quota.Sync, p priority) bool {
	switch p {
	case eviction:
		return len(s.Items) < quota.MaxItems/2 // the other half is for the draws that requests wait for
	case soon:
		return n.refilling || len(s.Items) > 0
	case routine:
		joinsOthers := len(s.Items) > 0 && n.budget > 0
		return n.flushing || joinsOthers || n.budget >= leastBudget
	case urgent, never:
	}
	return true
}

// tidy starts a flush if one is due, queues the routine items that are due, and drops the entries that hold nothing.
func (n *Node) tidy(t rule.Instant) {
	book := n.book.Load()
	self := book.Holder(n.Node)
	newRecount := self != nil && book.Recount > max(self.Counted, n.counting)
	newDrain := n.draining.Load() && !n.drained
	newReport := book.Reported > n.reported
	startsFlush := newRecount || newDrain || newReport

	elapsed := min(t.Mono-n.tidiedAt, scanEvery)
	due := elapsed >= int64(TidyEvery)/2
	if due {
		n.refilling = true
	}
	switch {
	case startsFlush:
		n.flushing = true
		n.drained = n.draining.Load()
		n.counting = book.Recount
		n.reported = book.Reported
		elapsed = scanEvery // so that the scan below reaches every entry
	case n.flushing:
		return // a flush ends when its queue is empty, so new routine items could keep it from ending
	case !due:
		return
	}
	n.tidiedAt = t.Mono
	n.budget = min(n.budget+elapsed*routinePerSecond/int64(time.Second), routinePerSecond)
	for i := range n.shards {
		sh := &n.shards[i]
		sh.mu.Lock()
		n.scan(t, sh, int(rule.CeilDiv(int64(len(sh.all))*elapsed, scanEvery)))
		for len(sh.changed) > 0 {
			oldest := sh.changed[0]
			if !startsFlush && t.Mono-oldest.queuedAt < reportAfter {
				break
			}
			n.tenants.push(t, routine, oldest)
			sh.changed[0] = nil
			sh.changed = sh.changed[1:]
		}
		sh.mu.Unlock()
	}
}

// scan looks at the next count entries of a shard. It queues those with something to report or return, and removes the
// other idle ones. It goes backwards, because a removal fills a gap from the end.
func (n *Node) scan(t rule.Instant, sh *shard, count int) {
	if count >= len(sh.all) {
		sh.cursor = 0
	}
	for ; count > 0 && !sh.closed; count-- {
		sh.cursor--
		if sh.cursor < 0 || sh.cursor >= len(sh.all) {
			sh.cursor = len(sh.all) - 1
		}
		e := sh.all[sh.cursor]
		e.expireRunning(t)
		unread := e.epoch != n.epoch.Load() // after a start, the file may have counts that no request has queued
		switch {
		case unread, n.canAdopt(e), e.dirty(), n.lacksSuccessor(t, e):
			sh.queueRoutine(t, e)
		case !n.idle(t, e):
		case e.mine.ID != 0: // an item must return the allowance before the entry can go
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
	// The Book comes first, because its time and its holders give the records their meaning.
	for _, c := range changes {
		if c.Key[0] == quota.BookPrefix {
			book, err := quota.Decode[quota.Book](c.Value)
			if err != nil {
				return err
			}
			n.book.Store(book)
		}
	}
	if err := n.takeOffers(t); err != nil { // before the records, so that the new entries get theirs below
		return err
	}
	for _, c := range changes {
		if c.Key[0] == quota.RecordPrefix {
			if err := n.recordChanged(t, quota.ID(c.Key[1:]), c.Value); err != nil {
				return err
			}
		}
	}
	n.followedUntil.Store(n.book.Load().Time)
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
	if !e.sent { // otherwise confirmItem does this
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
	if n.Off.Lacks(quota.FirstSyncEmpty) { // a real node learns its holder only in confirm
		self := book.Holder(n.Node)
		if self != nil && self.File == n.File.ID {
			n.holder.Store(self.ID)
		}
	}
	n.epoch.Add(1)
	n.followedUntil.Store(book.Time)
	n.confirm(t)
	return n.takeOffers(t)
}

// confirm acts on what the Book says of this node. It drops the bookings that the log has, and ends the Sync under way
// if that was applied. Only then do the ceilings of the Sync's entries rise.
func (n *Node) confirm(t rule.Instant) {
	book := n.book.Load()
	self := book.Holder(n.Node)
	if self == nil {
		return
	}
	n.dropBookings(self.Booked)
	flushDue := self.Counted < book.Recount || n.reported < book.Reported
	if flushDue {
		n.Wake()
	}
	applied := n.pending && self.Incarnation == n.Incarnation && self.Number == n.number
	if !applied {
		return
	}

	// The lease counts from the sending. A node that applies the Sync late would otherwise still use its slots when the
	// leader has given them to others.
	if n.Off.Lacks(quota.LeaseFromSending) {
		n.builtAt = t.Mono
	}
	n.leaseEnd.Store(n.builtAt + int64(n.lease))
	sentAt := n.sentAt.Swap(rule.Forever)
	if n.number == 1 {
		// No Sync of the previous process can count any more, so this process may use the allowances. Each entry reads
		// its record again to find its own.
		n.holder.Store(self.ID)
		n.epoch.Add(1)
		n.reported = book.Reported
	} else {
		took := min(t.Mono-sentAt, int64(MaxWait))
		n.commit.Add((took - n.commit.Load()) / 4) // a moving average
	}
	for _, e := range n.entries {
		n.confirmItem(t, e)
	}
	clear(n.entries)
	n.entries = n.entries[:0]
	n.pending = false
	n.Wake()
}

// confirmItem lets an entry use what its applied item has drawn. It takes the shard's lock.
func (n *Node) confirmItem(t rule.Instant, e *entry) {
	sh := n.shardOf(e.id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e.sent = false
	e.closing = false
	if ok := n.refresh(t, sh, e); !ok {
		return
	}
	e.ceiling = e.mine.Spent + e.mine.Out
	n.moveRefunds(e)
	n.serve(t, e, true)
	n.review(t, sh, e)
	if e.evicted {
		n.removeIfDone(t, sh, e)
	}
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
	if n.Idle() {
		return true
	}
	flushed := n.drained && !n.flushing
	itemsLeft := n.pending || n.tenants.waiting(urgent)
	return flushed && !itemsLeft && !n.expectsOffers()
}
