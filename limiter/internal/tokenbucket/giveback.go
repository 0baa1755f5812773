package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// GiveBack adds the given milliunits to b, or fewer if this node's share is then full. It returns how many it has added.
// Only a reset fills a share that has never been spent from. Such a share may have started empty, because its past is unknown.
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
