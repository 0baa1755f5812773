package window

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/stamps"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// Stamps never leave their node. Instead, an update of a strict window has two hints: the times of the sender's oldest admission that
// still counts, and of its newest. Peers use them for Remaining, for Retry-After, and to choose whom to ask. They give no right to
// spend, so a wrong hint cannot exceed a limit.

// hintOrigin returns the time from which the hints of a report on subwindow n count. It is early enough that no hint is 0.
func hintOrigin(g rule.Grid, n int64) int64 { return g.Begin(g.First(n)) - 1 }

// addHints sets the hints of c, which has this node's counts of b.
func (ws *Windows) addHints(c *wire.Counters, b *table.Bucket) {
	g := b.Grid()
	if g.Tail == 0 || !ws.DisabledStrict.Keeps(rule.SendHints) {
		return
	}
	liveFrom := ws.moment(b, c.N) - g.Length() + 1
	oldest, _ := b.Stamps.From(liveFrom)
	if oldest.Millis >= g.End(c.N) {
		return
	}
	origin, newest := hintOrigin(g, c.N), b.Stamps.Latest()
	c.Oldest = oldest.Millis - origin
	age := c.N - g.At(newest)
	if age < 0 {
		return
	}
	// Only inexact counts can have units without a stamp, which may be newer.
	exact := c.Inexact>>age&1 == 0
	if exact || b.Stamps.Sum(max(g.Begin(c.N-age), liveFrom), newest)*rule.Unit >= c.Subwindows[age].Used {
		c.Newest = newest - origin
	}
}

// localizeHints converts the hints of a peer's report c to this node's clock. Each stays in its subwindow, where its units count.
// That is done once, because the estimate of the peer's clock changes with each packet, and would outdate a headroom.
func (ws *Windows) localizeHints(g rule.Grid, peer uint16, c *wire.Counters) {
	if c.Oldest == 0 {
		return
	}
	g = g.WithTail(true) // only strict windows have hints
	origin := hintOrigin(g, c.N)
	ahead := min(max(ws.Peers.At(peer).Ahead.Load(), -ws.SkewMillis), ws.SkewMillis)
	local := func(hint int64) int64 { return g.Clamp(origin+hint-ahead, g.At(origin+hint)) - origin }
	c.Oldest = local(c.Oldest)
	if c.Newest != 0 {
		c.Newest = local(c.Newest)
	}
}

// peerTail says when the units in a peer's part of a tail expire, by its last report. Times are by this node's clock.
type peerTail struct {
	used, net   int64 // in milliunits
	first, last int64 // no unit expires before first, and all have expired at last
	firstIsSure bool  // true if a unit expires at first
}

// peerTailOf returns the peer's part of the tail of subwindow n.
func peerTailOf(g rule.Grid, k *table.PeerState, n int64) (p peerTail) {
	age := k.N - g.First(n)
	if g.Tail == 0 || age < 0 || age >= int64(k.Ages) {
		return p
	}
	p.used, p.net = k.Subwindows[age].Used, k.Subwindows[age].Net
	if p.used == 0 {
		return p
	}
	p.first, p.last = g.End(n), g.End(n)
	if k.Oldest == 0 {
		return p
	}
	origin := hintOrigin(g, k.N) + g.Length()
	if k.Newest != 0 && origin+k.Newest >= g.Begin(n) {
		p.last = min(p.last, origin+k.Newest)
	}
	p.first = min(origin+k.Oldest, p.last)
	p.firstIsSure = origin+k.Oldest >= g.Begin(n)
	return p
}

// surelyExpired returns the least milliunits that have expired at the time ms.
func (p peerTail) surelyExpired(ms int64) int64 {
	switch {
	case ms >= p.last:
		return p.used
	case ms >= p.first && p.firstIsSure:
		return rule.Unit
	}
	return 0
}

// maybeExpired returns the milliunits that may have expired at the time ms, beyond those that surely have.
func (p peerTail) maybeExpired(ms int64) int64 {
	if ms < p.first-table.AskAgainNanos/1e6 { // a packet's delay makes the peer's clock seem behind
		return 0
	}
	return p.used - p.surelyExpired(ms)
}

// peerUsed returns the milliunits that the peer k has used in the window that ends with subwindow n, unless they have surely expired.
func (ws *Windows) peerUsed(b *table.Bucket, k *table.PeerState, n int64) int64 {
	used, _, _ := k.SumWindow(b.Grid(), n)
	if p := peerTailOf(b.Grid(), k, n); p.used > 0 {
		used -= p.surelyExpired(ws.moment(b, n))
	}
	return used
}

// peerRelief returns the relief that the peer k has gained in subwindow n since its report, if this node asks it now. Its own
// admissions may have expired, and the ask brings it a release.
func (ws *Windows) peerRelief(b *table.Bucket, k *table.PeerState, n int64) int64 {
	p := peerTailOf(b.Grid(), k, n)
	if p.net <= 0 {
		return 0
	}
	return min(p.surelyExpired(ws.moment(b, n))+ws.releasable(ws.tailOf(b, n), k), p.net)
}

// maybeExpired returns the milliunits that usedInWindow counts only because the peers' reports are too old to tell.
func (ws *Windows) maybeExpired(b *table.Bucket, n int64) (sum int64) {
	for i := range b.Peers {
		if p := peerTailOf(b.Grid(), &b.Peers[i], n); p.used > 0 {
			sum += p.maybeExpired(ws.moment(b, n))
		}
	}
	return sum
}

// peersExpired returns how many milliunits of the peers' tails have surely expired at the time ms in subwindow n. The result next is
// when that may change, or the end of n.
func (ws *Windows) peersExpired(v *roster.View, b *table.Bucket, n, ms int64) (sum, next int64) {
	next = b.Grid().End(n)
	for i := range b.Peers {
		p := peerTailOf(b.Grid(), &b.Peers[i], n)
		if p.used == 0 || slices.Contains(v.Leavers, b.Peers[i].Peer) {
			continue
		}
		sum += p.surelyExpired(ms)
		if p.first > ms {
			next = min(next, p.first)
		} else if p.last > ms {
			next = min(next, p.last)
		}
	}
	return sum, next
}

// whenExpired returns the first time in subwindow n at which usedInWindow has fallen by so many milliunits, or the end of n.
func (ws *Windows) whenExpired(v *roster.View, b *table.Bucket, n, amount int64) int64 {
	g := b.Grid()
	if g.Tail == 0 {
		return g.End(n)
	}
	at := ws.moment(b, n)
	own, cursor := stamps.Stamp{Millis: g.End(n)}, stamps.Cursor{}
	if hasOld(b, n) {
		own, cursor = b.Stamps.From(at - g.Length() + 1)
	}
	peers, peersNext := ws.peersExpired(v, b, n, at)
	for amount += peers; amount > peers && at < g.End(n); {
		at = min(own.Millis+g.Length(), peersNext)
		if at == peersNext {
			peers, peersNext = ws.peersExpired(v, b, n, at)
		} else {
			amount -= own.Units * rule.Unit
			own = b.Stamps.Next(&cursor)
		}
	}
	return at
}
