package quota_test

import (
	"slices"

	"sluice/limiter/allowance"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

func init() { features = append(features, withOutage) }

// withOutage cuts all nodes off for a long time, if they serve without a leader. Some clusters reach their level late.
func withOutage(w *world) {
	if !w.config.Available {
		return
	}
	from, until, riseAt := w.IntN(faultyTicks), 30+w.IntN(faultyTicks), pick(w.one(4), w.IntN(2*faultyTicks), 0)
	w.onTick = append(w.onTick, func() {
		if w.ticks >= riseAt {
			w.level = w.highestLevel()
		}
		if w.ticks == until && w.wild {
			w.horizonStuckUntil = until + w.IntN(20)
		}
		for _, n := range w.nodes {
			if w.ticks >= from && w.ticks <= until {
				n.cut = w.ticks < until
			}
			if n.process != nil && w.one(10) {
				succeed(n.Journal.Flush())
			}
		}
	})
}

// journal is the file with a node's bookings, and the truth about them.
type journal struct {
	data, synced []byte
	writes       int
	events       []*event
	safe         int // so many of the events are on the disk
}

func (j *journal) WriteAt(b []byte, at int64) (int, error) {
	j.writes++
	j.data = append(j.data, make([]byte, max(int(at)+len(b)-len(j.data), 0))...)
	return copy(j.data[at:], b), nil
}

func (j *journal) Truncate(size int64) error {
	j.data = j.data[:size]
	return nil
}

func (j *journal) Sync() error {
	j.synced, j.safe = slices.Clone(j.data), len(j.events)
	return nil
}

// note says that an event is in the journal, so that it outlasts the node's file.
func (j *journal) note(e *event) {
	e.booked, e.file, j.events = true, new(file), append(j.events, e)
}

// lose says that the events from this index on need not reach the log.
func (j *journal) lose(from int) {
	for _, e := range j.events[from:] {
		e.file.lost = true
	}
}

// connectJournal prepares a new process. In half of the schedules, a node knows when it is cut off.
func (w *world) connectJournal(n *node, c *allowance.Config) {
	opened, damaged, err := allowance.OpenJournal(n.name, &n.journal, n.journal.data)
	w.check(!damaged && err == nil, "false alarm: the journal of %s is damaged: %v", n.name, err)
	c.Journal = opened
	c.Leaderless = func() bool { return n.cut && w.delay%2 == 0 }
}

// cutPower loses a node's file, and what its journal has not synced.
func (w *world) cutPower(n *node) {
	n.file.lost, n.file = true, w.newFile()
	n.journal.data = slices.Clone(n.journal.synced)
	n.journal.lose(n.journal.safe)
}

// committed adds an admission to the truth about bookings. Its period is certain unless the node's clock is ahead of the leader's.
func (w *world) committed(n *node, c *charge, ticket rule.Ticket) {
	c.advance.committed = true
	if ticket.Isolated {
		n.journal.note(c.advance)
		if part := ticket.Charged - 1; !w.wildLeader && part <= c.subject.grid.At(w.now-maxSkew) {
			c.advance.period = part
		}
	}
}

// checkShare checks an admission without the log. Until the log has any of a node's bookings, they must stay within the node's
// share, however often the node restarts.
func (w *world) checkShare(n *node, c *charge) {
	q, self := c.subject, w.log.book(w.log.last()).Holder(n.name)
	if self != nil && self.Booked != (quota.BookingID{}) || w.log.removed[n.name] || len(q.resets) > 0 {
		return
	}
	taken := c.Charge.Cost + q.sum(func(e *event) bool {
		sure := q.inWindow(e.period, rule.TicketOf(&c.Charge).Charged-1) && !e.file.lost
		return slices.Contains(n.journal.events, e) && (sure || e.kind == refund)
	})
	taken += q.sum(func(e *event) bool {
		return e.runs && e.kind == overage && e.process == n.process && e.heldIn == rule.TicketOf(&c.Charge).Charged-1
	})
	share := c.Charge.Rule.Limit / int64(max(len(n.Book().Holders), 1))
	w.check(taken <= share, "over: %s has spent %d of %s without the log, and its share is %d", n.name, taken, q.name, share)
}
