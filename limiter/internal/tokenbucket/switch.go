package tokenbucket

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// After a roster change, each node holds the smaller of its two shares for some seconds, because it cannot see the others' clocks
// (see [timeline.PauseMillis]). A small burst that moves to another node would be on no node for that time.
//
// So the nodes tell each other as soon as they have switched, with a summary of the buckets that are in use. Once all have, no node
// exceeds its new share, and the other buckets have no leases. These buckets need no pause. Their previous holders have given up
// full shares, so the new holders get those tokens.

const (
	// SwitchWaitMillis is how long after a roster's start a request for a small burst waits for the summaries.
	SwitchWaitMillis = 500
	// slotsPerBucket sizes a summary. An unused bucket that shares its slot with a used one must wait for the end of the pause.
	slotsPerBucket = 256
)

// switchOutcome is the result of an attempt to end the pause of a roster.
type switchOutcome struct {
	roster  uint64
	summary *roster.SpendSummary // nil if the attempt has failed
}

// switching returns the rosters in force if they are the newest one and its predecessor, and if no heir holds a share of them.
// Otherwise it returns nil.
func switching(ps *roster.Phases) []roster.Version {
	rosters := ps.List[len(ps.List)-1].Rosters
	if len(rosters) != 2 || rosters[1].Index != ps.View.Newest() || rosters[0].Holds != nil || rosters[1].Holds != nil {
		return nil
	}
	return rosters
}

// AwaitsSwitch reports whether a charge or an ask should wait at the time t, because its tokens may be moving to another node.
func (bs *Buckets) AwaitsSwitch(rl *rule.Rule, t rule.Instant) bool {
	v := bs.View.Load()
	if len(v.Rosters) < 2 || !v.State.Strict || bs.Evidence.TokenFile == nil {
		return false
	}
	newest := &v.Rosters[len(v.Rosters)-1]
	if t.Millis < newest.From || t.Millis >= newest.From+SwitchWaitMillis || newest.Reserved(rl.Burst) == 0 {
		return false
	}
	if done := bs.switched.Load(); done != nil && done.roster == newest.Index {
		return false
	}
	ps := bs.Governing(v, t)
	return ps != nil && switching(ps) != nil
}

// SwitchSummary returns a summary of the buckets that this node has in use. It returns nil unless the node has switched to the roster
// with this index, and is in its pause. The caller must hold no shard's lock.
func (bs *Buckets) SwitchSummary(t rule.Instant, index uint64) *roster.SpendSummary {
	ps := bs.Governing(bs.View.Load(), t)
	if ps == nil || switching(ps) == nil || ps.View.Newest() != index || bs.Away(t) {
		return nil
	}
	c := bs.Evidence.OwnSummary(t)
	if c == nil {
		return nil
	}
	c.At, c.Roster, c.Steady = t.Mono, index, steadyFor(ps)
	for i := range bs.Shards {
		sh := &bs.Shards[i]
		sh.Mu.Lock()
		if sh.Closed {
			sh.Mu.Unlock()
			return nil
		}
		slots := min(1<<bits.Len(uint(slotsPerBucket*rule.ShardCount*sh.Live)), mapped.MaxSummarySlots)
		sh.All(func(b *table.Bucket) {
			if b.Tokens == nil || bs.Evidence.recordsTokens(b) || !b.Tokens.Spent && !hasLoans(b.Tokens) {
				return
			}
			if b.Overflow {
				c.Steady = 0 // it may stand for any bucket
			}
			c.Widen(slots)
			c.Ages[mapped.TokenTag(&b.ID)&uint64(len(c.Ages)-1)] = AgeCode(0)
		})
		sh.Mu.Unlock()
	}
	return c
}

// steadyFor returns for how many nanoseconds this node had refilled its share before it switched to the newest roster.
func steadyFor(ps *roster.Phases) int64 {
	rosters := switching(ps)
	if rosters[0].Self < 0 {
		return rule.MaxRefill // it had no share to refill
	}
	first := slices.IndexFunc(ps.List, func(p roster.Phase) bool {
		return len(p.Rosters) > 0 && p.Rosters[len(p.Rosters)-1].Index == rosters[1].Index
	})
	if first < 1 || len(ps.List[first-1].Rosters) != 1 || ps.List[first-1].Away {
		return 0
	}
	return refilledFor(&roster.Phases{List: ps.List[:first], Last: rosters[0].Index + 1}, ps.List[first].Mono)
}

// EncodeSwitch returns the result of SwitchSummary in the format that is sent to other nodes: Steady, and then the summary.
func EncodeSwitch(c *roster.SpendSummary) []byte {
	return append(binary.AppendUvarint(nil, uint64(min(c.Steady, rule.MaxRefill))), EncodeSummary(c)...)
}

// DecodeSwitch decodes the result of [EncodeSwitch]. It returns nil if b is malformed.
func DecodeSwitch(b []byte) *roster.SpendSummary {
	r := wire.Reader{B: b}
	steady := r.Bounded(rule.MaxRefill)
	c := DecodeSummary(r.B)
	if c != nil {
		c.Steady = steady
	}
	return c
}

// EndSwitch ends the pause for the buckets that no node has in use, and reports whether it did. The parameter c is this node's result
// of SwitchSummary, merged with those of the nodes in running. It is nil if this node has none for the roster with this index.
func (bs *Buckets) EndSwitch(t rule.Instant, index uint64, c *roster.SpendSummary, running []string) bool {
	if done := bs.switched.Load(); done != nil && done.roster >= index {
		return false
	}
	ps, summaries := bs.Governing(bs.View.Load(), t), bs.Evidence.Summaries()
	filled := len(summaries) > 0 && summaries[0].Roster == index
	ok := c != nil && ps != nil && switching(ps) != nil && !filled && bs.Evidence.closeSummary(t, c, running, switching(ps))
	done := &switchOutcome{roster: index}
	if ok {
		done.summary = c
	}
	bs.switched.Store(done)
	bs.Governing(bs.View.Load(), t) // begins the phase
	return ok
}

// skipsPause reports whether b follows the newest roster alone in the phase p.
func skipsPause(b *table.Bucket, p *roster.Phase) bool {
	if p.Unused == nil || b.Overflow {
		return false
	}
	_, untouched := IdleFor(p.Unused, mapped.TokenTag(&b.ID))
	return untouched
}

// takeOver adds the tokens by which b's share grows from the phase before to the phase p, if their previous holders were full.
func (bs *Buckets) takeOver(b *table.Bucket, ps *roster.Phases, before, p *roster.Phase, limit, burst int64) {
	if limit == 0 || !skipsPause(b, p) {
		return
	}
	if gens := ps.View.Generations; gens != nil {
		if _, reset := gens.Names[b.ID]; reset {
			return // some of its spending is under another ID
		}
	}
	old := &p.Rosters[0]
	known, need := p.Unused.Steady, rule.SlowestBurst(burst, old.Size, old.Whole)
	if bs.Evidence.recordsTokens(b) {
		known, _ = IdleFor(p.Unused, mapped.TokenTag(&b.ID))
		need = burst
	}
	if known >= NanosUntil(need*rule.Unit, 0, limit*rule.Unit, b.Span.Nanos()) {
		own := ownCap(b, p, limit, burst)
		b.Tokens.Content += max(own-ownCap(b, before, limit, burst), 0)
		applyCap(b.Tokens, own+Borrowed(b.Tokens))
	}
}
