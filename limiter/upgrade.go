package limiter

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"sluice/limiter/base/durable"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
	"sluice/limiter/quota"
)

// reportedName is the name of an empty file that the node creates before it reports its ledger's counts. After a restart, the node
// can see an older state of the log. The file then keeps it from counting quotas in the ledger again.
const reportedName = "limits.reported"

// upgrade is the state of the change from the ledger to the log for quotas. quota/upgrade.go explains that change.
type upgrade struct {
	// risen is closed when the replicated state says that the log keeps the quotas.
	risen chan struct{}
	once  sync.Once
	// deciding is held for reading while the ledger charges a quota. collecting is held for reading while it pays debts.
	deciding   sync.RWMutex
	collecting sync.RWMutex
}

// loadReported keeps a node that has reported from charging quotas to the ledger, and from lending what may be a quota's share.
func (q *QuotaLog) loadReported() error {
	q.upgrade.risen = make(chan struct{})
	if q.limiter.cfg.Dir == "" || q.node == nil {
		return nil
	}
	_, err := os.Stat(filepath.Join(q.limiter.cfg.Dir, reportedName))
	if os.IsNotExist(err) {
		return nil
	}
	q.active.Store(true)
	q.limiter.ledger.Windows.Withhold(func(string) bool { return true })
	return err
}

// begin makes the log keep the quotas from now on.
func (q *QuotaLog) begin() {
	q.active.Store(true)
	close(q.upgrade.risen)
	q.wakeSync()
}

// lockLedger reports whether the ledger still decides a quota among the charges. If so, the caller must call
// q.upgrade.deciding.RUnlock when it is done. The node's report waits until then.
func (q *QuotaLog) lockLedger(charges []Charge) bool {
	if q.node == nil || q.active.Load() || !slices.ContainsFunc(charges, func(c Charge) bool { return !c.Quota.IsZero() }) {
		return false
	}
	q.upgrade.deciding.RLock()
	if q.active.Load() {
		q.upgrade.deciding.RUnlock()
		return false
	}
	return true
}

// ReportLedger hands the ledger's counts of quotas over to the log, once State.Quotas is true. It returns when no member's report
// is awaited any more, or when ctx ends.
//
// propose must hand an encoded quota.Report to the log, and return nil once this node has applied it. After an error, the report
// begins again.
func (q *QuotaLog) ReportLedger(ctx context.Context, propose func(ctx context.Context, report []byte) error) {
	select {
	case <-q.upgrade.risen:
	case <-ctx.Done():
		return
	}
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
		// Weeks, months and years are always quotas, and the ledger cannot pay their debts without pledges.
		q.limiter.collector.Debts.Drop(func(n *wire.DebtNote) bool { return n.Rule.IsQuota(false) })
	}
	return u, nil
}

// ledgerReports waits until the ledger charges no more quotas, and returns its counts and debts.
func (q *QuotaLog) ledgerReports(u *quota.Upgrade) ([]quota.Report, error) {
	if q.limiter.cfg.Dir != "" {
		if err := durable.WriteFile(filepath.Join(q.limiter.cfg.Dir, reportedName), ".new", nil); err != nil {
			return nil, fmt.Errorf("write %s: %w", reportedName, err)
		}
	}
	q.upgrade.deciding.Lock()
	defer q.upgrade.deciding.Unlock()
	q.upgrade.collecting.Lock() // a payment must not count both as used and as owed
	defer q.upgrade.collecting.Unlock()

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
