package ledger

import (
	"sync/atomic"
	"time"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/tokenbucket"
	"sluice/limiter/internal/wire"
)

// A quick client reaches the next node long before the next gossip round does. So a request announces its bucket, and the gossip
// goroutine sends that bucket's update at once, in an extra round. The request does not wait for it. The bucket stays dirty, so the
// regular round repeats the update, and an extra round that is lost or left out costs only time.
//
// Three things bound the extra rounds: the budgets in this file, the bytes that the regular rounds leave over, and each peer's
// roster.Pacer. Clusters that relay their updates have no extra rounds.

const (
	// nearRequests is the number of requests from which a bucket is far from its limit. It is near its limit if Remaining, or this
	// node's own units, pay for fewer. The own units matter because Remaining may be out of date.
	nearRequests = 8
	// farRequests is the number of requests that Remaining must pay for, so that an admission causes no extra round.
	farRequests = 1000
	// bucketBudgets is the number of budgets for single buckets. Buckets share them by hash.
	bucketBudgets = 1024
	// maxAnnounced is the most buckets that wait for an extra round.
	maxAnnounced = 32
	// budgetPeers is the number of peers for which a node's budget is stated. With more peers, a round takes more packets, and costs
	// more of the budget.
	budgetPeers = 2
)

// rate is a number of extra rounds a second, with a burst.
type rate struct{ perSecond, burst int64 }

// Near and far buckets have separate budgets, so that the many callers far from their limits cannot crowd out the few near theirs. The
// budget of a bucket keeps one busy caller from using up the node's.
var (
	nearRates = rates{node: rate{perSecond: 150, burst: 400}, bucket: rate{perSecond: 20, burst: 100}}
	farRates  = rates{node: rate{perSecond: 20, burst: 400}, bucket: rate{perSecond: 10, burst: 200}}
)

// rates bounds the extra rounds of the whole node, and those of one bucket.
type rates struct{ node, bucket rate }

// interval returns the nanoseconds in which a budget regains one round.
func (r rate) interval() int64 { return int64(time.Second) / r.perSecond }

// budget counts extra rounds by the generic cell rate algorithm. The zero value is full.
type budget struct {
	fullAt atomic.Int64 // the monotonic time at which the budget is full again
}

// empty reports whether the budget allows no round at the monotonic time mono. It writes nothing, so a flood does not contend for it.
func (b *budget) empty(r rate, mono int64) bool { return b.fullAt.Load()-mono >= r.burst*r.interval() }

// spend takes the given nanoseconds of refill from the budget.
func (b *budget) spend(nanos, mono int64) {
	for {
		old := b.fullAt.Load()
		if b.fullAt.CompareAndSwap(old, max(old, mono)+nanos) {
			return
		}
	}
}

// budgets holds the budgets for the buckets that are near their limits, or for those that are far from them.
type budgets struct {
	node    budget
	buckets [bucketBudgets]budget
}

// extraRounds is the state of the extra rounds.
type extraRounds struct {
	near, far budgets
	announced chan rule.BucketID // the buckets that wait for a round; senders never block
	// windows and tokens are the buffers for the packets. Only the goroutine that calls Gossip uses them.
	windows, tokens []byte
}

// Announced returns the channel of the buckets that need an extra round. The goroutine that calls Gossip passes them to ExtraRound.
func (l *Ledger) Announced() <-chan rule.BucketID { return l.extra.announced }

// announceAdmission announces the buckets of an admitted request. The parameter cached is true if their headroom has paid. The
// caller holds the shards' locks.
func (l *Ledger) announceAdmission(charges []rule.Charge, verdicts []rule.Verdict, cached bool, t rule.Instant) {
	for i := range charges {
		c := &charges[i]
		if verdicts[i].Remaining >= farRequests*c.Cost || !l.Without.Keeps(rule.AnnounceAdmissions) {
			continue
		}
		ticket := rule.TicketOf(c)
		own := ticket.Spare
		if cached {
			own = l.Shards[rule.ShardOf(&ticket.ID)].Find(&ticket.ID).Headroom.Spare
		}
		near := min(verdicts[i].Remaining, own/rule.Unit) < nearRequests*c.Cost
		ticket.Announced = l.announceBucket(&ticket.ID, near, t.Mono)
	}
}

// announceRefusal announces the bucket of a charge whose request has borrowed in vain. The node keeps borrowed tokens that fit into
// its share, and the donors announce only that they lack them.
func (l *Ledger) announceRefusal(c *rule.Charge, t rule.Instant) {
	if c.Rule.Algorithm == rule.TokenBucket && l.Without.Keeps(rule.AnnounceRefusals) {
		l.announceNear(&rule.TicketOf(c).ID, t.Mono)
	}
}

// announceRefund announces the refund of c if the charge was announced. Otherwise the peers would count the charge until the next
// regular round. So the budget pays even if it is empty.
func (l *Ledger) announceRefund(c *rule.Charge) {
	if ticket := rule.TicketOf(c); ticket.Announced {
		l.extra.near.node.fullAt.Add(nearRates.node.interval())
		l.queueAnnounced(&ticket.ID)
	}
}

// announceNear announces a bucket whose units have moved between the nodes.
func (l *Ledger) announceNear(id *rule.BucketID, mono int64) { l.announceBucket(id, true, mono) }

// announceBucket queues a bucket for an extra round if the budgets allow it, and reports whether it did.
func (l *Ledger) announceBucket(id *rule.BucketID, near bool, mono int64) bool {
	of, r := &l.extra.far, &farRates
	if near {
		of, r = &l.extra.near, &nearRates
	}
	own := &of.buckets[rule.Mix64(rule.LowHash(id))%bucketBudgets]
	if of.node.empty(r.node, mono) || own.empty(r.bucket, mono) {
		return false
	}
	peers := otherNodes(l.View.Load())
	if peers < 1 || peers > tokenbucket.MaxDirectPeers {
		return false
	}
	of.node.spend(r.node.interval()*max(peers, budgetPeers)/budgetPeers, mono)
	own.spend(r.bucket.interval(), mono)
	return l.queueAnnounced(id)
}

// queueAnnounced queues a bucket for an extra round, and reports false if the queue is full.
func (l *Ledger) queueAnnounced(id *rule.BucketID) bool {
	select {
	case l.extra.announced <- *id:
		return true
	default:
		return false
	}
}

// otherNodes returns the number of nodes in the newest roster, less one.
func otherNodes(v *roster.View) int64 {
	if len(v.Rosters) == 0 {
		return 0
	}
	return int64(len(v.Rosters[len(v.Rosters)-1].Peers) - 1)
}

// ExtraRound sends the update of the bucket id, which the caller has received from Announced, and those of further announced buckets. It
// sends at most one packet for windows and one for token buckets to each peer. The function send is as for Gossip.
func (l *Ledger) ExtraRound(t rule.Instant, id rule.BucketID, send func(peer uint16, packet []byte)) {
	if l.Relay.own <= 0 {
		return // The regular rounds need all bytes.
	}
	windows := table.UpdatePacket{Kind: wire.TypeUpdates, Buf: l.extra.windows[:0]}
	tokens := table.UpdatePacket{Kind: wire.TypeTokenUpdates, Buf: l.extra.tokens[:0]}
	l.encodeAnnounced(t, &id, &windows, &tokens)
	for len(l.extra.announced) > 0 && windows.HasSpace() && tokens.HasSpace() {
		id = <-l.extra.announced
		l.encodeAnnounced(t, &id, &windows, &tokens)
	}
	l.extra.windows, l.extra.tokens = windows.Buf, tokens.Buf
	to := l.GossipPeers()
	for _, p := range [...]*table.UpdatePacket{&windows, &tokens} {
		if p.Count == 0 {
			continue
		}
		l.Relay.own -= len(p.Buf)
		for _, peer := range to {
			l.sendPaced(t, peer, p.Buf, send)
		}
	}
}

// encodeAnnounced appends a bucket's update to the packet for its algorithm. It locks the shard itself.
func (l *Ledger) encodeAnnounced(t rule.Instant, id *rule.BucketID, windows, tokens *table.UpdatePacket) {
	sh := &l.Shards[rule.ShardOf(id)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	b := sh.FindOwn(id) // This finds no overflow bucket.
	if b == nil {
		return
	}
	p := windows
	if b.Alg == rule.TokenBucket {
		p = tokens
	}
	l.Encode(sh, l.View.Load(), b, t, p) // If the update does not fit, the regular round sends it.
}

// sendPaced sends a packet of an extra round if the link to the peer keeps up. It tests the link by asking for the peer's clock.
func (l *Ledger) sendPaced(t rule.Instant, peer uint16, packet []byte, send func(peer uint16, packet []byte)) {
	allowed, probe := l.Peers.At(peer).Pacer.Take(len(packet), t.Mono)
	if allowed {
		send(peer, packet)
	}
	if probe {
		l.Tokens.AskClock(t, peer, send)
	}
}
