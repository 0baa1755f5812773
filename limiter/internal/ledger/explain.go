package ledger

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/window"
)

// NoteRefusal remembers for Explain that the charge c was not admitted at the time ms, in Unix milliseconds.
func NoteRefusal(sh *table.Shard, c *rule.Charge, ms int64, why rule.Reason) {
	*sh.RefusalSlot(&c.Bucket) = table.RefusalNote{ID: c.Bucket, Millis: ms, Cost: c.Cost, Why: why}
}

// NewBucket returns an empty, temporary bucket that belongs to no shard.
func NewBucket(id rule.BucketID, rl rule.Rule) *table.Bucket {
	b := &table.Bucket{ID: id, Span: rule.SpanOf(rl.Window), Alg: rl.Algorithm, Limit: rl.Limit}
	b.Subwindows = b.First[:0]
	return b
}

// Explain returns this node's state of a bucket, without its debts. The parameter id is the bucket's original ID, even if a reset
// has given the bucket a new one. The parameter rl is the bucket's rule. If rl.Window is 0, Explain takes the rule that this node
// last used for the bucket. The result ok is false if there is no such rule, or if the rule is invalid.
func (l *Ledger) Explain(t rule.Instant, id rule.BucketID, rl rule.Rule) (e rule.Explanation, ok bool) {
	v := l.View.Load()
	sh := &l.Shards[rule.ShardOf(&id)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	defer l.Trim(sh, t.Mono)
	l.Advance(sh, t.Millis)
	if rl.Window == 0 {
		rl, ok = ruleInMemory(sh, v, &id)
		if !ok {
			return e, false
		}
	}
	if !rule.ValidRule(&rl) {
		return e, false
	}
	current := v.Name(id, rl.Window, t.Millis)
	e = rule.Explanation{Bucket: id, Rule: rl, AtMillis: t.Millis, HorizonMillis: v.Horizon}
	if current != id {
		e.Generation = v.Generations.Names[id].Number
	}
	if n := sh.RefusalSlot(&id); n.ID == id && n.Millis != 0 {
		e.Refusal = &rule.Refusal{AtMillis: n.Millis, Cost: n.Cost, Reason: n.Why}
	}
	b := sh.Get(&current)
	if b == nil {
		b = sh.Overflows[rule.OverflowID(&current, rule.SpanOf(rl.Window), rl.Algorithm)]
	}
	e.Known = b != nil
	e.Shared = b != nil && b.Overflow
	if b == nil {
		b = NewBucket(current, rl)
		b.Strict = v.State.Strict
	}
	l.explainBucket(sh, v, b, t, &e)
	return e, true
}

// ruleInMemory returns the rule that this node last used for the bucket with the given ID. If the bucket was reset, it counts
// under a new ID, so ruleInMemory tries the new ID first. It returns false if the bucket is not in memory under either ID.
func ruleInMemory(sh *table.Shard, v *roster.View, id *rule.BucketID) (rule.Rule, bool) {
	ids := []rule.BucketID{*id}
	if v.Generations != nil {
		if g, ok := v.Generations.Names[*id]; ok {
			ids = []rule.BucketID{g.ID, *id}
		}
	}
	for i := range ids {
		b := sh.Get(&ids[i])
		if b != nil {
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
	Used       rule.Milli // the amount that all nodes have spent in the current window
	UsedBefore rule.Milli // the amount that all nodes spent in the previous fixed window
	Remaining  int64      // the whole units that can still be spent
	Debt       int64      // the whole units that were charged beyond the limit and are still unpaid
	// NextMillis is the earliest time at which the next request would pass if nothing else is spent, in Unix milliseconds. It is
	// 0 if the request can never pass, or if no node can decide.
	NextMillis int64
}

// forecastStart returns the earliest subwindow in which a forecast of the explanations begins. A subwindow may end between two
// nodes' answers.
func forecastStart(g rule.Grid, explanations []rule.Explanation) int64 {
	start := g.At(explanations[0].AtMillis)
	for i := range explanations {
		if e := &explanations[i]; len(e.Free) > 1 {
			start = min(start, g.At(e.AtMillis))
		}
	}
	return start
}

// Sum computes a bucket's state in the whole cluster from the nodes' explanations, which must be from about the same time. The
// result is exact if every node has supplied one. For a fixed window, Sum skips any explanation that describes a different window
// than the first one does. The parameter cost is the next request's cost in units.
func Sum(explanations []rule.Explanation, cost int64) (total Total) {
	defer deductDebt(&total, explanations)
	if len(explanations) == 0 || !rule.ValidRule(&explanations[0].Rule) {
		return total
	}
	first := &explanations[0]
	strict := slices.ContainsFunc(explanations, func(e rule.Explanation) bool { return len(e.Free) == rule.MaxReach })
	g, now := rule.GridOf(&first.Rule).WithTail(strict), first.AtMillis
	start := forecastStart(g, explanations)
	var forecast window.Forecast
	var available int64
	decided, idle := false, false
	for i := range explanations {
		e := &explanations[i]
		if e.Window != first.Window && g.Subwindows == 1 {
			continue
		}
		total.Used += e.Used
		total.UsedBefore += e.UsedBefore
		if e.Undecided != 0 {
			continue
		}
		decided = true
		idle = idle || e.Idle || e.Lost
		available += max(int64(e.Room), 0)
		ahead := 0 // the subwindows by which e.Free begins later than the forecast
		if len(e.Free) > 1 {
			ahead = int(g.At(e.AtMillis) - start)
		}
		for k := range forecast {
			if own := max(k-ahead, 0); own < len(e.Free) {
				forecast[k] += int64(e.Free[own])
			} else {
				forecast[k] += max(int64(e.Room), 0)
			}
		}
	}
	windows := first.Rule.Algorithm != rule.TokenBucket
	total.Remaining = available / rule.Unit
	if windows {
		total.Remaining = max(first.Rule.Limit*rule.Unit-int64(total.Used), 0) / rule.Unit
		if idle { // a part of the limit is unspent, but no node can use it
			total.Remaining = min(total.Remaining, forecast[0]/rule.Unit)
		}
	}
	switch {
	case !decided || cost > rule.MaxAtOnce(&first.Rule): // NextMillis stays 0
	case windows:
		total.NextMillis = forecast.When(g, start, cost*rule.Unit, now)
		if total.Remaining < cost && total.NextMillis == now {
			// The limit was lowered. Some nodes have free shares, but others have spent more than theirs.
			for i := range explanations {
				total.NextMillis = max(total.NextMillis, explanations[i].NextMillis)
			}
		} else if strict && total.Remaining >= cost && total.NextMillis <= g.End(g.At(now)) {
			total.NextMillis = now // the forecasts lack the releases that an ask would bring
		} else if strict && total.Remaining == 0 && cost == 1 {
			total.NextMillis = firstExpiry(g, explanations, total.NextMillis)
		}
	case available >= cost*rule.Unit:
		total.NextMillis = now
	default: // a token bucket lacks tokens, so take the earliest time that any node names
		for i := range explanations {
			at := explanations[i].NextMillis
			if at == 0 {
				continue
			}
			if total.NextMillis == 0 || at < total.NextMillis {
				total.NextMillis = at
			}
		}
	}
	return total
}

// firstExpiry returns when the first unit expires in the subwindow that ends at the time end. A forecast names only such ends, but the
// node that has admitted the unit knows its time.
func firstExpiry(g rule.Grid, explanations []rule.Explanation, end int64) int64 {
	first := end
	for i := range explanations {
		if e := &explanations[i]; e.NextMillis > e.AtMillis && e.NextMillis >= g.Begin(g.At(end-1)) {
			first = min(first, e.NextMillis)
		}
	}
	return first
}

// deductDebt subtracts from total the greatest debt that any of the explanations reports.
func deductDebt(total *Total, explanations []rule.Explanation) {
	var owed, next int64
	for i := range explanations {
		if e := &explanations[i]; e.Debt > owed {
			owed, next = e.Debt, e.NextMillis
		}
	}
	balance := total.Remaining - owed
	total.Remaining = max(balance, 0)
	total.Debt = max(-balance, 0)
	if total.NextMillis != 0 {
		total.NextMillis = max(total.NextMillis, next)
	}
}
