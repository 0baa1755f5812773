package limiter

import (
	"context"
	"os"
	"slices"
	"time"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
	"sluice/limiter/quota"
)

// ReportLedger hands the counts of quotas that an old release has left in the ledger over to the log: see quota/upgrade.go. It
// returns when no member's report is awaited any more, or when ctx ends.
//
// propose must hand an encoded quota.Report to the log, and return nil once this node has applied it. After an error, the report
// begins again.
func (q *QuotaLog) ReportLedger(ctx context.Context, propose func(ctx context.Context, report []byte) error) {
	var reports []quota.Report
	for pause, warned := syncPause, false; ; pause = min(2*pause, time.Second) {
		u, err := q.followUpgrade()
		switch {
		case err != nil:
		case len(u.Awaited()) == 0:
			return
		case slices.Contains(u.Awaited(), q.limiter.cfg.NodeID):
			if reports == nil {
				reports, err = q.ledgerReports(u)
			}
			for i := 0; err == nil && i < len(reports); i++ {
				err = propose(ctx, quota.Encode(&reports[i]))
			}
		default:
			reports = nil
		}
		if err != nil && !warned && ctx.Err() == nil {
			warned = true
			q.limiter.log.Warn("cannot report the ledger's counts yet: this node's shares of quotas stay reserved", "error", err)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// followUpgrade reads which nodes have reported, and lets the ledger act on that.
func (q *QuotaLog) followUpgrade() (*quota.Upgrade, error) {
	value, err := q.limiter.cfg.ReadQuotas(quota.UpgradeKey())
	if err != nil {
		return nil, err
	}
	u, err := quota.Decode[quota.Upgrade](value)
	if err != nil {
		return nil, err
	}
	// A node that has not reported may have missed the rise. It must not borrow a share that the log has given out again.
	q.limiter.ledger.Windows.Withhold(u.Unreported)
	if !slices.Contains(u.Awaited(), q.limiter.cfg.NodeID) {
		// Weeks, months and years are always quotas, so the log has their debts now.
		q.limiter.collector.Debts.Drop(func(n *wire.DebtNote) bool { return n.Rule.IsQuota(false) })
	}
	return u, nil
}

// ledgerReports returns the ledger's counts and debts.
func (q *QuotaLog) ledgerReports(u *quota.Upgrade) ([]quota.Report, error) {
	q.collecting.Lock()
	defer q.collecting.Unlock()

	self, now, b := q.limiter.cfg.NodeID, q.limiter.instant().Millis, new(quota.ReportBuilder)
	var counts []quota.Count
	leavers, unknown := q.limiter.ledger.LongCounts(now, u.Leavers(self), func(list int, entries []roster.HandoffEntry) {
		counts = counts[:0]
		for _, e := range entries {
			used := rule.CeilUnits(e.Used)
			counts = append(counts, quota.Count{Part: e.N, Used: used, Lent: rule.CeilUnits(e.Net) - used})
		}
		b.Add(list, entries[0].ID, entries[0].Overflow, entries[0].Grid(), counts)
	})
	others := u.OtherDebtors(self)
	for _, c := range q.limiter.collector.ListOf(func(origin uint64) bool {
		return origin == q.limiter.ledger.SelfHash || slices.ContainsFunc(others, func(node string) bool { return rule.NodeHash(node) == origin })
	}) {
		if c.Rule.IsQuota(true) {
			b.AddDebt(&c, now)
		}
	}
	select {
	case <-q.limiter.stop:
		return nil, os.ErrClosed // a closed ledger lists nothing
	default:
		reports := b.Reports(q.limiter.ledger.Inc, leavers, unknown[0])
		reports[len(reports)-1].LeaversUnknown = unknown[1]
		return reports, nil
	}
}
