package table

import "sluice/limiter/internal/rule"

// AuditStats is what one shard's audits found.
type AuditStats struct {
	Over      uint64 // grains spent beyond limits
	Windows   uint64 // windows that ended and were summed up
	Inexact   uint64 // windows that ended and could not be
	Contested uint64 // of those summed up, windows in which this node refused a request
	Unused    uint64 // millionths of the limit that these left unused, summed up
}

// AuditKey names a window, or a token bucket from its first request to when all is back, by −birth.
type AuditKey struct {
	ID rule.BucketID
	N  int64
}

const (
	// maxOver bounds the windows that are remembered as exceeded, in each shard: a found excess is counted once.
	maxOver = 1024
	MaxSum  = int64(1) << 61
)

// NoteOver counts an excess, as far as it was not found before.
func (sh *Shard) NoteOver(key AuditKey, over int64) {
	before, known := sh.over[key]
	if over <= before {
		return
	}
	if sh.over == nil {
		sh.over = make(map[AuditKey]int64)
	}
	if !known && len(sh.over) >= maxOver {
		return // the alarm rings already
	}
	sh.over[key] = over
	sh.Stats.Audit.Over += uint64(over - before)
}
