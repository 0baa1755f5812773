package debt

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// Forgive lowers this node's debt for a bucket by up to this many units. It returns their number, and the packets that tell the peers.
func (co *Collector) Forgive(t rule.Instant, bucket rule.BucketID, units int64) (forgiven int64, packets [][]byte) {
	sh := co.Debts.Shard(&bucket)
	if sh.count.Load() == 0 {
		return 0, nil
	}
	defer co.Debts.save(rule.ShardOf(&bucket))
	sh.mu.Lock()
	defer sh.mu.Unlock()
	d := sh.Find(bucket, co.Ledger.SelfHash)
	if d == nil {
		return 0, nil
	}
	owed := sh.Owed(d, generation(co.Ledger.View.Load(), bucket), t.Millis)
	forgiven = min(units, owed)
	d.Units, d.Idle = owed-forgiven, max(d.Idle, t.Millis)
	sh.changed(d)
	co.Debts.payments.set(&d.payment, d, t.Mono, 0) // the collector removes a debt that is paid
	co.Debts.wakeCollector()
	return forgiven, co.PackNotes(t, TypeDebts, []wire.DebtNote{d.DebtNote})
}
