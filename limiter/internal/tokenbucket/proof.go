package tokenbucket

import (
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// Phases know only this process, and begin empty. The token file and the rosters prove more: what a bucket held at its last
// record, and what it has gained since. Both are lower bounds of what the node may hold, so the greater one counts.

// maxReplayed bounds the rosters that one proof goes through.
const maxReplayed = 32

// proof is what a bucket held at a monotonic time, which may lie before this process.
type proof struct {
	content, at  int64
	limit, burst int64
	roster       int // the place of a roster that had begun by then
	// A roster that took effect between these times cost no content.
	quietFrom, quietTo int64
}

// monoAt converts a roster's beginning. The first roster of a cluster has always governed.
func monoAt(ps *roster.Phases, ms int64) int64 {
	if ms == 0 {
		return -rule.Forever
	}
	return min(max(ms-ps.Wall, -rule.Forever/1e6), rule.Forever/1e6) * 1e6
}

// raiseToProven raises b, which has just run, to what is proven.
func (bs *Buckets) raiseToProven(b *table.Bucket, ps *roster.Phases, limit, burst int64) {
	tk := b.Tokens
	if !bs.recordsTokens(b) || tk.Missing == 0 || b.Overflow || limit == 0 || ps.Newest == nil || hasLoans(tk) {
		return
	}
	if gens := ps.View.Generations; gens != nil {
		if _, reset := gens.Names[b.ID]; reset {
			return // it has spent under another name
		}
	}
	const loan = rule.LeaseNanos + rule.GraceNanos // a bucket gains nothing in room that it has lent
	f, tag := bs.TokenFile, mapped.TokenTag(&b.ID)
	fill := NanosUntil(burst*rule.Unit, 0, limit*rule.Unit, b.Span.Nanos())
	p := proof{at: max(tk.At-2*fill, f.Since-f.Ahead+loan), limit: limit, burst: burst, roster: len(ps.View.Rosters) - 1}
	if set, r := f.Find(tag); r != nil && r.Within(2, tk.At+f.Ahead) {
		p.content, p.at, p.roster = r.Content.Load(), r.At.Load()-f.Ahead+loan, indexOfRoster(ps.View, uint64(r.Roster.Load())-1)
		p.limit, p.burst = min(limit, r.Limit.Load()), min(burst, r.Burst.Load())
	} else if set.Overflow.Within(2, tk.At+f.Ahead) && bs.Disabled&rule.RecordCrowdedTokens == 0 {
		p.at = max(p.at, set.Overflow.At.Load()-f.Ahead+loan)
	}
	content := bs.replay(b, ps, p)
	for _, c := range bs.Summaries() {
		if p.at > c.At || c.At > tk.At {
			continue
		}
		q := p
		if quiet, untouched := idleFor(c, tag); untouched && quiet >= fill || bs.Disabled&rule.SummaryOfSpending != 0 {
			q.content, q.at, q.roster = burst*rule.Unit, c.At, indexOfRoster(ps.View, c.Roster)
		} else {
			q.quietFrom, q.quietTo = c.At-quiet+bs.pauseMillis()*1e6, c.At
		}
		content = max(content, bs.replay(b, ps, q))
	}
	if most := tk.Content + tk.Missing; content > tk.Content {
		tk.Content, tk.Frac = content, 0
		applyCap(tk, most)
	}
}

// replay returns what b holds now if it has only gained since p. Rosters overlap as they do in phases.
func (bs *Buckets) replay(b *table.Bucket, ps *roster.Phases, p proof) int64 {
	rosters, now, pause := ps.View.Rosters, b.Tokens.At, bs.pauseMillis()*1e6
	begins := func(i int) int64 { return monoAt(ps, rosters[i].From) }
	oldest := max(len(rosters)-maxReplayed, 0)
	lo := p.roster
	for lo >= oldest && begins(lo)+pause > min(p.at, now) && bs.Disabled&rule.ReplayRosters == 0 {
		lo--
	}
	if lo < oldest {
		lo, p.content, p.at = oldest, 0, max(p.at, begins(oldest)+pause)
	}
	tk := table.Tokens{Content: p.content}
	for hi, from := lo, -rule.Forever; ; {
		part := roster.Phase{Rosters: rosters[lo : hi+1]}
		to := rule.Forever
		switch {
		case hi+1 < len(rosters) && (lo == hi || begins(hi+1) <= begins(lo+1)+pause):
			hi++
			to = begins(hi)
		case lo < hi:
			lo++
			to = begins(lo) + pause
		}
		most := bs.minPortion(b, &part, p.burst)
		if tk.Content < most || from < p.quietFrom || from >= p.quietTo {
			accrue(&tk, min(to, now)-max(from, p.at), bs.minPortion(b, &part, p.limit), b.Span.Nanos(), most)
		}
		if from = to; to > now {
			return min(tk.Content, most)
		}
	}
}

// provesMore reports whether a phase began or a census ended after from, up to now.
func (bs *Buckets) provesMore(ps *roster.Phases, from, now int64) bool {
	if list := bs.Summaries(); len(list) > 0 && from < list[0].Ended && list[0].Ended <= now {
		return true
	}
	return from < ps.At(now).Mono
}

// announceRestored makes the peers hear of a new bucket that an earlier process has spent from. They would believe that it is full.
func (bs *Buckets) announceRestored(b *table.Bucket) {
	if !bs.recordsTokens(b) || b.Tokens.Missing == 0 || b.Overflow || !b.Live {
		return
	}
	sh := &bs.Shards[rule.ShardOf(&b.ID)]
	if _, r := bs.TokenFile.Find(mapped.TokenTag(&b.ID)); r != nil && b != sh.Scratch {
		noteSpent(b.Tokens)
		markDirty(sh, b)
	}
}

// recordsTokens reports whether b has a record when it is in use.
func (bs *Buckets) recordsTokens(b *table.Bucket) bool {
	return bs.TokenFile != nil && int64(b.Span) >= roster.RecordedMillis
}

// recordTokens notes what b holds, before a client or a peer hears of the change. If b is an overflow cell, the bucket id
// counts as empty.
func (bs *Buckets) recordTokens(b *table.Bucket, id *rule.BucketID) {
	if !bs.recordsTokens(b) || bs.Disabled&rule.RecordSpentTokens != 0 {
		return
	}
	tk := b.Tokens
	clock := tk.At + bs.TokenFile.Ahead
	r, own := bs.TokenFile.Claim(mapped.TokenTag(id), clock)
	fill := min(max(fillNanos(tk, b.Span.Nanos(), 1), tk.Due-tk.At), rule.MaxRefill)
	if r.Within(2, clock) {
		fill = max(fill, r.Fill.Load()-max(clock-r.At.Load(), 0))
	}
	mapped.Put(&r.Content, 0)
	mapped.Put(&r.At, max(clock, r.At.Load()))
	mapped.Put(&r.Fill, fill)
	mapped.Put(&r.Limit, tk.Limit)
	mapped.Put(&r.Burst, tk.Burst)
	mapped.Put(&r.Roster, int64(bs.Phases.Load().First))
	if own && !b.Overflow {
		mapped.Put(&r.Content, max(tk.Content-Borrowed(tk), 0))
	}
}

// recordLoan notes that b has lent until end.
func (bs *Buckets) recordLoan(b *table.Bucket, end int64) {
	if bs.TokenFile == nil || bs.Disabled&rule.RecordLentTokens != 0 {
		return
	}
	bs.recordTokens(b, &b.ID)
	for end += bs.TokenFile.Ahead; ; {
		if was := bs.TokenFile.Lent.Load(); was >= end || bs.TokenFile.Lent.CompareAndSwap(was, end) {
			return
		}
	}
}
