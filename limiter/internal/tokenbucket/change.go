package tokenbucket

import (
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// This file changes a bucket's limit and burst. What was spent stays spent: a share gains or loses as many tokens as capacity.
//
// A lowered share may have too few tokens for that. It is then empty, and Tokens.Highest remembers the rest. For example, 900 of
// 1,000 are spent and the burst falls to 10. Highest is then 900, and a higher burst adds only the tokens above 900. The refill goes
// to the 10 tokens first. Only refill that would be wasted lowers Highest.
//
// So a change leaves the sum of Tokens.Missing and the capacity between Burst and Highest as it is, and that sum never exceeds the
// share of the highest burst. Each node changes only its own share, so the nodes need not agree on the rule, or on the release.

// changeRule gives b a new limit and burst. The caller must have refilled b up to the monotonic time now, after calling lowerBurst
// for a lower burst.
func (bs *Buckets) changeRule(b *table.Bucket, ps *roster.Phases, limit, burst, now int64) {
	tk := b.Tokens
	if burst >= tk.Burst { // An overflow bucket that is full only under the lower burst still counts as spent.
		clearIfFull(tk)
	}
	clearIfRefilled(b, ps)
	lowestLimit := min(limit, tk.Limit)
	repay(b, ps, lowestLimit)
	var raised int64
	if burst > tk.Burst {
		tk.Content += bs.gainOfRaise(b, ps, limit, burst)
		raised = tk.Content
		convertReports(b, ps, burst)
	}
	tk.Limit = limit
	tk.Burst = burst
	tk.Highest = max(tk.Highest, burst)
	markInexact(tk, lowestLimit, b.Span.Nanos())
	forgetCounts(tk)
	if r := ps.Roster(); r != nil && len(r.Peers) > 1 && !b.Overflow {
		tk.EnsureLoans().Outdated = true
		tk.Loans.Collection = table.Collection{}
	}
	if !tk.Spent && !hasLoans(tk) {
		tk.Highest = burst
		tk.Filled += tk.Missing // An answer to an earlier claim must find no room.
		bs.fillUntouched(b, ps, now)
		tk.Content = max(tk.Content, raised)
	} else if b.Overflow {
		bs.lowerToUntouched(b, ps)
	}
	tk.Spilled = 0
	tk.SpentAt = tk.At // The room may have grown, and must get no refill from before.
	applyCap(tk, ownCap(b, ps.At(now), limit, burst)+Borrowed(tk))
}

// clearIfRefilled marks b as unspent if it has had time to regain all that was spent.
func clearIfRefilled(b *table.Bucket, ps *roster.Phases) {
	if tk := b.Tokens; refilledByNow(tk, ps, b.Span.Nanos()) {
		tk.Spent = false
		tk.Highest = tk.Burst
	}
}

// lowerBurst gives b a lower burst as of its last refill, so that the refill since then goes to tokens that the client can spend.
func lowerBurst(b *table.Bucket, ps *roster.Phases, limit, burst int64) {
	tk, p := b.Tokens, ps.At(b.Tokens.At)
	clearIfRefilled(b, ps)
	convertReports(b, ps, burst)
	was := stock{content: tk.Content, burst: tk.Burst, highest: max(tk.Highest, tk.Burst)}
	now := was.lowered(b, p, burst)
	// A lower Highest must not let refilledByNow free the bucket sooner, unless the new limit has refilled it.
	tk.SpentLimit = max(rule.MulFloor(tk.SpentLimit, now.highest, was.highest), min(tk.SpentLimit, limit), 1)
	tk.Content = now.content
	tk.Burst = burst
	lowerHighest(tk, now.highest)
	applyCap(tk, ownCap(b, p, tk.Limit, burst)+Borrowed(tk))
}

// stock is the part of table.Tokens that a change of the burst affects.
type stock struct{ content, burst, highest int64 }

// lowered returns s under a lower burst.
func (s stock) lowered(b *table.Bucket, p *roster.Phase, burst int64) stock {
	if ownRate(b, p, 1) == 0 { // A node without a share cannot tell how much of its next share is spent.
		return stock{content: s.content, burst: burst, highest: s.highest}
	}
	left := s.content - ownBurst(b, p, s.burst) + ownBurst(b, p, burst)
	owed := ownBurst(b, p, s.highest) - ownBurst(b, p, s.burst) + max(-left, 0)
	top := ownBurst(b, p, burst) + owed
	highest := burstWithShare(b, p, top, burst, s.highest)
	// Highest is rounded up to a whole token. The content gets the difference, so that nothing is lost.
	return stock{content: max(left, 0) + max(ownBurst(b, p, highest)-top, 0), burst: burst, highest: highest}
}

// burstWithShare returns the lowest burst between lo and hi of which this node holds the given milliunits, or hi if there is none.
func burstWithShare(b *table.Bucket, p *roster.Phase, share, lo, hi int64) int64 {
	for lo < hi {
		if mid := lo + (hi-lo)/2; ownBurst(b, p, mid) < share {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// repay lowers Tokens.Highest by the refill that b has spilled under the given limit. Call it before spending ends the spill.
func repay(b *table.Bucket, ps *roster.Phases, limit int64) {
	tk := b.Tokens
	if tk.Highest <= tk.Burst || b.Overflow || hasLoans(tk) {
		return
	}
	// Refill pays only for what was spent before it. The rate below holds only since the present phase began.
	p := &ps.List[len(ps.List)-1]
	period := min(tk.Spilled, tk.At-tk.SpillEnded-max(tk.SpentAt, p.Mono))
	if spilled := rule.MulFloor(max(period, 0), ownRate(b, p, limit), b.Span.Nanos()); spilled > 0 {
		lowerHighest(tk, burstWithShare(b, p, ownBurst(b, p, tk.Highest)-spilled, tk.Burst, tk.Highest))
		tk.Spilled = 0
	}
}

// lowerHighest sets tk.Highest to a value that includes the refill up to tk.At. So refilledByNow must not count that refill again.
func lowerHighest(tk *table.Tokens, highest int64) {
	tk.Highest = highest
	tk.SpentAt = tk.At
}

// gainOfRaise returns the milliunits that b gains from a higher burst. The caller must have just refilled b under its old rule.
func (bs *Buckets) gainOfRaise(b *table.Bucket, ps *roster.Phases, limit, burst int64) int64 {
	tk, p := b.Tokens, ps.At(b.Tokens.At)
	if tk.Generation != 0 {
		return 0 // b does not know under which burst the client spent after its reset.
	}
	added := ownBurst(b, p, burst) - ownBurst(b, p, max(tk.Highest, tk.Burst))
	// The client may have spent all refill of the old limit, so only the rest counts towards a share that started empty.
	return max(added-bs.unproven(b, ps, max(limit-tk.Limit, 1), burst), 0)
}

// unproven returns the milliunits that this node's share would lack under the given rule if the node had never spent from b. That
// is more than 0 if the share has started empty, as after a power cut: it may have been spent under any burst before.
func (bs *Buckets) unproven(b *table.Bucket, ps *roster.Phases, limit, burst int64) int64 {
	tk, before := b.Tokens, *b.Tokens
	*tk = table.Tokens{Limit: limit, Burst: burst}
	bs.fillFromPhases(b, ps, before.At)
	bs.Evidence.raiseToProven(b, ps, limit, burst, nil)
	bs.raiseToReceived(b, ps)
	missing := tk.Missing
	*tk = before
	return missing
}

// ownRecord returns b's record in the token file, or nil if it has none that is still valid at the monotonic time mono.
func (ev *Evidence) ownRecord(b *table.Bucket, mono int64) *mapped.TokenRecord {
	if !ev.recordsTokens(b) || b.Overflow {
		return nil
	}
	_, r := ev.TokenFile.Find(mapped.TokenTag(&b.ID))
	if r == nil || !r.Within(2, mono+ev.TokenFile.Ahead) {
		return nil
	}
	return r
}

// recordedStock returns what the record r says about b, lowered to the given burst if that is lower.
// A record tells Tokens.Highest by its time to fill, until that time has passed.
func (ev *Evidence) recordedStock(b *table.Bucket, ps *roster.Phases, r *mapped.TokenRecord, burst int64) stock {
	s := stock{content: r.Content.Load(), burst: r.Burst.Load()}
	s.highest = max(s.burst, min(rule.MulFloor(r.Fill.Load(), r.Limit.Load(), b.Span.Nanos()), rule.MaxLimit))
	if burst < s.burst {
		s = s.lowered(b, ps.At(b.Tokens.At), burst)
	}
	if !r.Within(1, b.Tokens.At+ev.TokenFile.Ahead) {
		s.highest = s.burst
	}
	return s
}

// AnnounceRule is announceRule for a charge that was not admitted. The caller holds the lock of the bucket's shard.
func (bs *Buckets) AnnounceRule(c *rule.Charge, t rule.Instant, out *wire.Outbox) {
	if c.Rule.Algorithm != rule.TokenBucket {
		return
	}
	sh, b := bs.BucketOf(c)
	if b != nil && b.Tokens != nil && tokenName(b).Rule == c.Rule {
		bs.announceRule(sh, b, t, out)
	}
}

// announceRule asks each peer for a loan if b's rule has changed: what it collects, or one milliunit. Only requests and asks bring a node the new rule, so an
// idle peer would go on refilling at the old rate. The peer's response also tells what it holds under the new rule.
func (bs *Buckets) announceRule(sh *table.Shard, b *table.Bucket, t rule.Instant, out *wire.Outbox) {
	if b.Tokens.Loans == nil || !b.Tokens.Loans.Outdated {
		return
	}
	b.Tokens.Loans.Outdated = false
	r, rl := bs.Phases.Load().Roster(), tokenName(b).Rule
	if r == nil {
		return
	}
	due := dueFromPeers(b.Tokens)
	for pos, peer := range r.Peers {
		k := peerTokensOf(b.Tokens, peer)
		justAsked := due == 0 && k != nil && k.AskSent != 0 && t.Mono-k.AskSent <= table.StaleNanos
		if pos != r.Self && !r.Left(pos) && !justAsked && !bs.Peers.At(peer).Avoid(b.Span, b.Alg, t.Mono) {
			bs.askTokens(sh, b, r, pos, &rl, max(due, 1), 0, t, out)
		}
	}
}

// convertReports adapts the peers' reports on b to the burst that b is about to get.
func convertReports(b *table.Bucket, ps *roster.Phases, burst int64) {
	tk := b.Tokens
	if tk.Loans == nil {
		return
	}
	for i := range tk.Loans.Peers {
		if k := &tk.Loans.Peers[i]; k.Seq != 0 {
			k.Content = convertReport(b, ps.Roster(), k.Peer, k.Content, tk.Burst, burst)
		}
	}
}

// convertReport estimates the milliunits that a peer holds under the burst "to", if it holds content under the burst "from". The
// estimate is rather too high than too low, because a node learns better only by asking. r may be nil.
func convertReport(b *table.Bucket, r *roster.Version, peer uint16, content, from, to int64) int64 {
	if r == nil || from == to {
		return content
	}
	pos := r.Position(peer)
	if pos < 0 {
		return content
	}
	capacity := peerBurst(b, r, pos, to)
	change := capacity - peerBurst(b, r, pos, from) + 1 // Both shares are rounded up, so their difference may lack a milliunit.
	return min(max(content+change, 0), capacity)
}
