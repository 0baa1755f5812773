package ledger

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/window"
)

// NoteRefusal remembers a refusal.
func NoteRefusal(sh *table.Shard, c *rule.Charge, ms int64, why rule.Reason) {
	*sh.RefusalSlot(&c.Bucket) = table.RefusalNote{ID: c.Bucket, Millis: ms, Cost: c.Cost, Why: why}
}

// NewBucket returns a scratch bucket that belongs to no shard.
func NewBucket(id rule.BucketID, rl rule.Rule) *table.Bucket {
	b := &table.Bucket{ID: id, Span: rule.SpanOf(rl.Window), Alg: rl.Algorithm, Limit: rl.Limit}
	b.Subwindows = b.First[:0]
	return b
}

// Explain implements Limiter.Explain for the bucket with the first name id.
func (l *Ledger) Explain(t rule.Instant, id rule.BucketID, rl rule.Rule) (e rule.Explanation, ok bool) {
	v := l.View.Load()
	sh := &l.Shards[rule.ShardOf(&id)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	defer l.Trim(sh, t.Mono)
	if rl.Window == 0 {
		if rl, ok = ruleInMemory(sh, v, &id); !ok {
			return e, false
		}
	}
	if !rule.ValidRule(&rl) {
		return e, false
	}
	c := rule.Charge{Bucket: id, Rule: rl, Cost: 1}
	rule.TicketOf(&c).ID = v.Name(id, rl.Window, t.Millis)
	e = rule.Explanation{Bucket: id, Rule: rl, AtMillis: t.Millis, HorizonMillis: v.Horizon}
	if rule.TicketOf(&c).ID != id {
		e.Generation = v.Generations.Names[id].Number
	}
	if n := sh.RefusalSlot(&id); n.ID == id && n.Millis != 0 {
		e.Refusal = &rule.Refusal{AtMillis: n.Millis, Cost: n.Cost, Reason: n.Why}
	}
	b := sh.Get(&rule.TicketOf(&c).ID)
	if b == nil {
		b = sh.Overflows[rule.OverflowID(&rule.TicketOf(&c).ID, rule.SpanOf(rl.Window), rl.Algorithm)]
	}
	e.Known, e.Shared = b != nil, b != nil && b.Overflow
	if b == nil {
		b = NewBucket(rule.TicketOf(&c).ID, rl)
	}
	l.explainBucket(sh, v, b, t, &e)
	return e, true
}

// ruleInMemory is the rule by which the bucket counts here, in its present generation or the first.
func ruleInMemory(sh *table.Shard, v *roster.View, id *rule.BucketID) (rule.Rule, bool) {
	names := []rule.BucketID{*id}
	if v.Generations != nil {
		if g, ok := v.Generations.Names[*id]; ok {
			names = []rule.BucketID{g.ID, *id}
		}
	}
	for i := range names {
		if b := sh.Get(&names[i]); b != nil {
			rl := rule.Rule{Limit: b.Limit, Window: b.Span.Window(), Algorithm: b.Alg}
			if b.Tokens != nil {
				rl.Limit, rl.Burst = b.Tokens.Limit, b.Tokens.Burst
			}
			return rl, true
		}
	}
	return rule.Rule{}, false
}

// Total is the state of a bucket in the whole cluster.
type Total struct {
	Used, UsedBefore rule.Milli // in the window, and in the one before
	Remaining        int64      // whole units
	Debt             int64      // whole units by which the bucket is below zero
	// NextMillis is when a request would pass at the earliest, in Unix milliseconds, if nothing else is spent. It is 0 if no
	// request can ever pass, or if no node can decide.
	NextMillis int64
}

// Sum combines explanations that the nodes gave at about the same time. The result is exact if every node gave one. Fixed
// windows other than that of the first part are left out. cost is the cost of the next request.
func Sum(parts []rule.Explanation, cost int64) (total Total) {
	defer deductDebt(&total, parts)
	if len(parts) == 0 || !rule.ValidRule(&parts[0].Rule) {
		return total
	}
	first := &parts[0]
	g, now := rule.GridOf(&first.Rule), first.AtMillis
	var f window.Forecast
	var room int64
	decided, idle := false, false
	for i := range parts {
		e := &parts[i]
		if e.Window != first.Window && g.Subwindows == 1 {
			continue
		}
		total.Used, total.UsedBefore = total.Used+e.Used, total.UsedBefore+e.UsedBefore
		if e.Undecided != 0 {
			continue
		}
		decided, idle = true, idle || e.Idle || e.Lost
		room += max(int64(e.Room), 0)
		for k := range f {
			if k < len(e.Free) {
				f[k] += int64(e.Free[k])
			} else {
				f[k] += max(int64(e.Room), 0)
			}
		}
	}
	windows := first.Rule.Algorithm != rule.TokenBucket
	if total.Remaining = room / rule.Unit; windows {
		total.Remaining = max(first.Rule.Limit*rule.Unit-int64(total.Used), 0) / rule.Unit
		if idle {
			total.Remaining = min(total.Remaining, f[0]/rule.Unit)
		}
	}
	switch {
	case !decided || cost > rule.MaxAtOnce(&first.Rule):
	case windows:
		total.NextMillis = f.When(g, g.At(now), cost*rule.Unit, now)
	case room >= cost*rule.Unit:
		total.NextMillis = now
	default:
		for i := range parts {
			if at := parts[i].NextMillis; at != 0 && (total.NextMillis == 0 || at < total.NextMillis) {
				total.NextMillis = at
			}
		}
	}
	return total
}

// deductDebt corrects a total by the greatest debt that a node knows.
func deductDebt(total *Total, parts []rule.Explanation) {
	var owed, next int64
	for i := range parts {
		if e := &parts[i]; e.Debt > owed {
			owed, next = e.Debt, e.NextMillis
		}
	}
	total.Remaining, total.Debt = max(total.Remaining-owed, 0), max(owed-total.Remaining, 0)
	if total.NextMillis != 0 {
		total.NextMillis = max(total.NextMillis, next)
	}
}
