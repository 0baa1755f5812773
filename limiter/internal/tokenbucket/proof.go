package tokenbucket

import (
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// This file proves how many tokens a node may hold after a restart. Without evidence of what was spent, a new process must start
// every bucket empty. But the token file survives restarts and records each bucket's content, and the rosters tell how much has
// been refilled since. An empty start and the recorded content both lead to a safe lower bound, so the node uses the greater one.

// maxReplayed bounds the number of past rosters that are used to compute a bucket's refill since its last record.
const maxReplayed = 32

// proof is a bucket's proven content at some past time. It is the starting point of [Buckets.replay].
type proof struct {
	content int64 // the milliunits that the bucket held
	at      int64 // the monotonic time when the bucket held that amount; it may be before this process started
	limit   int64 // the limit to refill with
	burst   int64 // the burst to refill up to
	roster  int   // the index in View.Rosters of a roster that had already begun when the bucket held that amount

	// No node touched the bucket between the monotonic times quietFrom and quietTo. Normally, when a new roster shrinks this
	// node's share, [Buckets.replay] discards the tokens that no longer fit, because other nodes may have spent them. In this
	// period nobody has, so it keeps them.
	quietFrom, quietTo int64
}

// monoAt converts a roster's start from Unix milliseconds to monotonic nanoseconds. A cluster's first roster has the start 0,
// which means that it has always governed.
func monoAt(ps *roster.Phases, ms int64) int64 {
	if ms == 0 {
		return -rule.Forever
	}
	return min(max(ms-ps.Wall, -rule.Forever/1e6), rule.Forever/1e6) * 1e6
}

// raiseToProven raises b's content to the highest amount that is provably unspent. One piece of evidence is b's record in the
// token file. The other is the spend summaries, which tell when any node last spent from b. The caller must have just refilled b
// (see [Buckets.advance]).
func (bs *Buckets) raiseToProven(b *table.Bucket, ps *roster.Phases, limit, burst int64) {
	tk := b.Tokens
	if !bs.recordsTokens(b) || tk.Missing == 0 || b.Overflow || limit == 0 || ps.Newest == nil || hasLoans(tk) {
		return
	}
	if gens := ps.View.Generations; gens != nil {
		if _, reset := gens.Names[b.ID]; reset {
			return // The bucket was reset, so some of its spending is recorded under another ID.
		}
	}
	// Part of the capacity may have been lent when the record was written, and lent capacity does not refill. So the refill
	// counts only from one lease duration after the record.
	const loan = rule.LeaseNanos + rule.GraceNanos
	f, tag := bs.TokenFile, mapped.TokenTag(&b.ID)
	fill := NanosUntil(burst*rule.Unit, 0, limit*rule.Unit, b.Span.Nanos())
	p := proof{at: max(tk.At-2*fill, f.Since-f.Ahead+loan), limit: limit, burst: burst, roster: len(ps.View.Rosters) - 1}
	if set, r := f.Find(tag); r != nil && r.Within(2, tk.At+f.Ahead) {
		p.content, p.at, p.roster = r.Content.Load(), r.At.Load()-f.Ahead+loan, indexOfRoster(ps.View, uint64(r.Roster.Load())-1)
		p.limit, p.burst = min(limit, r.Limit.Load()), min(burst, r.Burst.Load())
	} else if set.Overflow.Within(2, tk.At+f.Ahead) && !bs.spared(b, tag) && bs.Disabled&rule.RecordCrowdedTokens == 0 {
		p.at = max(p.at, set.Overflow.At.Load()-f.Ahead+loan)
	}
	if back := monoAt(ps, ps.AwayUntil); b.Span.Short() && p.at < back {
		p.content, p.at = 0, back // a stand-in may have lent the recorded tokens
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
	if capacity := tk.Content + tk.Missing; content > tk.Content {
		tk.Content, tk.Frac = content, 0
		applyCap(tk, capacity)
	}
}

// replay computes the milliunits that b holds now, assuming that nothing was spent since the moment that p describes. It starts
// with p.content, and adds the refill under each roster since then. For a few seconds after each roster change (see
// [Buckets.pauseMillis]), the smaller of the old and new shares applies.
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
		phase := roster.Phase{Rosters: rosters[lo : hi+1]}
		to := rule.Forever
		switch {
		case hi+1 < len(rosters) && (lo == hi || begins(hi+1) <= begins(lo+1)+pause):
			hi++
			to = begins(hi)
		case lo < hi:
			lo++
			to = begins(lo) + pause
		}
		capacity := bs.minPortion(b, &phase, p.burst)
		if tk.Content < capacity || from < p.quietFrom || from >= p.quietTo {
			accrue(&tk, min(to, now)-max(from, p.at), bs.minPortion(b, &phase, p.limit), b.Span.Nanos(), capacity)
		}
		if from = to; to > now {
			return min(tk.Content, capacity)
		}
	}
}

// provesMore reports whether [Buckets.raiseToProven] may find more unspent tokens now than at the earlier time "from". Both times
// are monotonic. That is the case if, in between, the rosters in force have changed or a summary of all nodes' spending was
// completed.
func (bs *Buckets) provesMore(ps *roster.Phases, from, now int64) bool {
	if list := bs.Summaries(); len(list) > 0 && from < list[0].Ended && list[0].Ended <= now {
		return true
	}
	return from < ps.At(now).Mono
}

// announceRestored queues a gossip update for the new bucket b if an earlier process of this node has spent from it. Without an
// update, the peers would assume that this node's share is full.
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

// recordsTokens reports whether b's content is written to the token file. That is the case if the node has the file and b's
// window is a minute or longer.
func (bs *Buckets) recordsTokens(b *table.Bucket) bool {
	return bs.TokenFile != nil && int64(b.Span) >= rule.RecordedMillis
}

// recordTokens writes the number of tokens in b to the token file, under the given bucket ID. An overflow bucket is recorded as
// empty. Call recordTokens before a client or a peer learns of a change to b, so that a crash cannot undo the spending.
func (bs *Buckets) recordTokens(b *table.Bucket, id *rule.BucketID) {
	if !bs.recordsTokens(b) || bs.Disabled&rule.RecordSpentTokens != 0 {
		return
	}
	tk := b.Tokens
	fileClock := tk.At + bs.TokenFile.Ahead
	r, own := bs.TokenFile.Claim(mapped.TokenTag(id), bs.recordedTenant(b), fileClock)
	fill := min(max(fillNanos(tk, b.Span.Nanos(), 1), tk.Due-tk.At), rule.MaxRefill)
	if r.Within(2, fileClock) {
		fill = max(fill, r.Fill.Load()-max(fileClock-r.At.Load(), 0))
	}
	mapped.Put(&r.Content, 0)
	mapped.Put(&r.At, max(fileClock, r.At.Load()))
	mapped.Put(&r.Fill, fill)
	mapped.Put(&r.Limit, tk.Limit)
	mapped.Put(&r.Burst, tk.Burst)
	mapped.Put(&r.Roster, int64(bs.Phases.Load().First))
	if own && !b.Overflow {
		mapped.Put(&r.Content, max(tk.Content-Borrowed(tk), 0))
	}
}

// recordLoan writes b's content to the token file after b has lent tokens. It also records the monotonic time at which the lease
// ends, so that a restarted node can wait until the borrower no longer holds the tokens.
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
