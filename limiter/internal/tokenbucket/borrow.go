package tokenbucket

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// This file decides when to borrow tokens and whom to ask. The handling of the leases is in lease.go.
//
// The borrower sends an ask, a packet that says how much it lacks and how much more it could hold. The peer that lends, the
// donor, debits itself and answers with a lease. The borrower spends the tokens, or keeps them within its own capacity. It then
// tells the donor that the lease has ended, so that the donor can refill. If that message is lost, the lease expires by itself.
//
// A lease never ends later for the borrower than for the donor: the borrower measures it from the ask, and the donor from the
// answer. A repeated ask keeps its sequence number, so it gets the same lease, and the borrower accepts that lease only once.
//
// Nodes lend only tokens, not their refill rate. If a client moved to another node, a borrowed rate would stay unused until the
// lease ended. Refill that a node could not use is handed over afterwards instead (see spill.go).

const (
	// maxAsks bounds the number of peers that a node asks for tokens at once. It is this high because the fractions of one token
	// may be spread over many peers.
	maxAsks = 24
	// maxLeases bounds the active leases of one bucket, separately for lent and for borrowed leases.
	maxLeases = 1024
	// denyTokensNanos is how long a node stops asking a peer after the peer has refused to lend. Each further refusal doubles the
	// pause.
	denyTokensNanos = int64(10e6)
	// denyTokensMaxNanos is the longest pause after a peer has refused to lend.
	denyTokensMaxNanos = int64(80e6)
)

// peerTokens returns this node's entry about peer, or nil if tr has none. The entry holds the peer's last reported tokens, and the
// state of the loan requests between the two nodes.
func peerTokens(tr *table.TokenLoans, peer uint16) *table.PeerTokens {
	if i := peerTokensAt(tr, peer); i < len(tr.Peers) && tr.Peers[i].Peer == peer {
		return &tr.Peers[i]
	}
	return nil
}

// peerTokensAt returns the index in tr.Peers at which peer's entry is, or would be inserted. The entries are sorted by peer, because
// in a large cluster a single decision looks up every peer.
func peerTokensAt(tr *table.TokenLoans, peer uint16) int {
	lo, hi := 0, len(tr.Peers)
	for lo < hi {
		if mid := (lo + hi) / 2; tr.Peers[mid].Peer < peer {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// EnsurePeer returns this node's entry about peer, and creates the entry if necessary. Creating an entry invalidates pointers to
// the other entries.
func EnsurePeer(tr *table.TokenLoans, peer uint16) *table.PeerTokens {
	if k := peerTokens(tr, peer); k != nil {
		return k
	}
	i := peerTokensAt(tr, peer)
	tr.Peers = slices.Insert(tr.Peers, i, table.PeerTokens{Peer: peer})
	return &tr.Peers[i]
}

// expected estimates the milliunits that the peer at roster position pos holds at the monotonic time mono. The estimate is the
// content in the peer's last update, k, plus the refill since then. If the peer has sent no update for the bucket, k may be nil,
// and the peer counts as full.
func expected(b *table.Bucket, r *roster.Version, pos int, k *table.PeerTokens, rl *rule.Rule, mono int64) int64 {
	rate := peerRate(r, pos, rl.Limit)
	if keptWhole(r, rl.Burst) {
		rate = rl.Limit * rule.Unit // The first node claims the other nodes' refill when it is asked.
	}
	return expectedAtRate(b, r, pos, k, rl, rate, mono)
}

// expectedAtRate is [expected] for a peer that gains the given milliunits in each window.
func expectedAtRate(b *table.Bucket, r *roster.Version, pos int, k *table.PeerTokens, rl *rule.Rule, rate, mono int64) int64 {
	if rl.Limit == 0 {
		return 0
	}
	capacity := peerBurst(b, r, pos, rl.Burst)
	if k == nil || k.Seq == 0 {
		return capacity
	}
	tk := table.Tokens{Content: min(k.Content, capacity)}
	accrue(&tk, mono-k.Heard, rate, b.Span.Nanos(), capacity)
	return tk.Content
}

// expectedAtMost is an optimistic estimate of the milliunits that a peer holds. It adds one milliunit to the result of
// [expected], because peers round their reports down. In a large cluster, updates arrive later because other nodes relay them.
// There it also adds the tokens that the peer gains in two gossip intervals.
func expectedAtMost(b *table.Bucket, r *roster.Version, pos int, k *table.PeerTokens, rl *rule.Rule, mono int64) int64 {
	if len(r.Peers) > MaxDirectPeers+1 && k != nil && mono-k.Heard > table.StaleNanos {
		mono += 2 * int64(rule.DefaultGossipInterval)
	}
	has := expected(b, r, pos, k, rl, mono)
	return min(has+int64(rule.Bit(has > 0)), peerBurst(b, r, pos, rl.Burst))
}

// HeldElsewhere estimates the milliunits that all peers together hold of b at the monotonic time mono, from their last updates.
func HeldElsewhere(b *table.Bucket, ps *roster.Phases, rl *rule.Rule, mono int64) (sum int64) {
	r := ps.Roster()
	if r == nil || b.Overflow {
		return 0
	}
	for pos, peer := range r.Peers {
		if pos != r.Self && !r.Left(pos) {
			sum += expected(b, r, pos, peerTokensOf(b.Tokens, peer), rl, mono)
		}
	}
	return sum
}

// peerTokensOf returns this node's entry about peer, or nil if there is none. Unlike [peerTokens], it accepts a bucket whose Loans is nil.
func peerTokensOf(tk *table.Tokens, peer uint16) *table.PeerTokens {
	if tk.Loans == nil {
		return nil
	}
	return peerTokens(tk.Loans, peer)
}

// forgettable reports whether b's entries about the peers can be dropped. That requires that every peer's share is estimated to
// be full. Also, b must not await the answer to a loan request, or be queued for returning borrowed tokens.
func forgettable(b *table.Bucket, ps *roster.Phases) bool {
	tk := b.Tokens
	r := ps.Roster()
	if tk.Loans.InBorrowers {
		return false
	}
	for i := range tk.Loans.Peers {
		k := &tk.Loans.Peers[i]
		if k.AskSeq != 0 && tk.At < k.AskMono+rule.LeaseNanos {
			return false
		}
		pos := r.Position(k.Peer)
		if k.Seq == 0 || tk.Limit == 0 || pos < 0 {
			continue
		}
		rl := rule.Rule{Limit: tk.Limit, Burst: tk.Burst}
		// Until the peer is full by its own refill, it may claim what this node has spilled. A dropped bucket would forget that.
		if expectedAtRate(b, r, pos, k, &rl, peerRate(r, pos, tk.Limit), tk.At) < peerBurst(b, r, pos, tk.Burst) {
			return false
		}
	}
	return true
}

// lender is a peer that is worth asking for tokens.
type lender struct {
	pos   int    // the peer's position in the roster
	spare int64  // the milliunits that the peer is estimated to hold
	tie   uint64 // a hash that orders peers with equal estimates
}

// lenders finds the peers that have the most tokens. It appends them to the slice best, the richest first, up to the slice's
// capacity. The second result estimates the milliunits that all available peers hold together. A peer that has yet to answer a
// loan request counts towards that total, but is not appended.
func (bs *Buckets) lenders(
	b *table.Bucket, r *roster.Version, rl *rule.Rule, t rule.Instant, best []lender,
) (_ []lender, sum int64) {
	withinLimit, now := bs.WithinLimit(b, t), max(t.Mono, b.Tokens.At)
	for pos, peer := range r.Peers {
		if pos == r.Self || r.Left(pos) {
			continue
		}
		k := peerTokensOf(b.Tokens, peer)
		spare := expected(b, r, pos, k, rl, now)
		if withinLimit {
			spare = expectedAtMost(b, r, pos, k, rl, now)
		}
		if k != nil && k.AskPending(t.Mono) {
			if withinLimit {
				sum += max(k.AskWant, spare)
			} else {
				sum += k.AskWant
			}
			continue
		}
		recentlyDenied := k != nil && t.Mono < k.BackoffUntil
		if recentlyDenied || bs.Peers.At(peer).Avoid(b.Span, b.Alg, t.Mono) {
			continue
		}
		if k != nil && k.AskSeq != 0 && t.Mono < k.AskMono+rule.LeaseNanos/2 {
			// The last ask is unanswered. The peer may have lent the tokens already, and will repeat that lease if asked again.
			spare = max(spare, k.AskWant)
		}
		if spare == 0 {
			continue
		}
		sum += spare
		c := lender{pos: pos, spare: spare, tie: rule.Mix64(rule.LowHash(&b.ID) ^ r.Hashes[pos] ^ bs.SelfHash)}
		if len(best) < cap(best) {
			best = append(best, c)
		} else if last := &best[len(best)-1]; c.before(last) {
			*last = c
		} else {
			continue
		}
		for i := len(best) - 1; i > 0 && best[i].before(&best[i-1]); i-- {
			best[i], best[i-1] = best[i-1], best[i]
		}
	}
	return best, sum
}

// before reports whether c should be asked before d.
func (c *lender) before(d *lender) bool {
	if c.spare != d.spare {
		return c.spare > d.spare
	}
	return c.tie < d.tie
}

// MayBorrow reports whether a request should wait for a loan. The cost is in milliunits, and w may be nil. The request should
// wait if the peers are estimated to hold the tokens that b lacks. That estimate can be wrong. So a request that is already
// waiting may also continue if this node has not refused its client in the last second.
func (bs *Buckets) MayBorrow(
	_ *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, cost int64, t rule.Instant, w *table.Waiter,
) bool {
	if awaitsCollection(b.Tokens, cost) {
		return false
	}
	begun := w != nil && w.Waited
	if begun && b.Tokens != nil && bs.WithinLimit(b, t) {
		return true
	}
	return bs.tokensElsewhere(v, b, &c.Rule, cost, begun, t)
}

// Borrow asks peers for the tokens that b lacks for this request and for the requests that are already waiting. The request's
// cost is given in milliunits.
func (bs *Buckets) Borrow(
	sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, cost int64, t rule.Instant,
	w *table.Waiter, out *wire.Outbox,
) {
	if w.MayAsk() {
		bs.askLenders(sh, v, b, &c.Rule, cost-b.Tokens.Content+b.Ask.Waiting, t, out)
		if w.Rounds == 1 && bs.WithinLimit(b, t) {
			bs.refresh(sh, b, &c.Rule, t, out)
		}
	}
	if !bs.WithinLimit(b, t) || !bs.Disabled.Keeps(rule.AwaitProgress) {
		// A request may wait longer while it keeps receiving tokens, as counted in w.Borrowed. Deny this extra time to a client
		// that is over its limit.
		w.Borrowed = 0
	}
}

// tokensElsewhere reports whether the peers are estimated to hold enough tokens for this request and all waiting requests. The
// cost is in milliunits.
//
// A node that has lost the peers' tokens to a competing node stops borrowing for a while (see contest.go). The result is then
// false, unless the parameter begun is true, which means that the request has already begun to borrow. Such a request has drained
// the peers itself, and must not mistake that for competition. A client that has waited for its Retry-After is not held back
// either.
func (bs *Buckets) tokensElsewhere(
	v *roster.View, b *table.Bucket, rl *rule.Rule, cost int64, begun bool, t rule.Instant,
) bool {
	ps := bs.Governing(v, t)
	if ps == nil || ps.Roster() == nil || b.Tokens == nil {
		return false
	}
	need := cost + b.Ask.Waiting - b.Tokens.Content
	var buf [maxAsks]lender
	_, sum := bs.lenders(b, ps.Roster(), rl, t, buf[:0])
	unclaimed := bs.unclaimed(b, ps)
	reachable := sum + unclaimed
	if reachable > 0 { // Otherwise no peer would be asked, and the request would only wait for this node's own refill.
		reachable += bs.awaitedRounding(b, ps.Roster(), t)
	}
	if reachable < need {
		return false
	}
	if need <= unclaimed || begun {
		return true
	}
	return !yields(b.Tokens, rl, cost, need, sum, b.Span.Nanos(), t.Mono) || bs.WithinLimit(b, t)
}

// askLenders asks peers for loans. The parameter need is the number of milliunits that this node lacks. Amounts that it has
// already asked for, and still awaits, are not asked for again. If the peers do not seem to hold enough, askLenders also asks
// those that last reported no tokens.
func (bs *Buckets) askLenders(
	sh *table.Shard, v *roster.View, b *table.Bucket, rl *rule.Rule, need int64, t rule.Instant, out *wire.Outbox,
) {
	ps := bs.Governing(v, t)
	if ps == nil || ps.Roster() == nil {
		return
	}
	r, tr := ps.Roster(), b.Tokens.EnsureLoans()
	for i := range tr.Peers {
		k := &tr.Peers[i]
		switch {
		case k.AskPending(t.Mono):
			need -= k.AskWant
		case t.Mono >= k.AskMono+rule.LeaseNanos:
			// Forget this ask for a loan. Its lease would already have expired, and the ask is too old to show whether the peer
			// responds now.
			k.AskSeq = 0
		case k.AskSeq != 0 && !k.AskSilent:
			k.AskSilent = true
			bs.NoteOverdue(b, k.Peer, t)
		}
	}
	if need <= 0 || len(tr.In) >= maxLeases {
		return
	}
	bs.claimBeforeAsking(b, ps, need, t, out)
	var buf [maxAsks]lender
	best, sum := bs.lenders(b, r, rl, t, buf[:0])
	search := sum < need
	// Let the first peer lend more than is needed, up to half of its tokens. That larger loan must fit in the unfilled part of
	// this node's capacity.
	more := max(b.Tokens.Missing, 0)
	for i := range best {
		want := min(best[i].spare, need)
		bs.askTokens(sh, b, r, best[i].pos, rl, want, more, t, out)
		need -= want
		if need <= 0 {
			return
		}
		more = 0
	}
	if !search {
		return
	}
	for pos, peer := range r.Peers {
		k := peerTokens(tr, peer)
		mayPoll := k != nil && k.AskSeq == 0 && t.Mono-k.AskSent >= table.PollNanos
		if mayPoll && !r.Left(pos) && !bs.Peers.At(peer).Avoid(b.Span, b.Alg, t.Mono) {
			bs.askTokens(sh, b, r, pos, rl, need, 0, t, out)
		}
	}
}

// refresh asks each likely lender for one milliunit, in order to learn from the answer how much the lender holds. Borrow calls it
// if a request's first asks did not bring enough.
func (bs *Buckets) refresh(sh *table.Shard, b *table.Bucket, rl *rule.Rule, t rule.Instant, out *wire.Outbox) {
	r := bs.Phases.Load().Roster()
	if r == nil {
		return
	}
	var buf [maxAsks]lender
	best, _ := bs.lenders(b, r, rl, t, buf[:0])
	for _, c := range best {
		if k := peerTokensOf(b.Tokens, r.Peers[c.pos]); k == nil || t.Mono-k.AskSent > table.StaleNanos {
			bs.askTokens(sh, b, r, c.pos, rl, 1, 0, t, out)
		}
	}
}

// askTokens queues a packet that asks the peer at roster position pos for a loan. The parameter want is the amount needed. The
// parameter more is the size of a larger loan that this node would also accept. Both are in milliunits.
//
// If an unanswered ask is repeated within half a second, it keeps its sequence number, so that the peer does not lend twice.
func (bs *Buckets) askTokens(
	sh *table.Shard, b *table.Bucket, r *roster.Version, pos int, rl *rule.Rule, want, more int64,
	t rule.Instant, out *wire.Outbox,
) {
	peer := r.Peers[pos]
	k := EnsurePeer(b.Tokens.EnsureLoans(), peer)
	now := max(t.Mono, b.Tokens.At)
	if k.AskSeq == 0 || now >= k.AskMono+rule.LeaseNanos/2 {
		k.Replaced = max(k.Replaced, k.AskSeq)
		k.AskSeq = bs.Seq.Add(1)
		k.AskMono = now // A repetition keeps this time, so that the lease does not end later here than on the donor.
	}
	k.AskSent = t.Mono
	k.AskWant = want
	k.AskSilent = false
	sh.Stats.Asks++
	m := wire.LeaseAsk{
		Receiver: r.Hashes[pos], TokenName: withTenant(wire.TokenName{ID: b.ID, Rule: *rl}, b),
		Ask: k.AskSeq, Want: want, More: more, Content: b.Tokens.Content,
	}
	h := bs.Header(wire.TypeLeaseAsk, t)
	out.Add(peer, func(buf []byte) []byte { return wire.AppendLeaseAsk(buf, h, &m) })
}

// borrowAhead borrows tokens when less than an eighth of this node's capacity is left, so that no request has to wait. It does
// nothing if the capacity is below table.AheadShare tokens.
func (bs *Buckets) borrowAhead(
	sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, t rule.Instant, out *wire.Outbox,
) {
	tk := b.Tokens
	if b.Overflow || c.Rule.Limit == 0 || t.Mono < b.Ask.BackoffUntil {
		return
	}
	ps := bs.Governing(v, t)
	if ps == nil || ps.Roster() == nil {
		return
	}
	capacity := tk.Content + tk.Missing
	if capacity < table.AheadShare*rule.Unit || tk.Content >= capacity/table.AheadDivisor {
		return
	}
	b.Ask.BackoffUntil = t.Mono + table.AheadNanos
	want := capacity / table.AheadDivisor
	var buf [maxAsks]lender
	if _, sum := bs.lenders(b, ps.Roster(), &c.Rule, t, buf[:0]); sum >= want {
		bs.askLenders(sh, v, b, &c.Rule, want, t, out)
	}
}
