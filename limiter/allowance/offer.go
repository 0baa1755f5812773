package allowance

import (
	"slices"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// acceptFor is how long a node accepts offers after a second with many first draws.
const acceptFor = int64(5 * time.Second)

// offers is the part of a syncer that concerns the allowances which the node gets with other nodes' first draws.
type offers struct {
	firstDraws  int // since countedFrom
	countedFrom int64
	acceptUntil int64
	// taken is the Holder.Offered up to which the offers have entries, and announced is its value at the last Sync.
	taken, announced uint64
}

// countFirstDraw notes a draw that an offer would have saved. After Config.Many of them in a second, the node accepts
// offers.
func (n *Node) countFirstDraw(t rule.Instant) {
	if t.Mono-n.countedFrom >= int64(time.Second) {
		n.firstDraws = 0
		n.countedFrom = t.Mono
	}
	n.firstDraws++
	if n.firstDraws >= n.Many {
		n.acceptUntil = t.Mono + acceptFor
	}
}

// announceOffers sets s.Accepts and s.Taken, and reports whether s must be sent even without items.
func (n *Node) announceOffers(t rule.Instant, s *quota.Sync) (due bool) {
	// A node without entries is Idle, and promises to have no allowance; see removeIfDone.
	wantsOffers := t.Mono < n.acceptUntil && n.Len() > 0 && !n.draining.Load()
	if wantsOffers {
		s.Accepts = uint64(min(max(n.spareRoom(), 0), quota.MaxOffers))
	}
	if n.taken > n.announced || s.Accepts > 0 {
		s.Taken = n.taken
	}
	if s.Accepts > 0 {
		return false // that can wait for a Sync with items
	}
	// The log must learn that the node has stopped accepting, and which offers it can remove from the node's list.
	return n.accepting.Load() || s.Taken > 0
}

// expectsOffers reports whether the node may have allowances without entries, now or later. The caller holds syncMu.
func (n *Node) expectsOffers() bool {
	self := n.book.Load().Holder(n.Node)
	if self == nil {
		return false
	}
	return self.AcceptsUntil != 0 || self.Offered > n.taken
}

// takeOffers makes an entry for each new offer. Without an entry, the node would never return the offer's units. If the
// file cannot grow, the offers stay in their list for the next call. The caller holds syncMu.
func (n *Node) takeOffers(t rule.Instant) error {
	self := n.book.Load().Holder(n.Node)
	if self == nil || self.ID != n.holder.Load() || self.Offered <= n.taken {
		return nil
	}
	list, err := n.Read(quota.OffersKey(self.ID))
	if err != nil {
		return err
	}
	n.drained = false // a draining node needs another flush to return these
	for id := range slices.Chunk(list, len(quota.ID{})) {
		if ok := n.takeOffer(t, quota.ID(id)); !ok {
			return nil
		}
	}
	n.taken = self.Offered
	return nil
}

// takeOffer makes an entry for a quota, unless there is one. It reports false if the node is closed or the file is full.
func (n *Node) takeOffer(t rule.Instant, id quota.ID) (ok bool) {
	sh := n.shardOf(id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.closed {
		return false
	}
	if sh.byID[id] != nil {
		return true
	}
	e := &entry{id: id, limit: -1, usedAt: t.Mono}
	const needsRecord, exempt = false, true // the allowance exists already, and no bound can undo that
	_, reason := n.register(t, e, 0, needsRecord, exempt)
	if reason != 0 {
		return false
	}
	sh.add(e)
	return true
}

// followsOthers reports whether the node should draw for a new part because another node has. An offer cannot replace the allowance of
// the ended part, which may have unreported counts.
func (n *Node) followsOthers(e *entry) bool {
	partEnded := e.mine.ID != 0 && e.mine.Part < e.record.Part
	drawnInNewPart := func(a quota.Allowance) bool { return a.Part == e.record.Part && a.Out > 0 }
	return partEnded && e.held == 0 && n.accepting.Load() && slices.ContainsFunc(e.record.Allowances, drawnInNewPart)
}
