package tokenbucket

import (
	"sync/atomic"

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

// Evidence holds what is known about past spending: this node's token file, and the spend summaries of the cluster.
type Evidence struct {
	tb       *table.Table
	timeline *timeline
	// TokenFile records the buckets' contents, so that they survive a restart. It is nil if the node keeps no files.
	TokenFile *mapped.TokenFile
	// emptySince caches the result of EmptySince, so that it does not vary. It is 0 before the first call, and -1 for a result of 0.
	emptySince atomic.Int64
	// summaries holds the cluster's completed spend summaries, the newest first. A spend summary tells when the nodes last spent
	// from each bucket (see summary.go).
	summaries atomic.Pointer[[]*roster.SpendSummary]
	// InheritedSummary tells when removed nodes last spent from each bucket. Those nodes handed the summary to this node, their
	// heir. It is nil if no node has done so.
	InheritedSummary atomic.Pointer[roster.SpendSummary]
}

// proof is a bucket's proven content at some past time. It is the starting point of [Evidence.replay].
type proof struct {
	content int64 // the milliunits that the bucket held
	at      int64 // the monotonic time when the bucket held that amount; it may be before this process started
	limit   int64 // the limit to refill with
	burst   int64 // the burst to refill up to
	roster  int   // the index in View.Rosters of a roster that had already begun when the bucket held that amount

	// No node touched the bucket between the monotonic times quietFrom and quietTo. Normally, when a new roster shrinks this
	// node's share, [Evidence.replay] discards the tokens that no longer fit, because other nodes may have spent them. In this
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

// raiseToProven raises b's content to the highest amount that is provably unspent. One piece of evidence is r, b's record in the
// token file, or nil if this node has not spent from b. The other is the spend summaries, which tell when any node last spent from b.
// The caller must have just refilled b (see [Buckets.advance]).
func (ev *Evidence) raiseToProven(b *table.Bucket, ps *roster.Phases, limit, burst int64, r *mapped.TokenRecord) {
	tk := b.Tokens
	if !ev.recordsTokens(b) || tk.Missing == 0 || b.Overflow || limit == 0 || ps.Newest == nil || hasLoans(tk) {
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
	f, tag := ev.TokenFile, mapped.TokenTag(&b.ID)
	fill := NanosUntil(burst*rule.Unit, 0, limit*rule.Unit, b.Span.Nanos())
	ownFill := NanosUntil(slowestBurst(ps, burst)*rule.Unit, 0, limit*rule.Unit, b.Span.Nanos())
	fileClock := tk.At + f.Ahead
	// Without a record, the node has not touched b for twice its time to fill, or since the file was created.
	p := proof{
		at: max(tk.At-2*ownFill, f.Since-f.Ahead+loan), limit: limit, burst: burst, roster: len(ps.View.Rosters) - 1,
	}
	set, _ := f.Find(tag)
	var recorded stock
	switch {
	case r != nil:
		recorded = ev.recordedStock(b, ps, r, burst)
		p.content = recorded.content
		p.at = r.At.Load() - f.Ahead + loan
		p.roster = indexOfRoster(ps.View, uint64(r.Roster.Load())-1)
		p.limit = min(limit, r.Limit.Load())
		p.burst = min(burst, r.Burst.Load())
	case set.Overflow.Within(2, fileClock) && !ev.spared(b, tag) && ev.tb.Disabled.Keeps(rule.RecordCrowdedTokens):
		// The row's shared record may stand for b. Ignoring it would bring back tokens that b has spent.
		p.at = max(p.at, set.Overflow.At.Load()-f.Ahead+loan)
	}
	if back := monoAt(ps, ps.AwayUntil); b.Span.Short() && p.at < back {
		p.content = 0 // a stand-in may have lent the recorded tokens
		p.at = back
	}
	content := ev.replay(b, ps, p)
	for _, c := range ev.Summaries() {
		if p.at > c.At || c.At > tk.At {
			continue
		}
		q := p
		quiet, untouched := IdleFor(c, tag)
		full := untouched && quiet >= fill
		if full || !ev.tb.Disabled.Keeps(rule.SummaryOfSpending) { // case 1 in summary.go
			q.content = burst * rule.Unit
			q.at = c.At
			q.roster = indexOfRoster(ps.View, c.Roster)
		} else { // case 2
			q.quietFrom = c.At - quiet + ev.timeline.PauseMillis()*1e6
			q.quietTo = c.At
		}
		content = max(content, ev.replay(b, ps, q))
	}
	if capacity := tk.Content + tk.Missing; content > tk.Content {
		tk.Content = content
		if r != nil && r.Burst.Load() > burst { // The replay has used refill that may have lowered Highest.
			tk.Highest = max(tk.Highest, recorded.highest)
		}
		tk.Frac = 0
		applyCap(tk, capacity)
	}
}

// replay computes the milliunits that b holds now, assuming that nothing was spent since the moment that p describes. It starts
// with p.content, and adds the refill under each roster since then. For a few seconds after each roster change (see
// [timeline.PauseMillis]), the smaller of the old and new shares applies.
func (ev *Evidence) replay(b *table.Bucket, ps *roster.Phases, p proof) int64 {
	rosters, now, pause := ps.View.Rosters, b.Tokens.At, ev.timeline.PauseMillis()*1e6
	begins := func(i int) int64 { return monoAt(ps, rosters[i].From) }
	oldest := max(len(rosters)-maxReplayed, 0)
	// Go back to the oldest roster that was in force at p.at. A later roster may give this node a larger share, and
	// would credit refill that went to other nodes.
	lo := p.roster
	for lo >= oldest && begins(lo)+pause > min(p.at, now) && ev.tb.Disabled.Keeps(rule.ReplayRosters) {
		lo--
	}
	if lo < oldest { // The shares of that time are unknown, so the bucket starts empty under the oldest known roster.
		lo = oldest
		p.content = 0
		p.at = max(p.at, begins(oldest)+pause)
	}
	// Each round covers the period [from, to), in which the rosters lo to hi are in force.
	tk := table.Tokens{Content: p.content}
	for hi, from := lo, -rule.Forever; ; {
		phase := roster.Phase{Rosters: rosters[lo : hi+1]}
		to := rule.Forever
		hasNext := hi+1 < len(rosters)
		oldestEndsFirst := lo < hi
		if oldestEndsFirst && hasNext {
			oldestEndsFirst = begins(lo+1)+pause < begins(hi+1)
		}
		switch {
		case oldestEndsFirst:
			lo++
			to = begins(lo) + pause
		case hasNext:
			hi++
			to = begins(hi)
		}
		capacity := ownBurst(b, &phase, p.burst)
		quiet := from >= p.quietFrom && from < p.quietTo
		if tk.Content < capacity || !quiet { // accrue also discards the tokens above the capacity
			accrue(&tk, min(to, now)-max(from, p.at), ownRate(b, &phase, p.limit), b.Span.Nanos(), capacity)
		}
		if to > now {
			return min(tk.Content, capacity)
		}
		from = to
	}
}

// provesMore reports whether [Evidence.raiseToProven] may find more unspent tokens now than at the earlier time "from". Both times
// are monotonic. That is the case if, in between, the rosters in force have changed or a summary of all nodes' spending was
// completed.
func (ev *Evidence) provesMore(ps *roster.Phases, from, now int64) bool {
	if list := ev.Summaries(); len(list) > 0 && from < list[0].Ended && list[0].Ended <= now {
		return true
	}
	return from < ps.At(now).Mono
}

// announceRestored queues a gossip update for the new bucket b if an earlier process of this node has spent from it. Without an
// update, the peers would assume that this node's share is full.
func (ev *Evidence) announceRestored(b *table.Bucket) {
	if !ev.recordsTokens(b) || b.Tokens.Missing == 0 || b.Overflow || !b.Live {
		return
	}
	sh := &ev.tb.Shards[rule.ShardOf(&b.ID)]
	if _, r := ev.TokenFile.Find(mapped.TokenTag(&b.ID)); r != nil && b != sh.Scratch {
		noteSpent(b.Tokens)
		markDirty(sh, b)
	}
}

// recordsTokens reports whether b's content is written to the token file. That is the case if the node has the file and b's
// window is a minute or longer.
func (ev *Evidence) recordsTokens(b *table.Bucket) bool {
	return ev.TokenFile != nil && int64(b.Span) >= rule.RecordedMillis
}

// recordTokens writes the number of tokens in b to the token file, under the given bucket ID. An overflow bucket is recorded as
// empty. Call recordTokens before a client or a peer learns of a change to b, so that a crash cannot undo the spending.
func (ev *Evidence) recordTokens(b *table.Bucket, id *rule.BucketID) {
	if !ev.recordsTokens(b) || !ev.tb.Disabled.Keeps(rule.RecordSpentTokens) {
		return
	}
	tk := b.Tokens
	fileClock := tk.At + ev.TokenFile.Ahead
	r, own := ev.TokenFile.Claim(mapped.TokenTag(id), fileTenant(b), fileClock)
	ps := ev.timeline.Phases.Load()
	ownFill := NanosUntil(slowestBurst(ps, max(tk.Burst, tk.Highest))*rule.Unit, 0, tk.Limit*rule.Unit, b.Span.Nanos())
	fill := min(max(ownFill, tk.Due-tk.At), rule.MaxRefill)
	shared := !own || b.Overflow
	if shared && r.Within(2, fileClock) {
		// Other spending may be recorded here, and a bucket without a record counts as refilled. So the record must not expire
		// sooner than it would have. A bucket's own state covers all its spending, and its time to fill must tell Highest.
		fill = max(fill, r.Fill.Load()-max(fileClock-r.At.Load(), 0))
	}
	mapped.Put(&r.Content, 0) // If the process dies before the last store, the record shows an empty bucket.
	mapped.Put(&r.At, max(fileClock, r.At.Load()))
	mapped.Put(&r.Fill, fill)
	mapped.Put(&r.Limit, tk.Limit)
	mapped.Put(&r.Burst, tk.Burst)
	mapped.Put(&r.Roster, int64(ps.First))
	if own && !b.Overflow {
		mapped.Put(&r.Content, max(tk.Content-Borrowed(tk), 0)) // Borrowed tokens must not outlast their lease.
	}
}

// recordLoan writes b's content to the token file after b has lent tokens. It also records the monotonic time at which the lease
// ends, so that a restarted node can wait until the borrower no longer holds the tokens.
func (ev *Evidence) recordLoan(b *table.Bucket, end int64) {
	if ev.TokenFile == nil || !ev.tb.Disabled.Keeps(rule.RecordLentTokens) {
		return
	}
	ev.recordTokens(b, &b.ID)
	end += ev.TokenFile.Ahead
	for {
		was := ev.TokenFile.Lent.Load()
		if was >= end || ev.TokenFile.Lent.CompareAndSwap(was, end) {
			return
		}
	}
}
