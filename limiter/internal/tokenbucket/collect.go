package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// A node may have spent more than its share of a lowered burst, while its peers' shares are full. For example, 20 of 60 tokens are
// spent at one of three nodes, and the burst falls to 10. One bucket would be empty then. So the node collects the excess: it
// borrows the peers' tokens with the ask that announces the rule, and lowers Tokens.Highest with them. A higher burst brings them back.
//
// A peer that learns the rule first admits only what the reports leave, until the node has had time to collect.

// collectNanos is how long a collection lasts. What the peers have not lent by then is forgiven, so that it takes no later refill.
const collectNanos = rule.LeaseNanos / 4

// overspent is what the nodes have spent beyond their shares of a lowered burst, in milliunits.
type overspent struct{ own, peers int64 }

// excessUnder returns the excess under a lower burst at the monotonic time now. Call it before lowerBurst.
func excessUnder(b *table.Bucket, ps *roster.Phases, limit, burst, now int64) (e overspent) {
	tk, r, p := b.Tokens, ps.Roster(), ps.At(b.Tokens.At)
	if r == nil || len(r.Peers) == 1 {
		return e
	}
	old := tokenName(b).Rule
	for pos, peer := range r.Peers {
		if pos != r.Self && !r.Left(pos) {
			spent := peerBurst(b, r, pos, tk.Burst) - expected(b, r, pos, peerTokensOf(tk, peer), &old, now)
			e.peers += max(spent-peerBurst(b, r, pos, burst), 0)
		}
	}
	// The burst is lowered as of the last refill. What the peers would have regained since then is not collected.
	share := ownBurst(b, p, burst)
	regained := rule.MulFloor(now-tk.At, max(limit*rule.Unit-ownRate(b, p, limit), 0), b.Span.Nanos())
	e.own = max(min(tk.Missing-share, burst*rule.Unit-share)-regained, 0)
	return e
}

// beginCollection notes an excess in b, which has its new rule now.
func beginCollection(b *table.Bucket, ps *roster.Phases, e overspent) {
	if e == (overspent{}) {
		return
	}
	tk, rl := b.Tokens, tokenName(b).Rule
	c := table.Collection{Due: e.own, Left: rule.Forever, Until: tk.At + collectNanos}
	if e.peers > 0 {
		c.Left = max(tk.Content+HeldElsewhere(b, ps, &rl, tk.At)-e.peers-e.own, 0)
	}
	tk.EnsureLoans().Collection = c
}

// collection returns the running collection of tk, or nil.
func collection(tk *table.Tokens) *table.Collection {
	if tk == nil || tk.Loans == nil || tk.At >= tk.Loans.Collection.Until {
		return nil
	}
	return &tk.Loans.Collection
}

// awaitsCollection reports whether a peer will collect the tokens that a cost needs.
func awaitsCollection(tk *table.Tokens, milliunits int64) bool {
	c := collection(tk)
	return c != nil && milliunits > c.Left
}

// dueFromPeers returns the milliunits that this node still collects.
func dueFromPeers(tk *table.Tokens) int64 {
	if c := collection(tk); c != nil {
		return c.Due
	}
	return 0
}

// collect pays the excess with the tokens that b has just borrowed.
func (bs *Buckets) collect(b *table.Bucket) {
	tk, due := b.Tokens, dueFromPeers(b.Tokens)
	if due == 0 {
		return
	}
	p := bs.Phases.Load().At(tk.At)
	top := ownBurst(b, p, tk.Highest)
	highest := burstWithShare(b, p, top-min(tk.Content, due), tk.Burst, tk.Highest)
	paid := top - ownBurst(b, p, highest)
	spend(tk, paid)
	tk.Missing += paid
	lowerHighest(tk, highest)
	tk.Loans.Collection.Due -= paid
}
