package table

import "sluice/limiter/internal/rule"

// refusalSlots is the number of refusals that a shard remembers.
const refusalSlots = 32

// RefusalNote describes the last refusal of a bucket. Each bucket always uses the same slot, so a flood of refusals for one
// bucket does not overwrite the other slots.
type RefusalNote struct {
	ID     rule.BucketID // the bucket's original ID, even while a reset has moved it to a temporary ID
	Millis int64         // the time of the refusal, in Unix milliseconds
	Cost   int64         // the cost of the refused charge, in units
	Why    rule.Reason
}

// RefusalSlot returns the place where the last refusal of the bucket with the given ID is noted. Several buckets share each
// place, so the note there may be another bucket's.
func (sh *Shard) RefusalSlot(id *rule.BucketID) *RefusalNote { return &sh.refusals[id[9]%refusalSlots] }

// WhyRefused returns the reason to report for the charge c, which is already refused. The parameter why is the reason that the
// counters give.
func WhyRefused(b *Bucket, c *rule.Charge, why rule.Reason) rule.Reason {
	switch {
	case c.Cost > rule.MaxAtOnce(&c.Rule):
		return rule.ReasonCost
	case b.Overflow:
		return rule.ReasonOverflow
	case why == rule.ReasonWait && b.Ask.Queued >= MaxWaiters:
		return rule.ReasonQueue
	}
	return why
}

// WithinLimit reports whether b's client seems to stay within its limit: this node has not refused it in the last second.
//
// Such a client gets the benefit of the doubt. Once its request is waiting, the node keeps asking the peers, even if they last
// reported having nothing. While several nodes borrow fractions of a token from each other, such reports are out of date, so
// asking may still succeed. For a client over its limit, asking again would only delay the refusal.
func (tb *Table) WithinLimit(b *Bucket, t rule.Instant) bool {
	note := tb.Shards[rule.ShardOf(&b.ID)].RefusalSlot(&b.ID)
	return rule.LowHash(&note.ID) != rule.LowHash(&b.ID) || t.Millis-note.Millis >= 1000
}
