package allowance

import (
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// This file decides when a node gives up a quota.

const (
	// An unused entry stays for idleFor, or for emptyFor if it has no allowance.
	idleFor  = int64(time.Hour)
	emptyFor = int64(time.Minute)
	// A node with fewer than keepBelow entries keeps a quota's allowance until its part ends. The bound is low, because a node
	// that stops has only seconds to return them all.
	keepBelow = 20_000
	// An eviction takes the least recently used of evictionSample entries, but none that was used during the last evictAfter.
	evictionSample = 8
	evictAfter     = int64(time.Second)
)

// spareRoom returns how many more entries the node may have that no request needs now. It can be negative.
func (n *Node) spareRoom() int { return n.MaxAllowances/2 - n.Len() }

// crowded reports whether a tenant with so many entries is near the bounds in checkBounds.
func (n *Node) crowded(entries int64) bool {
	room := int64(n.MaxAllowances - n.Len())
	return entries > (fairShare-1)*room || room < int64(n.MaxAllowances/8)
}

// idle reports whether the node should give up a quota: return its allowance, and then remove its entry.
func (n *Node) idle(t rule.Instant, e *entry) bool {
	unusedFor := t.Mono - e.usedAt
	switch {
	case e.held > 0 || len(e.advances) > 0 || len(e.waiters) > 0:
		return false
	case n.draining.Load() || e.evicted:
		return true
	case e.epoch != 0 && e.mine.ID == 0: // the record was read, and has no allowance for this node
		return unusedFor >= emptyFor
	case unusedFor < idleFor:
		return false
	case quota.Windowless(e.id):
		return true // what a balance loses with a node is lost for good, so only quotas stay longer
	}
	// After a renewal, a customer who has not come back must not keep units for a whole period.
	unusedInPart := e.usedAtMillis(t) < e.endOf(e.mine.Part-1)
	useless := e.room() == 0 || !n.current(e, t.Millis) || unusedInPart
	tooMany := n.Len() >= keepBelow || n.spareRoom() < 0
	return useless || tooMany
}

// makeRoom evicts up to two entries of crowded tenants. It is called for each new entry, so evictions keep ahead of any load.
// An evicted entry stays until an item has reported its counts and returned its allowance.
func (n *Node) makeRoom(t rule.Instant, sh *shard) {
	for range 2 {
		if !n.crowded(int64(n.Len())) {
			return // not even a tenant with all entries would be crowded
		}
		e := n.nextToEvict(t, sh)
		if e != nil {
			e.evicted = true
			n.evictions.Add(1)
			n.enqueue(t, eviction, e)
		}
	}
}

// nextToEvict moves the shard's hand over evictionSample entries. It returns the least recently used of those that may
// be evicted, or nil.
func (n *Node) nextToEvict(t rule.Instant, sh *shard) (oldest *entry) {
	for range min(evictionSample, len(sh.all)) {
		sh.hand = (sh.hand + 1) % len(sh.all)
		e := sh.all[sh.hand]
		hasRequests := e.held > 0 || len(e.waiters) > 0 || len(e.running) > 0 || len(e.advances) > 0
		inUse := t.Mono-e.usedAt < evictAfter || hasRequests
		if inUse || e.evicted || !n.crowded(e.tenant.entries.Load()) {
			continue
		}
		if oldest == nil || e.usedAt < oldest.usedAt {
			oldest = e
		}
	}
	return oldest
}

// removeIfDone removes an idle entry that has no allowance and nothing to report. The caller holds syncMu too.
func (n *Node) removeIfDone(t rule.Instant, sh *shard, e *entry) {
	// The entry's file record goes with it, so unreported charges and refunds would be lost.
	needsItem := e.mine.ID != 0 || e.dirty() || n.canAdopt(e)
	queued := e.queued[eviction] || e.queued[urgent] || e.queued[soon]
	if needsItem || queued || !n.idle(t, e) {
		return
	}
	// The last entry stays while offers may come. So an Idle node has no allowance, even if it is a new process that
	// has read no state yet.
	if n.Len() == 1 && n.expectsOffers() {
		return
	}
	last := sh.all[len(sh.all)-1]
	sh.all[e.index] = last
	last.index = e.index
	sh.all[len(sh.all)-1] = nil
	sh.all = sh.all[:len(sh.all)-1]
	delete(sh.byID, e.id)
	n.tenants.leave(e)
}
