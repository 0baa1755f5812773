package tokenbucket

import (
	"cmp"
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// This file decides when a node claims the refill that its peers spill (see spill.go).
//
// A bucket that lacks only a token and a fiftieth of its burst is left alone, so a bucket that is little used costs nothing. If it
// lacks more, each node whose share is not full lists the bucket, and claims at intervals until its share is full. A claim covers
// the time since the previous one. So a claim that comes late, because the node has many to send, delays the refill but loses little.

const (
	// maxClaims bounds the listed buckets of a shard. In further buckets, this node refills only at its own rate.
	maxClaims = 512
	// fewClaims is the most listed buckets of a shard for which the node claims at short intervals (see claimInterval).
	fewClaims = 2
	// claimBudget bounds the work of one Tick. Each visit of a bucket counts 1, and so does each peer from which it claims.
	claimBudget = 384
	// claimNanosPerNode, multiplied by the number of nodes, is the shortest interval between two claims for a bucket. It bounds
	// the packets that one bucket can cause.
	claimNanosPerNode = int64(2e6)
	// pauseNanos is the time without a request after which Try notes the free room before it spends.
	pauseNanos = int64(5e6)
)

// room describes free room in this node's share of a bucket: until − Tokens.Filled milliunits have been free since the monotonic
// time "since".
type room struct{ until, since int64 }

// claim is a bucket for which this node claims spilled refill. Its times are monotonic.
type claim struct {
	id     rule.BucketID
	tenant rule.Tenant
	window int64 // the length of the bucket's window in seconds
	birth  int64 // the bucket's serial number
	room   room  // the room that the next claim names
	sent   int64 // when the previous claim was sent
	paid   int64 // when the latest claim that a peer has answered was sent
	due    int64 // when the next claim is due
}

// claimList holds the claims of one shard. The shard's lock guards it.
type claimList struct {
	list      []claim
	index     map[rule.BucketID]int // the position of each bucket in list
	perTenant map[rule.Tenant]int   // the number of each tenant's buckets in list
	cursor    int                   // the position at which the next visit starts, so that every bucket gets its turn
}

// addressedClaim is a claim that is ready to be sent to a peer.
type addressedClaim struct {
	peer  uint16
	entry wire.RefillEntry
}

// find returns the claim for the bucket with the given ID, or nil.
func (l *claimList) find(id *rule.BucketID) *claim {
	if i, ok := l.index[*id]; ok {
		return &l.list[i]
	}
	return nil
}

// remove deletes the claim at position i, and moves the last claim there.
func (l *claimList) remove(i int) {
	last, tenant := len(l.list)-1, l.list[i].tenant
	l.perTenant[tenant]--
	if l.perTenant[tenant] == 0 {
		delete(l.perTenant, tenant)
	}
	l.index[l.list[last].id] = i
	delete(l.index, l.list[i].id)
	l.list[i] = l.list[last]
	l.list = l.list[:last]
	if last == 0 && cap(l.list) > 4*fewClaims {
		*l = claimList{} // Release the memory that a busy time has left.
	}
}

// mayClaim reports whether this node may claim refill for b: its share is not full, and it has peers.
func (bs *Buckets) mayClaim(b *table.Bucket, ps *roster.Phases) bool {
	if b.Tokens.Missing == 0 || b.Overflow || b.Tokens.Limit == 0 || !bs.Disabled.Keeps(rule.ClaimSpill) {
		return false
	}
	r := ps.Roster()
	return r != nil && len(r.Peers) > 1
}

// minorLack returns the most milliunits that a bucket may lack without causing claims.
func minorLack(tk *table.Tokens) int64 { return rule.Unit + tk.Burst*rule.Unit/50 }

// claimInterval returns the nanoseconds between two claims for b. The cluster lags behind an ideal bucket by the refill of that
// time: a hundredth of the burst, or a tenth of a token if that is more. A node that has many claims sends them less often.
func (l *claimList) claimInterval(b *table.Bucket, r *roster.Version) int64 {
	tk := b.Tokens
	step := max(tk.Burst*rule.Unit/100, rule.Unit/10)
	if len(l.list) > fewClaims {
		step = max(tk.Burst*rule.Unit/50, rule.Unit/2)
	}
	return max(NanosUntil(step, 0, tk.Limit*rule.Unit, b.Span.Nanos()), claimNanosPerNode*int64(len(r.Peers)))
}

// freeRoom returns all the room that the share had at its last refill. Room grows only when tokens are spent or lent, when a
// phase begins, or when the rule changes. A change of the rule moves tk.SpentAt. If nothing is spent, only tk.Inexact shows it.
func freeRoom(tk *table.Tokens, ps *roster.Phases) room {
	grown := ps.List[len(ps.List)-1].Mono
	switch {
	case tk.Spent: // Loans can prolong tk.Inexact without end, so it must not stop the claims of a bucket in use.
		grown = max(grown, tk.SpentAt)
	case tk.Inexact():
		grown = tk.At
	}
	return room{until: tk.Filled + tk.Missing, since: min(tk.At, grown)}
}

// chooseRoom lets c name b's present room, if the peers can have spilled more for it than for the room that c names.
func (c *claim) chooseRoom(b *table.Bucket, ps *roster.Phases) {
	tk := b.Tokens
	worth := func(r room) int64 {
		return min(r.until-tk.Filled, rule.MulFloor(max(tk.At-r.since, 0), tk.Limit*rule.Unit, b.Span.Nanos()))
	}
	if present := freeRoom(tk, ps); c.birth != tk.Birth || worth(present) >= worth(c.room) {
		c.birth = tk.Birth
		c.room = present
	}
}

// lackElsewhere estimates the milliunits that the peers' shares of b lack to be full at the monotonic time mono.
func lackElsewhere(b *table.Bucket, r *roster.Version, mono int64) (sum int64) {
	if b.Tokens.Loans == nil {
		return 0
	}
	for pos := range r.Peers {
		if pos != r.Self && !r.Left(pos) {
			sum += lackOf(b, r, pos, mono)
		}
	}
	return sum
}

// lackOf estimates the milliunits that the peer at roster position pos lacks to be full. It ignores errors of rounding.
func lackOf(b *table.Bucket, r *roster.Version, pos int, mono int64) int64 {
	rl := tokenName(b).Rule
	lack := peerBurst(b, r, pos, rl.Burst) - expected(b, r, pos, peerTokensOf(b.Tokens, r.Peers[pos]), &rl, mono)
	if lack <= int64(r.Size) {
		return 0
	}
	return lack
}

// watch lists b for claims if the cluster lacks more than a little of it. It is called after a change of b here or on a peer. It
// does not modify b, which may be a copy of a packed bucket.
func (bs *Buckets) watch(b *table.Bucket, ps *roster.Phases, mono int64) {
	if !bs.mayClaim(b, ps) {
		return
	}
	l := &bs.claims[rule.ShardOf(&b.ID)]
	if c := l.find(&b.ID); c != nil {
		c.due = min(c.due, mono+l.claimInterval(b, ps.Roster()))
	} else if b.Tokens.Missing+lackElsewhere(b, ps.Roster(), mono) > minorLack(b.Tokens) {
		bs.listClaim(b, ps)
	}
}

// listClaim lists b for claims, and notes its free room. The caller has checked mayClaim. The result is false if the list is full.
func (bs *Buckets) listClaim(b *table.Bucket, ps *roster.Phases) bool {
	l := &bs.claims[rule.ShardOf(&b.ID)]
	if c := l.find(&b.ID); c != nil {
		c.chooseRoom(b, ps)
		return true
	}
	if len(l.list) >= maxClaims {
		// An arbitrary entry most likely belongs to a tenant that has many. It is evicted if that tenant has more entries than b's
		// tenant would have with b.
		i := int(rule.Mix64(rule.LowHash(&b.ID)^uint64(b.Tokens.At)) % maxClaims)
		if l.perTenant[l.list[i].tenant] <= l.perTenant[b.Tenant]+1 {
			return false
		}
		l.remove(i)
	}
	if l.index == nil {
		l.index = map[rule.BucketID]int{}
		l.perTenant = map[rule.Tenant]int{}
	}
	l.perTenant[b.Tenant]++
	free := freeRoom(b.Tokens, ps)
	l.index[b.ID] = len(l.list)
	l.list = append(l.list, claim{
		id: b.ID, tenant: b.Tenant, window: b.Span.Window(), birth: b.Tokens.Birth, room: free,
		sent: free.since, due: free.since + l.claimInterval(b, ps.Roster()),
	})
	return true
}

// makeClaims appends to the slice "to" a claim for each peer whose share of b seems full, and schedules the next claim. The caller
// must have just refilled b, and checked mayClaim.
func (bs *Buckets) makeClaims(to []addressedClaim, c *claim, b *table.Bucket, ps *roster.Phases) []addressedClaim {
	tk, r, first := b.Tokens, ps.Roster(), len(to)
	c.chooseRoom(b, ps)
	free := min(c.room.until-tk.Filled, tk.Missing)
	age := min(tk.At-c.room.since, rule.MaxRefill)
	e := wire.RefillEntry{TokenName: tokenName(b), Birth: tk.Birth, Until: c.room.until, Age: age, Content: tk.Content}
	e.TokenName = withTenant(e.TokenName, b)
	// wait is the time until the first share is full.
	wait := NanosUntil(tk.Missing, 0, max(ownRate(b, ps.At(tk.At), tk.Limit), 1), b.Span.Nanos())
	for pos, peer := range r.Peers {
		if pos == r.Self || r.Left(pos) {
			continue
		}
		lack := lackOf(b, r, pos, tk.At)
		wait = min(wait, NanosUntil(lack, 0, max(peerRate(r, pos, tk.Limit), 1), b.Span.Nanos()))
		// A silent peer would get a part of the claim, and that part would stay unfilled.
		spills := lack == 0 && !bs.Peers.At(peer).Avoid(b.Span, b.Alg, tk.At)
		if spills && free > 0 && age > 0 && uint64(e.Until) <= uint64(wire.MaxRefillNumber) {
			to = append(to, addressedClaim{peer, e})
			if bs.Without.Keeps(rule.RememberClaims) {
				EnsurePeer(tk.EnsureLoans(), peer) // Without an entry, an answer that is overtaken would pass for a duplicate.
			}
			if k := peerTokensOf(tk, peer); k != nil {
				k.ClaimedAt = k.Seq + 1
			}
		}
	}
	for i := first; i < len(to); i++ {
		to[i].entry.Amount = rule.CeilDiv(free, int64(len(to)-first))
	}
	c.room = freeRoom(tk, ps)
	c.sent = tk.At
	c.due = tk.At + wait + bs.claims[rule.ShardOf(&b.ID)].claimInterval(b, r)
	return to
}

// claimBeforeAsking sends b's claims at once if they are overdue. It is called before this node asks for a loan of "need"
// milliunits, because a peer that has lent tokens no longer seems full, and gets no claim.
func (bs *Buckets) claimBeforeAsking(b *table.Bucket, ps *roster.Phases, need int64, t rule.Instant, out *wire.Outbox) {
	tk, l := b.Tokens, &bs.claims[rule.ShardOf(&b.ID)]
	if !bs.mayClaim(b, ps) {
		return
	}
	if keptWhole(ps.Roster(), tk.Burst) || bs.unclaimed(b, ps) > 0 {
		bs.claimWhole(b, ps, t, out)
		return
	}
	if tk.Missing+tk.Content+need <= minorLack(tk) {
		return
	}
	listed := bs.listClaim(b, ps)
	if !listed {
		return
	}
	if c := l.find(&b.ID); tk.At-c.sent >= l.claimInterval(b, ps.Roster()) {
		bs.sendClaims(bs.makeClaims(nil, c, b, ps), t, out)
	}
}

// dueClaims visits the shard's buckets whose claim is due, and appends their claims to the slice "to". It stops visiting when it
// has used up the budget. It drops the buckets that need no more claims, and sets bs.claimSoon if a claim is due soon.
func (bs *Buckets) dueClaims(
	to []addressedClaim, shard int, v *roster.View, t rule.Instant, budget *int,
) []addressedClaim {
	sh, l := &bs.Shards[shard], &bs.claims[shard]
	i := l.cursor
	for left := len(l.list); left > 0 && len(l.list) > 0 && *budget > 0; left-- {
		i %= len(l.list)
		c := &l.list[i]
		if c.due <= t.Mono {
			*budget--
			name := wire.TokenName{ID: c.id, Rule: rule.Rule{Algorithm: rule.TokenBucket, Window: c.window}}
			b, _ := bs.leasedBucket(sh, &name, t)
			ps := bs.Phases.Load()
			current := b != nil && !sh.Left && underCurrentName(bs, v, b, t)
			if current && bs.mayClaim(b, ps) {
				before := len(to)
				to = bs.makeClaims(to, c, b, ps)
				*budget -= len(to) - before
			} else {
				l.remove(i) // Another claim moves to position i, so i must not advance.
				c = nil
			}
			bs.Trim(sh, t.Mono)
		}
		if c != nil {
			if c.due < t.Mono+int64(1e9) && !bs.claimSoon.Load() {
				bs.claimSoon.Store(true)
			}
			i++
		}
	}
	l.cursor = i
	return to
}

// Claiming reports whether the last Tick has found a claim that is due within a second. Tick must not slow down then.
func (bs *Buckets) Claiming() bool { return bs.claimSoon.Load() }

// sendClaims queues the claims in as few packets as possible.
func (bs *Buckets) sendClaims(claims []addressedClaim, t rule.Instant, out *wire.Outbox) {
	slices.SortStableFunc(claims, func(a, b addressedClaim) int { return cmp.Compare(a.peer, b.peer) })
	var buf [wire.MaxRefillEntries]wire.RefillEntry
	for len(claims) > 0 {
		peer := claims[0].peer
		m := wire.RefillMessage{Receiver: bs.Peers.At(peer).Hash, Entries: buf[:0]}
		for ; len(claims) > 0 && claims[0].peer == peer && len(m.Entries) < len(buf); claims = claims[1:] {
			m.Entries = append(m.Entries, claims[0].entry)
		}
		h := bs.Header(wire.TypeRefill, t)
		out.Add(peer, func(buf []byte) []byte { return wire.AppendRefill(buf, h, &m) })
	}
}
