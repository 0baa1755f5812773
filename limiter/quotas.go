package limiter

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"sluice/limiter/allowance"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// QuotaID names a quota in any cluster. [QuotaOf] computes it.
type QuotaID = rule.QuotaID

// ReasonDraw is a reason for Undecided: the node needs units of a quota, and the log has not answered in time.
const ReasonDraw = rule.ReasonDraw

// syncPause is the minimum time between the starts of two Syncs. It limits a node to 200 Syncs a second.
const syncPause = 5 * time.Millisecond

// QuotaOf returns the value for Charge.Quota, if Rule.IsQuota is true. policy and subject are the same as for [Limiter.Bucket].
//
// tenant is the organization or user that the subject belongs to, or the policy if clients can invent subjects. It must always
// be the same for one subject. The number of quotas and of draws is bounded for each Charge.Tenant, or without one for each tenant.
func QuotaOf(tenant, policy string, rl Rule, subject []byte) QuotaID {
	return rule.NewQuotaID(tenant, policy, rl, subject)
}

// QuotaLog is the side of a limiter that exchanges quotas with the cluster's log. It is usable only if Config.ReadQuotas is set.
type QuotaLog struct {
	limiter *Limiter
	node    *allowance.Node
	file    *quotaFile
	wake    chan struct{} // wakes Sync
	lease   lease

	// collecting is held for reading while the ledger pays debts, so that ReportLedger finds each unit either used or owed.
	collecting sync.RWMutex

	holdWatchers sync.Map // *holdWatcher by quota.HoldID

	bookings    *os.File // nil if the node keeps none on disk
	previousInc uint64   // the incarnation of the last process that has opened Config.Dir
}

// QuotaLog returns the limiter's connection to the log that keeps the quotas.
func (l *Limiter) QuotaLog() *QuotaLog { return &l.quotas }

// open prepares the quotas, if the configuration has a log for them.
func (q *QuotaLog) open(l *Limiter) (err error) {
	q.limiter = l
	c := &l.cfg
	if c.ReadQuotas == nil {
		return nil
	}
	if q.file, err = openQuotaFile(c.Dir, l.shutdown.Name, q.previousInc, l.ledger.Inc, l.log); err != nil {
		return err
	}
	journal, err := q.openJournal()
	if err != nil {
		return fmt.Errorf("open the bookings of quotas: %w", err)
	}
	q.wake = make(chan struct{}, 1)
	q.node = allowance.NewNode(q.limiter.instant(), allowance.Config{
		Node: c.NodeID, Incarnation: q.limiter.ledger.Inc, File: q.file.counts(), Read: c.ReadQuotas, Wake: q.wakeSync,
		DrawWait: c.DrawWait, Allowance: c.Allowance, MaxAllowances: c.MaxAllowances, MaxQuotas: c.MaxQuotas, Available: c.Isolation == Available,
		Lease: c.SlotLease, Journal: journal, Leaderless: c.Leaderless, OtherQuotas: c.OtherQuotas,
	})
	_, err = q.followUpgrade() // before any peer can ask for a loan
	return err
}

func (q *QuotaLog) wakeSync() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// Quotas returns the part of the limiter that decides quotas. It returns nil without Config.ReadQuotas.
func (l *Limiter) Quotas() *allowance.Node { return l.quotas.node }

// AdmittedInDoubt returns the units that quotas have admitted without an allowance since Open, because the log did not answer.
func (q *QuotaLog) AdmittedInDoubt() uint64 {
	if q.node == nil {
		return 0
	}
	return q.node.AdmittedInDoubt()
}

// keeps reports whether the log keeps the charge's limit.
func (q *QuotaLog) keeps(c *Charge) bool {
	if c.Quota.IsZero() || q.node == nil {
		return false
	}
	if quota.Windowless(c.Quota) {
		return c.Cost >= 1 && c.Cost <= rule.MaxCost && quota.ValidLimit(c.Quota, c.Rule.Limit)
	}
	return rule.ValidCharge(c)
}

// Applied tells the limiter what log entries have changed among the keys of Config.ReadQuotas. Call it before the next entry
// is applied. If any key may have changed, call it with nil. Call it with nil after Open too. An error means that the state is damaged.
func (q *QuotaLog) Applied(changes []quota.Change) error {
	defer q.noteHolds(changes)
	if changes == nil {
		return q.node.Reload(q.limiter.instant())
	}
	before := q.node.Book()
	err := q.node.Applied(q.limiter.instant(), changes)
	for _, h := range q.node.Book().LostSince(before) {
		q.limiter.log.Warn("a node's allowances are lost: they count as spent until their quotas' windows end",
			"holder", h.Node, "cause", h.Cause, "quotas", h.Allowances)
	}
	return err
}

// Explain returns this node's view of a quota. If rl.Window is 0, it uses the last limit that the node knows. The result is nil
// if the node knows no limit.
func (q *QuotaLog) Explain(id QuotaID, bucket BucketID, rl Rule) *quota.View {
	limit := rl.Limit
	if rl.Window == 0 && !quota.Windowless(id) {
		limit = -1
	}
	if q.node == nil || !quota.ValidLimit(id, max(limit, 0)) {
		return nil
	}
	if v, ok := q.node.Explain(q.limiter.instant(), id, bucket, limit); ok {
		return &v
	}
	return nil
}

// noteRefusal remembers for Explain why a quota did not admit a charge.
func (q *QuotaLog) noteRefusal(t rule.Instant, c *Charge, why Reason) {
	sh := &q.limiter.ledger.Shards[rule.ShardOf(&c.Bucket)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	ledger.NoteRefusal(sh, c, t.Millis, why)
}

// Sync draws and reports this node's allowances until ctx ends.
//
// propose must hand an encoded quota.Sync to the log, and return when this node has applied it or the attempt has failed. It should
// pause after a failure, because it is called with the same bytes until they are applied.
func (q *QuotaLog) Sync(ctx context.Context, propose func(ctx context.Context, sync []byte)) {
	timer := stoppedTimer()
	defer timer.Stop()
	for ctx.Err() == nil {
		s, wake := q.node.Next(q.limiter.instant()), q.wake
		switch {
		case s != nil:
			timer.Reset(syncPause)
			for data := quota.Encode(s); q.node.Pending() && ctx.Err() == nil; {
				propose(ctx, data)
			}
			if underLoad(s) {
				time.Sleep(min(q.node.CommitTime()/2, syncPause))
			}
			wake = nil
		case !q.node.Idle():
			timer.Reset(untilMultiple(allowance.TidyEvery))
		}
		select {
		case <-wake:
			// Let the requests of a burst share one Sync. Otherwise all but the first would wait for two slow commits.
			if gather := q.node.CommitTime() / 8; gather > syncPause {
				time.Sleep(gather)
			}
		case <-timer.C:
		case <-ctx.Done():
		}
	}
}

// underLoad reports whether several requests have waited for a Sync that had room for many more. The node then pauses, so that the
// next requests of these clients share a Sync with those that wait already. Each Sync costs every node a write to its disk.
func underLoad(s *quota.Sync) bool {
	const several = 4
	draws := 0
	for i := range s.Items {
		if s.Items[i].Need > 0 {
			draws++
		}
	}
	return draws >= several && len(s.Items) < quota.MaxItems/2
}

// Recount asks all nodes to report what they have spent of their allowances, and waits until this node has applied their
// answers. It returns the error of ctx if ctx ends first.
func (q *QuotaLog) Recount(ctx context.Context) error {
	node := q.node
	if node == nil {
		return nil
	}
	before := node.Book().Recount
	node.Recount()
	return pollUntil(ctx, func() bool {
		book := node.Book()
		return book.Recount > before && !slices.ContainsFunc(book.Holders, func(h quota.Holder) bool { return h.Counted < book.Recount })
	})
}

// RecountSoon is Recount for callers that may be many. They share recounts, which are the rarer the more quotas the node has. The
// nodes whose Holder.Counted is above mark have reported during the call. If ctx has ended or the node has no leader,
// there may be others.
func (q *QuotaLog) RecountSoon(ctx context.Context) (mark uint64) {
	node := q.node
	if node == nil {
		return 0
	}
	before, asked := node.Book(), false
	pause := min(20+int64(node.Len())/1000, 1000) // in milliseconds
	due := min(before.RecountAt, q.limiter.instant().Millis) + pause
	_ = pollUntil(ctx, func() bool {
		if node.Leaderless != nil && node.Leaderless() {
			return true
		}
		book := node.Book()
		if !asked && book.Recount == before.Recount && q.limiter.instant().Millis >= due {
			node.Recount()
			asked = true
		}
		return !slices.ContainsFunc(book.Holders, func(h quota.Holder) bool { return h.Counted <= before.Recount })
	})
	return before.Recount
}

// Drain returns this node's allowances, and waits until the log has them. Call it once the node takes no more requests. It
// returns the error of ctx if ctx ends first.
func (q *QuotaLog) Drain(ctx context.Context) error {
	node := q.node
	if node == nil {
		return nil
	}
	node.Drain()
	return pollUntil(ctx, node.Drained)
}

// pollUntil polls done until it is true or ctx ends.
func pollUntil(ctx context.Context, done func() bool) error {
	tick := time.NewTicker(syncPause)
	defer tick.Stop()
	for !done() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
