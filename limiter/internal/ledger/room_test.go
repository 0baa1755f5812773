package ledger_test

import (
	"fmt"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

func (c *tellers) spendAs(t *testing.T, tenant rule.Tenant, rl rule.Rule, key int) rule.BucketID {
	t.Helper()
	id := rule.NewBucketID(&[16]byte{}, "check", rl, fmt.Append(nil, tenant, "/", key))
	charges := []rule.Charge{{Bucket: id, Rule: rl, Cost: 1, Tenant: tenant}}
	if o, _ := c.ledgers[0].Take(c.now, charges, make([]rule.Verdict, 1), nil, &wire.Outbox{}); o != rule.Admitted {
		t.Fatalf("key %d of tenant %d: outcome %d", key, tenant, o)
	}
	return id
}

// A flood has queued updates for hundreds of rounds. Another tenant's updates still go out in the next round.
func TestGossip_FloodDelaysOnlyItself(t *testing.T) {
	t.Parallel()
	for _, rl := range []rule.Rule{
		{Limit: 3, Window: 3600, Algorithm: rule.FixedWindow},
		{Limit: 300, Window: 3600, Algorithm: rule.SlidingWindow},
		{Limit: 3, Window: 3600, Algorithm: rule.TokenBucket, Burst: 3},
	} {
		c := newTellers("a", "b", "c")
		budget := rule.DefaultGossipBytes / 20
		for key := range 40_000 {
			flood := rl
			flood.Limit = 3
			c.spendAs(t, 1, flood, key)
		}
		for range 16 { // The flood's first buckets were queued while its tenant was small.
			c.gossip(0, budget)
		}
		var ids []rule.BucketID
		for key := range 50 {
			ids = append(ids, c.spendAs(t, 2, rl, key))
		}
		c.gossip(0, budget)
		for _, id := range ids {
			if c.ledgers[1].Shards[rule.ShardOf(&id)].Peek(&id) == nil {
				t.Fatalf("%+v: the peer has not heard of bucket %x", rl, id)
			}
		}
		if !c.ledgers[0].Shards[rule.ShardCount-1].Pending() {
			t.Errorf("%+v: the flood has left no backlog", rl)
		}
	}
}

func TestGossip_NamesTenants(t *testing.T) {
	t.Parallel()
	const tenant = 0x0a0b0c0d
	for _, rl := range []rule.Rule{
		{Limit: 30, Window: 3600, Algorithm: rule.SlidingWindow},
		{Limit: 30, Window: 3600, Algorithm: rule.TokenBucket, Burst: 30},
	} {
		c := newTellers("a", "b")
		c.spendAs(t, tenant, rl, 0)
		c.ledgers[0].Gossip(c.now, 1<<20, func(_ uint16, packet []byte) { c.hand(0, "b", packet) })
		if got := c.ledgers[1].Room.Buckets(tenant); got != 1 {
			t.Errorf("%+v: the peer counts %d buckets for the tenant, want 1", rl, got)
		}
	}
}
