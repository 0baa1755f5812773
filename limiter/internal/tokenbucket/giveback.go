package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// GiveBack adds up to this many milliunits to b, as far as this node's share lacks them, and returns how many it has added. A share that
// has never been spent from gets them only by a reset. It may have started empty, because nobody knows what was spent before.
func (bs *Buckets) GiveBack(
	sh *table.Shard, v *roster.View, b *table.Bucket, rl *rule.Rule, milliunits int64, reset bool, t rule.Instant,
) int64 {
	ps := bs.Governing(v, t)
	if ps == nil || (b.Tokens == nil && !reset) {
		return 0
	}
	bs.refill(b, ps, rl, t.Mono)
	tk := b.Tokens
	x := min(milliunits, tk.Missing)
	if x <= 0 || (!tk.Spent && !reset) {
		return 0
	}
	bs.putBack(sh, b, x)
	bs.Evidence.recordTokens(b, &b.ID)
	return x
}
