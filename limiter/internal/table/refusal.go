package table

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// refusalSlots is how many buckets' last refusals a shard remembers.
const refusalSlots = 32

// RefusalNote is the last refusal of the bucket with the first name id. A bucket under attack keeps to its one slot.
type RefusalNote struct {
	ID     rule.BucketID
	Millis int64
	Cost   int64
	Why    rule.Reason
}

func (sh *Shard) RefusalSlot(id *rule.BucketID) *RefusalNote { return &sh.refusals[id[9]%refusalSlots] }

// WhyRefused returns the reason for a refusal. lost is true if this node has lost its share. last is true if the request has waited without
// success.
func (tb *Table) WhyRefused(v *roster.View, b *Bucket, c *rule.Charge, lost bool, t rule.Instant, last bool) rule.Reason {
	switch {
	case c.Cost > rule.MaxAtOnce(&c.Rule):
		return rule.ReasonCost
	case b.Overflow:
		return rule.ReasonOverflow
	case last:
		return rule.ReasonWait
	case lost:
		return rule.ReasonLost
	case b.Ask.Queued >= MaxWaiters:
		return rule.ReasonQueue
	}
	if r := v.Governing(b.Grid().Begin(b.Grid().At(t.Millis))); r != nil {
		for pos, p := range r.Peers {
			if pos != r.Self && tb.Peers.At(p).Suspect(t.Mono) {
				return rule.ReasonSilent
			}
		}
	}
	return rule.ReasonUsedUp
}

// WithinLimit reports whether b's client seems to keep its limit: this node has not refused it in the last second. Such a client gets the
// benefit of the doubt. Once its request waits, the request goes on asking whatever the peers are believed to hold, because no node
// knows where the pieces are while several gather them. For other clients, that would only make more refusals wait.
func (tb *Table) WithinLimit(b *Bucket, t rule.Instant) bool {
	note := tb.Shards[rule.ShardOf(&b.ID)].RefusalSlot(&b.ID)
	return rule.LowHash(&note.ID) != rule.LowHash(&b.ID) || t.Millis-note.Millis >= 1000
}
