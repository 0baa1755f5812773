package ledger

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// GiveBack takes back up to this many milliunits that this node has spent of c's bucket, the latest first. It returns how many they
// were, and the bucket's update for the peers. Unlike Refund, it needs no ticket, so it cannot tell which request has spent them.
//
// A reset also fills a share of a token bucket that started empty, such as that of a new node.
func (l *Ledger) GiveBack(t rule.Instant, c *rule.Charge, milliunits int64, reset bool) (returned int64, update []byte) {
	v, sh := l.View.Load(), &l.Shards[rule.ShardOf(&c.Bucket)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	if sh.Closed || sh.Left {
		return 0, nil
	}
	defer l.Trim(sh, t.Mono)
	l.Advance(sh, t.Millis)
	id := v.Name(c.Bucket, c.Rule.Window, t.Millis)
	b := sh.Get(&id)
	if b == nil && reset && c.Rule.Algorithm == rule.TokenBucket {
		b = l.Obtain(sh, &id, c.Rule, c.Tenant, true)
	}
	if b == nil || b.Overflow || !b.Is(&c.Rule) {
		return 0, nil
	}
	p := table.UpdatePacket{Kind: wire.TypeUpdates}
	if b.Alg == rule.TokenBucket {
		p.Kind = wire.TypeTokenUpdates
		returned = l.Tokens.GiveBack(sh, v, b, &c.Rule, milliunits, reset, t)
	} else {
		returned = l.Windows.GiveBack(sh, b, c, milliunits/rule.Unit, t) * rule.Unit
	}
	if returned == 0 {
		return 0, nil
	}
	b.Wake()
	l.Encode(sh, v, b, t, &p)
	if p.Count == 0 {
		return returned, nil
	}
	return returned, p.Buf
}
