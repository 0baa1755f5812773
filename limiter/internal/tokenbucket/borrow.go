package tokenbucket

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// Loans of tokens. An asker says what it lacks and what more it could hold; the donor debits itself and answers with a lease.
// The receiver spends it, or keeps it in its own room, and then says that the lease is over, so that the donor can fill up
// again; if that word is lost, the lease ends by itself.
//
// A lease never ends later for its receiver than for its donor: the receiver counts from its ask, and the donor from its
// answer. A repeated ask keeps its name, so it gets the same lease, and the receiver takes that lease once. The rate is not
// lent, because a client that moves to another node would leave it unused for the whole lease.

const (
	// maxAsks bounds the peers that are asked at once; the parts of a token may lie on many.
	maxAsks   = 24
	maxLeases = 1024
	// denyTokensNanos is how long a peer that had nothing is left alone, doubled by each further time up to the second.
	denyTokensNanos, denyTokensMaxNanos = int64(10e6), int64(80e6)
)

// level is what is known of peer; nil for nothing. levels is in the order of peers, because in large clusters one decision
// looks at all of them.
func level(tr *table.TokenLoans, peer uint16) *table.Level {
	if i := levelAt(tr, peer); i < len(tr.Levels) && tr.Levels[i].Peer == peer {
		return &tr.Levels[i]
	}
	return nil
}

func levelAt(tr *table.TokenLoans, peer uint16) int {
	lo, hi := 0, len(tr.Levels)
	for lo < hi {
		if mid := (lo + hi) / 2; tr.Levels[mid].Peer < peer {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

func EnsureLevel(tr *table.TokenLoans, peer uint16) *table.Level {
	if k := level(tr, peer); k != nil {
		return k
	}
	i := levelAt(tr, peer)
	tr.Levels = slices.Insert(tr.Levels, i, table.Level{Peer: peer})
	return &tr.Levels[i]
}

// portionOf is the part of units of the node at pos, rounded up: good enough for what others are believed to hold.
func portionOf(r *roster.Version, pos int, units int64) int64 {
	n, slots := int64(r.Size), int64(1)
	if r.Holds != nil {
		slots = int64(len(r.Holds[pos]))
	}
	return (units*rule.Unit + n - 1) / n * slots
}

// expected is what the peer at pos holds by now, by what k says of it: nil for one that never spoke of the bucket, which has
// spent nothing as far as anyone knows.
func expected(b *table.Bucket, r *roster.Version, pos int, k *table.Level, rl *rule.Rule, mono int64) int64 {
	if rl.Limit == 0 {
		return 0
	}
	most := portionOf(r, pos, rl.Burst)
	if k == nil || k.Seq == 0 {
		return most
	}
	tk := table.Tokens{Content: min(k.Content, most)}
	accrue(&tk, mono-k.Heard, portionOf(r, pos, rl.Limit), b.Span.Nanos(), most)
	return tk.Content
}

// expectedAtMost is expected, rounded up: news leaves out the grain that is accruing, and relayed news is late.
func expectedAtMost(b *table.Bucket, r *roster.Version, pos int, k *table.Level, rl *rule.Rule, mono int64) int64 {
	if len(r.Peers) > MaxDirectPeers+1 && k != nil && mono-k.Heard > table.StaleNanos {
		mono += 2 * int64(rule.DefaultGossipInterval)
	}
	has := expected(b, r, pos, k, rl, mono)
	return min(has+int64(rule.Bit(has > 0)), portionOf(r, pos, rl.Burst))
}

// HeldElsewhere is what all peers together are believed to hold.
func HeldElsewhere(bs *Buckets, b *table.Bucket, ps *roster.Phases, rl *rule.Rule, mono int64) (sum int64) {
	r := ps.Roster()
	if r == nil || b.Overflow {
		return 0
	}
	for pos, peer := range r.Peers {
		if pos != r.Self && !r.Left(pos) {
			sum += expected(b, r, pos, levelOf(b.Tokens, peer), rl, mono)
		}
	}
	return sum
}

func levelOf(tk *table.Tokens, peer uint16) *table.Level {
	if tk.Loans == nil {
		return nil
	}
	return level(tk.Loans, peer)
}

// forgettable reports whether all peers are believed to be full, so that nothing known of them is worth keeping.
func forgettable(bs *Buckets, b *table.Bucket, ps *roster.Phases) bool {
	tk := b.Tokens
	r := ps.Roster()
	if tk.Loans.Listed {
		return false
	}
	for i := range tk.Loans.Levels {
		k := &tk.Loans.Levels[i]
		if k.AskSeq != 0 && tk.At < k.AskMono+rule.LeaseNanos {
			return false
		}
		pos := r.Position(k.Peer)
		if k.Seq == 0 || tk.Limit == 0 || pos < 0 {
			continue
		}
		rl := rule.Rule{Limit: tk.Limit, Burst: tk.Burst}
		if expected(b, r, pos, k, &rl, tk.At) < portionOf(r, pos, tk.Burst) {
			return false
		}
	}
	return true
}

// lender is a peer that may be asked.
type lender struct {
	pos   int
	spare int64
	tie   uint64
}

// lenders lists those that are believed to spare most, at most maxAsks of them, and what all together spare. A peer whose
// answer is awaited is not listed, but counts.
func (bs *Buckets) lenders(b *table.Bucket, r *roster.Version, rl *rule.Rule, t rule.Instant, best []lender) (_ []lender, sum int64) {
	keeping, now := bs.WithinLimit(b, t), max(t.Mono, b.Tokens.At)
	for pos, peer := range r.Peers {
		if pos == r.Self || r.Left(pos) {
			continue
		}
		k := levelOf(b.Tokens, peer)
		spare := expected(b, r, pos, k, rl, now)
		if keeping {
			spare = expectedAtMost(b, r, pos, k, rl, now)
		}
		if k != nil && k.AskPending(t.Mono) {
			sum += max(k.AskWant, spare*int64(rule.Bit(keeping)))
			continue
		}
		if k != nil && t.Mono < k.BackoffUntil || bs.Peers.At(peer).Suspect(t.Mono) {
			continue
		}
		if k != nil && k.AskSeq != 0 && t.Mono < k.AskMono+rule.LeaseNanos/2 {
			spare = max(spare, k.AskWant) // the answer may have been lost: it is given again
		}
		if spare == 0 {
			continue
		}
		sum += spare
		c := lender{pos, spare, rule.Mix64(rule.LowHash(&b.ID) ^ r.Hashes[pos] ^ bs.SelfHash)}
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

func (c *lender) before(d *lender) bool {
	return c.spare > d.spare || c.spare == d.spare && c.tie < d.tie
}

// MayBorrow reports whether peers are believed to hold what b lacks of cost grains. w may be nil.
func (bs *Buckets) MayBorrow(_ *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, cost int64, t rule.Instant, w *table.Waiter) bool {
	begun := w != nil && w.Waited
	return begun && b.Tokens != nil && bs.WithinLimit(b, t) || bs.tokensElsewhere(v, b, &c.Rule, cost, begun, t)
}

// Borrow asks peers for what b lacks of cost grains and of the requests that wait already.
func (bs *Buckets) Borrow(sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, cost int64, t rule.Instant, w *table.Waiter, out *wire.Outbox) {
	if w.MayAsk() {
		bs.askLenders(sh, v, b, &c.Rule, cost-b.Tokens.Content+b.Ask.Waiting, t, out)
		if w.Rounds == 1 && bs.WithinLimit(b, t) {
			bs.refresh(sh, b, &c.Rule, t, out)
		}
	}
	if !bs.WithinLimit(b, t) || bs.Disabled&rule.AwaitProgress != 0 {
		w.Borrowed = 0 // only a client that keeps its limit waits on
	}
}

// tokensElsewhere reports whether the peers are believed to have what b lacks of units, and of what waits for it already.
// A request that has begun to gather does not yield: its own asks make the peers look poorer.
func (bs *Buckets) tokensElsewhere(v *roster.View, b *table.Bucket, rl *rule.Rule, units int64, begun bool, t rule.Instant) bool {
	ps := bs.Governing(v, t)
	if ps == nil || ps.Roster() == nil || b.Tokens == nil {
		return false
	}
	need := units + b.Ask.Waiting - b.Tokens.Content
	var room [maxAsks]lender
	_, sum := bs.lenders(b, ps.Roster(), rl, t, room[:0])
	return sum >= need && (need <= 0 || begun || !yields(b.Tokens, rl, units, need, sum, b.Span.Nanos(), t.Mono))
}

// askLenders asks for what is lacking beyond what asks that run are for.
func (bs *Buckets) askLenders(sh *table.Shard, v *roster.View, b *table.Bucket, rl *rule.Rule, need int64, t rule.Instant, out *wire.Outbox) {
	ps := bs.Governing(v, t)
	if ps == nil || ps.Roster() == nil {
		return
	}
	r, tr := ps.Roster(), b.Tokens.EnsureLoans()
	for i := range tr.Levels {
		k := &tr.Levels[i]
		switch {
		case k.AskPending(t.Mono):
			need -= k.AskWant
		case t.Mono >= k.AskMono+rule.LeaseNanos:
			k.AskSeq = 0 // nothing that comes of it would count any more, and it says nothing of the peer now
		case k.AskSeq != 0 && !k.AskSilent:
			k.AskSilent = true
			bs.Overdue(b, k.Peer, t)
		}
	}
	if need <= 0 || len(tr.In) >= maxLeases {
		return
	}
	var buf [maxAsks]lender
	best, sum := bs.lenders(b, r, rl, t, buf[:0])
	search := sum < need
	// Half of what a donor has may come along, as far as it finds room here.
	more := max(b.Tokens.Missing, 0)
	for i := range best {
		want := min(best[i].spare, need)
		bs.askTokens(sh, b, r, best[i].pos, rl, want, more, t, out)
		if need -= want; need <= 0 {
			return
		}
		more = 0
	}
	for pos, peer := range r.Peers {
		k := level(tr, peer)
		if search && k != nil && k.AskSeq == 0 && t.Mono-k.AskSent >= table.PollNanos && !r.Left(pos) && !bs.Peers.At(peer).Suspect(t.Mono) {
			bs.askTokens(sh, b, r, pos, rl, need, 0, t, out)
		}
	}
}

// refresh asks the likely lenders for a grain each, to learn what they hold. It is for a request whose first asks did not do.
func (bs *Buckets) refresh(sh *table.Shard, b *table.Bucket, rl *rule.Rule, t rule.Instant, out *wire.Outbox) {
	r := bs.Phases.Load().Roster()
	if r == nil {
		return
	}
	var buf [maxAsks]lender
	best, _ := bs.lenders(b, r, rl, t, buf[:0])
	for _, c := range best {
		if k := levelOf(b.Tokens, r.Peers[c.pos]); k == nil || t.Mono-k.AskSent > table.StaleNanos {
			bs.askTokens(sh, b, r, c.pos, rl, 1, 0, t, out)
		}
	}
}

func (bs *Buckets) askTokens(sh *table.Shard, b *table.Bucket, r *roster.Version, pos int, rl *rule.Rule, want, more int64, t rule.Instant, out *wire.Outbox) {
	peer := r.Peers[pos]
	k := EnsureLevel(b.Tokens.EnsureLoans(), peer)
	now := max(t.Mono, b.Tokens.At)
	if k.AskSeq == 0 || now >= k.AskMono+rule.LeaseNanos/2 {
		k.Replaced, k.AskSeq, k.AskMono = max(k.Replaced, k.AskSeq), bs.Seq.Add(1), now
	}
	k.AskSent, k.AskWant, k.AskSilent = t.Mono, want, false
	sh.Stats.Asks++
	m := wire.LeaseAsk{
		Receiver: r.Hashes[pos], TokenName: wire.TokenName{ID: b.ID, Rule: *rl}, Ask: k.AskSeq, Want: want, More: more, Content: b.Tokens.Content,
	}
	h := bs.Header(wire.TypeLeaseAsk, t)
	out.Add(peer, func(buf []byte) []byte { return wire.AppendLeaseAsk(buf, h, &m) })
}

// borrowAhead asks before a large part is gone, so that no request has to wait.
func (bs *Buckets) borrowAhead(sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, t rule.Instant, out *wire.Outbox) {
	tk := b.Tokens
	if b.Overflow || c.Rule.Limit == 0 || t.Mono < b.Ask.BackoffUntil {
		return
	}
	ps := bs.Governing(v, t)
	if ps == nil || ps.Roster() == nil {
		return
	}
	full := tk.Content + tk.Missing
	if full < table.AheadShare*rule.Unit || tk.Content >= full/8 {
		return
	}
	b.Ask.BackoffUntil = t.Mono + table.AheadNanos
	want := full / 8
	var room [maxAsks]lender
	if _, sum := bs.lenders(b, ps.Roster(), &c.Rule, t, room[:0]); sum >= want {
		bs.askLenders(sh, v, b, &c.Rule, want, t, out)
	}
}

// markDirty notes that the others do not know what b holds.
func markDirty(sh *table.Shard, b *table.Bucket) {
	if !b.Dirty && !b.Overflow {
		sh.ListDirty(b, table.DirtyTokens)
	}
}

// News in large clusters. Up to MaxDirectPeers other nodes each is told directly. Beyond, the roster falls into segments of
// about √N nodes: a node tells those of its own segment, and one node of each other segment, another one each time,
// which passes it on to its own. So a node sends some 2·√N packets in an interval instead of N, each carries what many
// nodes had to say, and nothing reaches a node twice. What is lost on the way is made good by the next change.
//
// Each group names its origin, incarnation and sequence, so the order of arrival does not matter. While the roster changes, an
// entry may be missed or arrive twice; both are harmless. Random relays would have to deliver each entry several times to reach
// all nodes. TestLedger_Scale_Long and TestRelay_BytesGrowLinearly_Long measure the traffic of up to 200 nodes.
const MaxDirectPeers = 16
