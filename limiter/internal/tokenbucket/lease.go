package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// onLeaseAsk handles a peer's ask for tokens. This node lends the tokens that it can spare, and debits itself before it answers.
// It answers even if it lends nothing, so that the asker need not wait. It ignores the ask if it has already answered a newer one
// from this peer, or if the ask's timestamp is too far from this node's clock.
func (bs *Buckets) onLeaseAsk(t rule.Instant, from uint16, h wire.Header, m *wire.LeaseAsk, out *wire.Outbox) {
	if age := t.Millis - h.Clock; age > bs.PauseMillis() || age < -bs.PauseMillis() {
		return
	}
	if bs.AwaitsSwitch(&m.Rule, t) {
		return // The tokens may be about to arrive here. A denial would end the request's wait, but without an answer it asks again.
	}
	answer := wire.LeaseAnswer{
		Receiver: h.Sender, TokenName: m.TokenName, ReceiverInc: h.Inc, Ask: m.Ask, Flags: wire.FlagDenied,
	}
	sh := &bs.Shards[rule.ShardOf(&m.ID)]
	sh.Mu.Lock()
	if sh.Closed {
		sh.Mu.Unlock()
		return
	}
	bs.Advance(sh, t.Millis)
	b := bs.obtainNamed(sh, &m.TokenName)
	v := bs.View.Load()
	if ps := bs.Governing(v, t); ps != nil && b != nil && b.Is(&m.Rule) {
		own := bs.refill(b, ps, &m.Rule, t.Mono)
		current := underCurrentName(bs, v, b, t)
		claimed := bs.unclaimed(b, ps)
		if current && claimed > 0 {
			bs.claimWhole(b, ps, t, out)
		}
		k := EnsurePeer(b.Tokens.EnsureLoans(), from)
		overtaken := h.Inc == k.ServedInc && m.Ask < k.ServedSeq
		if h.Inc < k.ServedInc || overtaken {
			sh.Mu.Unlock()
			return
		}
		if h.Inc == k.ServedInc && m.Ask == k.ServedSeq {
			// Either the answer was lost or the ask was duplicated. Repeat the lease, unless it has already ended.
			if i := findLent(b.Tokens.Loans, from, h.Inc, m.Ask); i >= 0 {
				answer.Lent = b.Tokens.Loans.Out[i].Amount
			}
		} else {
			k.ServedInc = h.Inc
			k.ServedSeq = m.Ask
			k.Merge(m.Content, h.Inc, h.Seq, t.Mono)
			if current {
				answer.Lent = bs.lend(sh, b, own, from, h, m)
			}
			if b.Tokens.Content > 0 && !bs.OutranksAsker(b, h.Sender) {
				// The asker may need the tokens that this node has borrowed, and no request that waits here has priority over it.
				// A node may lend only its own tokens. So return the borrowed ones to their owners, where the asker can get them.
				bs.giveBack(sh, b, ownCap(b, ps.At(b.Tokens.At), b.Tokens.Limit, b.Tokens.Burst), t, out)
			}
		}
		if answer.Lent > 0 {
			answer.Flags = rule.Bit(b.Tokens.Inexact()) * wire.FlagInexact // This also clears FlagDenied.
		}
		answer.Content = b.Tokens.Content + claimed // so that the asker asks again
		if dueFromPeers(b.Tokens) > 0 {
			bs.announceRule(sh, b, t, out)
		}
	}
	sh.Stats.AsksAnswered++
	bs.Trim(sh, t.Mono)
	seq := bs.Seq.Add(1) // under the lock, so that a later report of the content has a higher number
	sh.Mu.Unlock()
	out.Add(from, func(buf []byte) []byte {
		header := wire.Header{Kind: wire.TypeLeaseAnswer, Sender: bs.SelfHash, Inc: bs.Inc, Seq: seq, Clock: t.Millis}
		return wire.AppendLeaseAnswer(buf, header, &answer)
	})
}

// findLent returns the index in tr.Out of the lease that answered a peer's ask, or -1 if no such lease is active. The ask is
// identified by inc, the number of the peer's process, and by its sequence number seq.
func findLent(tr *table.TokenLoans, peer uint16, inc, seq uint64) int {
	for i := range tr.Out {
		if o := &tr.Out[i]; o.Peer == peer && o.Inc == inc && o.Seq == seq {
			return i
		}
	}
	return -1
}

// lend debits b for a new lease to the peer that sent m, and returns the lent milliunits, or 0. It lends at most the parameter
// own: this node's share of the burst, minus what it has already lent. It never lends borrowed tokens, because their lease would
// end before the new lease.
func (bs *Buckets) lend(
	sh *table.Shard, b *table.Bucket, own int64, from uint16, h wire.Header, m *wire.LeaseAsk,
) int64 {
	tk := b.Tokens
	have := min(tk.Content, own)
	if !bs.Disabled.Keeps(rule.LendOwnOnly) {
		have = tk.Content
	}
	if have <= 0 || sh.Left || bs.OutranksAsker(b, h.Sender) || len(tk.Loans.Out) >= maxLeases {
		return 0
	}
	// Beyond what the asker needs, lend at most half of the content, so that this node's next requests need not borrow it back.
	x := min(have, max(m.Want, min(tk.Content/2, m.More)))
	// If the capacity came back while the borrower still holds the tokens, the nodes could hold more than the burst.
	end := tk.At + rule.LeaseNanos + rule.GraceNanos
	if !bs.Disabled.Keeps(rule.DonorWaits) {
		end = tk.At + 1
	}
	tk.Loans.Out = append(tk.Loans.Out, table.Lease{Amount: x, End: end, Inc: h.Inc, Seq: m.Ask, Peer: from})
	// The lease above lowers the capacity by x, and spend lowers the content by x. Their difference, tk.Missing, stays the same.
	spend(tk, x)
	bs.Evidence.recordLoan(b, end)
	sh.Stats.Given += uint64(x)
	markDirty(sh, b)
	return x
}

// onLeaseAnswer handles a peer's answer to an ask for tokens. It adds the lent tokens to the bucket, and wakes the waiting
// requests. A duplicate of the answer adds nothing.
func (bs *Buckets) onLeaseAnswer(t rule.Instant, from uint16, h wire.Header, m *wire.LeaseAnswer, out *wire.Outbox) {
	bs.Peers.At(from).NoteAnswered()
	if m.ReceiverInc != bs.Inc {
		return // The answer is for an earlier process of this node.
	}
	sh := &bs.Shards[rule.ShardOf(&m.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	defer bs.Trim(sh, t.Mono)
	b, own := bs.leasedBucket(sh, &m.TokenName, t)
	if b == nil {
		return
	}
	tk := b.Tokens
	k := EnsurePeer(tk.EnsureLoans(), from)
	k.Merge(m.Content, h.Inc, h.Seq, tk.At)
	if k.AskSeq != m.Ask || t.Mono-k.AskMono >= table.AskAgainNanos {
		bs.NoteLateAnswer(b, t)
	} else {
		bs.NoteTimelyAnswer(b, t.Mono-k.AskMono, t)
	}
	if m.Ask == k.Replaced && m.Lent > 0 {
		// The node no longer awaits this lease. Without the return, the donor would lose the tokens.
		bs.sendLeaseEnd(&table.Lease{Seq: m.Ask, Peer: from}, m.Lent, b, t, out)
		return
	}
	// The first answer closes the ask. A duplicate would credit tokens that the donor has debited only once.
	onlyOpenAsk := bs.Disabled.Keeps(rule.LeaseOnce) || m.Ask == 0
	if k.AskSeq != m.Ask && onlyOpenAsk {
		return
	}
	end := k.AskMono + rule.LeaseNanos // counted from the ask, so that no delay lets the lease outlast the donor's
	k.AskSeq = 0
	switch {
	case m.Flags&wire.FlagDenied != 0 && m.Content > 0 && keptWhole(bs.Phases.Load().Roster(), tk.Burst):
		// The peer is claiming the tokens, so the next ask must not wait.
	case m.Flags&wire.FlagDenied != 0:
		k.BackoffUntil = t.Mono + min(denyTokensNanos<<k.Denied, denyTokensMaxNanos)
		k.Denied = min(k.Denied+1, table.MaxDenied)
	case tk.At >= end || len(tk.Loans.In) >= maxLeases:
		bs.sendLeaseEnd(&table.Lease{Seq: m.Ask, Peer: from}, m.Lent, b, t, out)
	default:
		k.Denied = 0
		tk.Loans.In = append(tk.Loans.In, table.Lease{Amount: m.Lent, End: end, Seq: m.Ask, Peer: from})
		tk.Content += m.Lent
		b.NoteBorrowed(m.Lent)
		if m.Flags&wire.FlagInexact != 0 {
			markInexact(tk, min(tk.Limit, m.Rule.Limit), b.Span.Nanos())
		}
		sh.Stats.Received += uint64(m.Lent)
		bs.collect(b)
		if tk.Content <= own { // The tokens fit without the borrowed capacity, so the donor can refill it at once.
			bs.giveBack(sh, b, own, t, out)
		} else if !tk.Loans.InBorrowers {
			tk.Loans.InBorrowers = true
			sh.Borrowers = append(sh.Borrowers, b.Index)
		}
		markDirty(sh, b)
		if b.Ask.Queued == 0 { // Otherwise a request announces the bucket when it is decided.
			bs.announceLoan(b, m.Lent, t)
		}
	}
	b.Wake()
}

// giveBack ends all leases that this node has borrowed for b. The parameter own is the number of milliunits that the node can
// hold without a lease. The node keeps up to that many, and returns the excess to the lenders.
func (bs *Buckets) giveBack(sh *table.Shard, b *table.Bucket, own int64, t rule.Instant, out *wire.Outbox) {
	tk := b.Tokens
	if tk.Loans == nil || len(tk.Loans.In) == 0 || !bs.Disabled.Keeps(rule.LeaseExpires) {
		return
	}
	for i := range tk.Loans.In {
		in := &tk.Loans.In[i]
		back := min(in.Amount, max(tk.Content-own, 0))
		tk.Content -= back
		bs.sendLeaseEnd(in, back, b, t, out)
	}
	tk.Loans.In = tk.Loans.In[:0]
	applyCap(tk, own)
	bs.Evidence.recordTokens(b, &b.ID)
	markDirty(sh, b)
}

// ReturnUnused ends the borrowed leases of c's bucket after c's request has failed. It does nothing while other requests wait for
// the bucket. The caller holds the lock of the bucket's shard.
func (bs *Buckets) ReturnUnused(c *rule.Charge, t rule.Instant, out *wire.Outbox) {
	sh, b := bs.BucketOf(c)
	if b == nil || b.Tokens == nil || b.Ask.Queued > 0 || b.Tokens.Loans == nil || len(b.Tokens.Loans.In) == 0 {
		return
	}
	bs.giveBack(sh, b, ownCap(b, bs.Phases.Load().At(b.Tokens.At), b.Tokens.Limit, b.Tokens.Burst), t, out)
}

// sendLeaseEnd queues a packet that tells the lender that the given lease has ended. The parameter back is the number of unused
// milliunits that the lender gets back.
func (bs *Buckets) sendLeaseEnd(in *table.Lease, back int64, b *table.Bucket, t rule.Instant, out *wire.Outbox) {
	m := wire.LeaseEnd{
		Receiver: bs.Peers.At(in.Peer).Hash, TokenName: tokenName(b), Ask: in.Seq, Back: back,
		Flags: rule.Bit(b.Tokens.Inexact()) * wire.FlagInexact,
	}
	h := bs.Header(wire.TypeLeaseEnd, t)
	out.Add(in.Peer, func(buf []byte) []byte { return wire.AppendLeaseEnd(buf, h, &m) })
}

// onLeaseEnd handles a borrower's message that a lease has ended early. This node gets back the capacity and the unused tokens.
func (bs *Buckets) onLeaseEnd(t rule.Instant, from uint16, h wire.Header, m *wire.LeaseEnd) {
	sh := &bs.Shards[rule.ShardOf(&m.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	defer bs.Trim(sh, t.Mono)
	b, _ := bs.leasedBucket(sh, &m.TokenName, t)
	if b == nil || b.Tokens.Loans == nil {
		return
	}
	tk := b.Tokens
	i := findLent(tk.Loans, from, h.Inc, m.Ask)
	if i < 0 {
		return // The lease has expired, or the packet is a duplicate, which would return the tokens twice.
	}
	lent := tk.Loans.Out[i].Amount
	back := min(m.Back, lent)
	tk.Loans.Out = append(tk.Loans.Out[:i], tk.Loans.Out[i+1:]...)
	tk.Content += back
	noteSpent(tk)
	if back > 0 && m.Flags&wire.FlagInexact != 0 {
		markInexact(tk, min(tk.Limit, m.Rule.Limit), b.Span.Nanos())
	}
	applyCap(tk, ownCap(b, bs.Phases.Load().At(tk.At), tk.Limit, tk.Burst)+Borrowed(tk))
	if back > 0 {
		bs.Evidence.recordTokens(b, &b.ID)
		markDirty(sh, b)
		b.Wake()
	}
	bs.announceLoan(b, lent, t)
}

// announceLoan asks for an extra gossip round after a loan of the given milliunits. The donor calls it only when the lease ends.
// Before that, peers would hear of the debit alone, and miss the tokens. A loan of one milliunit only serves to fetch a report.
func (bs *Buckets) announceLoan(b *table.Bucket, lent int64, t rule.Instant) {
	if lent > 1 && bs.Without.Keeps(rule.AnnounceLoans) {
		bs.Announce(&b.ID, t.Mono)
	}
}

// leasedBucket returns the bucket that a lease packet names, or nil if the bucket does not exist or may not be used now. It first
// refills the bucket up to t under the bucket's stored rule, not the packet's. The result own is this node's share of the burst
// minus its lent tokens, in milliunits.
func (bs *Buckets) leasedBucket(sh *table.Shard, name *wire.TokenName, t rule.Instant) (b *table.Bucket, own int64) {
	bs.Advance(sh, t.Millis)
	b = sh.Get(&name.ID)
	ps := bs.Governing(bs.View.Load(), t)
	if sh.Closed || b == nil || !b.Is(&name.Rule) || b.Tokens == nil || ps == nil {
		return nil, 0
	}
	rl := rule.Rule{Limit: b.Tokens.Limit, Burst: b.Tokens.Burst}
	return b, bs.refill(b, ps, &rl, t.Mono)
}

// Tick does the periodic work, and must be called several times a second. It notices roster changes, ends the borrowed leases
// that no request waits for any more, and claims the refill that peers have spilled.
func (bs *Buckets) Tick(t rule.Instant, out *wire.Outbox) {
	v := bs.View.Load()
	ps := bs.Governing(v, t) // This call notices a roster change even if no request comes.
	if ps == nil {
		return
	}
	bs.ticked.Store(t.Mono)
	bs.claimSoon.Store(false)
	var claims []addressedClaim
	// Start at a different shard each time, so that no shard starves if the budget is too small for all of them.
	first := int(rule.Mix64(uint64(t.Mono)) % rule.ShardCount)
	budget := claimBudget
	for i := range bs.Shards {
		shard := (first + i) % rule.ShardCount
		sh := &bs.Shards[shard]
		sh.Mu.Lock()
		if !sh.Closed {
			bs.returnLoans(sh, v, t, out)
			claims = bs.dueClaims(claims, shard, v, t, &budget)
		}
		sh.Mu.Unlock()
	}
	if budget <= 0 {
		bs.claimSoon.Store(true)
	}
	bs.sendClaims(claims, t, out)
}

// returnLoans ends the leases that this node has borrowed for the shard's buckets. A bucket with waiting requests keeps its
// leases and stays in sh.Borrowers.
func (bs *Buckets) returnLoans(sh *table.Shard, v *roster.View, t rule.Instant, out *wire.Outbox) {
	keep := sh.Borrowers[:0]
	for _, index := range sh.Borrowers {
		b := sh.Slab[index]
		if b == nil || b.Tokens == nil || b.Tokens.Loans == nil || !b.Tokens.Loans.InBorrowers {
			continue
		}
		ps := bs.Governing(v, t)
		if ps == nil || b.Ask.Queued > 0 {
			keep = append(keep, index)
			continue
		}
		rl := rule.Rule{Limit: b.Tokens.Limit, Burst: b.Tokens.Burst}
		bs.giveBack(sh, b, bs.refill(b, ps, &rl, t.Mono), t, out)
		b.Tokens.Loans.InBorrowers = false
	}
	sh.Borrowers = keep
}
