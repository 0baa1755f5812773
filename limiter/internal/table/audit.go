package table

import "sluice/limiter/internal/rule"

// AuditStats holds the auditor's results for one shard. The auditor adds up what all nodes report to have spent, and compares the
// sum with the limit.
type AuditStats struct {
	// Over is the total of milliunits that were admitted beyond a limit.
	Over uint64
	// Windows counts the ended windows whose spending the auditor has added up.
	Windows uint64
	// Inexact counts the ended windows that the auditor skipped because it had no exact counters, as after a refund or a restart.
	Inexact uint64
	// Contested counts the audited windows in which this node refused a request.
	Contested uint64
	// Unused measures how much of the limit was left although this node refused a request. Each audited window with a refusal
	// adds the part of its limit that stayed unused, in millionths. For example, 1 % adds 10,000.
	Unused uint64
}

// AuditKey identifies a period in which the auditor found a limit exceeded. The period is one window of a bucket, or the life of
// a token bucket from its first request until it is full again.
type AuditKey struct {
	ID rule.BucketID
	N  int64 // the window's number; for a token bucket, minus the bucket's serial number (Tokens.Birth)
}

const (
	// maxOver caps the size of Shard.over. That map remembers the exceeded windows, so that no excess is counted twice.
	maxOver = 1024
	// MaxSum caps sums of counts that peers report, so that the sums cannot overflow.
	MaxSum = int64(1) << 61
)

// NoteOver records that a limit was exceeded in the period that key identifies. The parameter over is the period's total excess
// so far, in milliunits. So two calls with 3 and then 5 add 5 to the statistics, not 8.
func (sh *Shard) NoteOver(key AuditKey, over int64) {
	before, known := sh.over[key]
	if over <= before {
		return
	}
	if sh.over == nil {
		sh.over = make(map[AuditKey]int64)
	}
	if !known && len(sh.over) >= maxOver {
		return // The map is full. Skipping this excess is acceptable, because the statistics already show many others.
	}
	sh.over[key] = over
	sh.Stats.Audit.Over += uint64(over - before)
}
