package window

import (
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/stamps"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// A strict sliding window reaches into 17 subwindows. The oldest is its tail. The share rule (spendable.go) counts all 17, but a
// node subtracts its relief from the tail:
//
//	relief = own admissions in the tail that are a window old + releases received − releases given
//
// A node knows the age of its admissions from its stamps. If it has borrowed the units, it has more relief than load in the tail.
// A release passes that surplus to a lender.
//
// Take any span of one window. It lies in 17 subwindows, and one roster divides them. At its last debit there, each node kept its
// load, less its relief, within its share. Transfers cancel out, and all reliefs add up to at most the tail's units that passed
// before the span. So the span holds at most the limit.
//
// A crash, a lost packet or an heir only loses relief. Those units count until the end of their subwindow is a window old.

// coarserGrain is how many times more units a stamp takes without the safeguard rule.FineStamps.
const coarserGrain = 4

// moment returns the time at which a decision in subwindow n of b takes effect. That is the shard's time, not the request's. A
// request that has waited may spend units that expired after its arrival, so it must not be stamped earlier.
func (ws *Windows) moment(b *table.Bucket, n int64) int64 {
	return b.Grid().Clamp(ws.Shards[rule.ShardOf(&b.ID)].MaxMillis, n)
}

// stamp notes the admission of c, which arrived at t, in subwindow n. Stamps begin before the window is strict, so that they are
// complete by then.
func (ws *Windows) stamp(b *table.Bucket, c *rule.Charge, n int64, t rule.Instant) {
	if b.Alg != rule.SlidingWindow {
		return
	}
	s, grain := stamps.Stamp{Millis: ws.moment(b, n), Units: c.Cost}, stamps.Grain(b.Limit)
	if !ws.DisabledStrict.Keeps(rule.StampDecisions) {
		s.Millis = t.Millis
	}
	if !ws.DisabledStrict.Keeps(rule.FineStamps) {
		grain *= coarserGrain
	}
	rule.TicketOf(c).Millis = s.Millis
	b.Stamps.Add(b.Grid(), n, s, grain)
}

// unstamp takes the refund of c out of its stamp in w. It reports false if w takes no refund.
func (ws *Windows) unstamp(b *table.Bucket, w *table.Subwindow, c *rule.Charge) bool {
	released := slices.ContainsFunc(w.Transfers, wire.TransferCounter.IsGivenRelease)
	if released && ws.DisabledStrict.Keeps(rule.NoRefundAfterRelease) {
		return false // the lender would get the units twice: as a release, and as an unused loan
	}
	if ws.DisabledStrict.Keeps(rule.RefundUnstamps) {
		b.Stamps.Remove(rule.TicketOf(c).Millis, b.Grid().End(w.N)-1, c.Cost)
	}
	return true
}

// tail describes this node's part of a window's tail. Amounts are in milliunits.
type tail struct {
	*table.Subwindow       // nil if the window has no tail, or if the node has no counters there
	expired          int64 // the part of Used that is a window old
	relief           int64 // the part of the net that no longer counts
	surplus          int64 // the further relief, which only the lenders can use
}

// hasOld reports whether b may have stamps that are a window old in subwindow n. Most buckets have none, and reading their stamps
// would cost a cache miss.
func hasOld(b *table.Bucket, n int64) bool {
	return b.Alg == rule.SlidingWindow && len(b.Subwindows) > 0 && b.Subwindows[0].N <= n-rule.SlidingSubwindows
}

// tailOf returns the tail of the window that ends with subwindow n.
func (ws *Windows) tailOf(b *table.Bucket, n int64) tail {
	if !b.Strict || !hasOld(b, n) {
		return tail{}
	}
	return tailAt(b, n, ws.moment(b, n))
}

// tailAt is like tailOf, for the time ms in subwindow n of a strict window.
func tailAt(b *table.Bucket, n, ms int64) tail {
	g := b.Grid()
	tl := tail{Subwindow: b.Find(g.First(n))}
	if tl.Subwindow == nil {
		return tl
	}
	tl.expired = b.Stamps.Sum(g.Begin(tl.N), ms-g.Length()) * rule.Unit
	all := tl.expired
	for _, c := range tl.Transfers {
		if c.IsGivenRelease() {
			all -= c.Value
		} else if c.Kind == wire.TransferRelease {
			all += c.Value
		}
	}
	tl.expired = min(tl.expired, tl.Used)
	tl.relief = max(min(all, tl.Net()), 0)
	tl.surplus = max(all-tl.relief, 0)
	return tl
}

// releasable returns the milliunits of the tail tl that this node can release to the peer k now.
func (ws *Windows) releasable(tl tail, k *table.PeerState) int64 {
	if tl.surplus == 0 || !ws.DisabledStrict.Keeps(rule.SendReleases) {
		return 0
	}
	lent := owed(tl.Subwindow, k.Peer)
	if age := k.N - tl.N; age >= 0 && age < int64(k.Ages) && !knowsLenders(tl.Subwindow) {
		lent = max(lent, k.Subwindows[age].Net-k.Subwindows[age].Used) // a wrong guess only wastes relief
	}
	return max(min(tl.surplus, lent), 0)
}

// knowsLenders reports whether w has the transfer counters of all that it has received. It does not after a restart.
func knowsLenders(w *table.Subwindow) bool {
	unknown := w.Received
	for _, c := range w.Transfers {
		if c.Kind == table.TransferLoan && !c.Out {
			unknown -= c.Value
		}
	}
	return unknown <= 0
}

// release releases what it can of the tail of subwindow n to the process inc of the peer k. It returns the total so far, and whether
// the total has risen.
func (ws *Windows) release(
	sh *table.Shard, b *table.Bucket, n int64, k *table.PeerState, inc uint64,
) (total wire.TransferCounter, risen bool) {
	tl := ws.tailOf(b, n)
	total = wire.TransferCounter{Peer: k.Peer, Inc: inc, Kind: wire.TransferRelease, Out: true}
	// If the node has left, a stand-in may have its stamps, and release the same units.
	if amount := ws.releasable(tl, k); amount > 0 && inc != 0 && !sh.Left {
		risen = tl.AddTransfer(total, amount) != nil
	}
	total.Value = tl.Transferred(total)
	return total, risen
}

// releaseAll sends all lenders their releases of the tail of subwindow n. A peer's search needs them.
func (ws *Windows) releaseAll(sh *table.Shard, b *table.Bucket, n int64, t rule.Instant, out *wire.Outbox) {
	for i := range b.Peers {
		k := &b.Peers[i]
		total, risen := ws.release(sh, b, n, k, ws.Peers.At(k.Peer).Inc.Load())
		if risen {
			ws.sendTransfers(b, k.Peer, []wire.Transfer{{N: b.Grid().First(n), TransferCounter: total}}, t, out)
		}
	}
}

// creditRelease books the total that a peer has released of subwindow x.N. Like a loan, a repeated total adds nothing.
func (ws *Windows) creditRelease(sh *table.Shard, b *table.Bucket, x wire.Transfer) {
	w := b.Find(x.N)
	more := x.Value - w.Transferred(x.TransferCounter)
	if w == nil || more <= 0 || ws.LacksTotal(b, x.N, x.TransferCounter) {
		return
	}
	w.AddTransfer(x.TransferCounter, more)
	sh.MarkDirty(b, b.Limit, w)
	b.Ask.FailedSearches, b.Ask.SearchFrom = 0, 0
	b.Wake()
}
