package allowance

import (
	"slices"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// This file shrinks a quota's allowance and its successor when the limit falls. Otherwise a dead node could hold all of the new one.
// A node hears of a limit from a request, or from another node's item. The limit of a settlement may be out of date.

// heardLimit is the part of an entry that bounds what the node draws ahead.
type heardLimit struct {
	// heard is the limit of the last request, or a lower one that the record has got since.
	heard int64
	// Until announceUntil, items bring a request's limit into the record while any node has too much for it. One item may not be
	// enough, because another node's item with the old limit can follow at once.
	announceUntil int64
}

// mostAtRisk returns what the node may draw ahead under a limit. If the node is lost, the customer loses these units.
func (n *Node) mostAtRisk(e *entry, limit int64) int64 {
	if !quota.Windowless(e.id) && n.Off.Keeps(quota.ShrinkWithLimit) {
		limit = min(limit, e.heard)
	}
	return int64(float64(limit) * n.Allowance)
}

// hearRequest notes the limit of a new request. A request that the node refuses by itself would otherwise cause no item.
func (n *Node) hearRequest(t rule.Instant, sh *shard, e *entry, limit int64) {
	lower := limit < max(e.heard, e.record.Limit)
	e.heard = limit
	e.announceUntil = t.Mono + int64(time.Second)
	if lower && !e.queued[soon] && n.mustShrink(t, e) {
		n.review(t, sh, e)
	}
}

// hearRecord notes the limit of a new version of the record. old is that of the previous version. Only a request raises the limit,
// because the items of an idle node repeat the last limit that it saw.
func (e *entry) hearRecord(firstRead bool, old int64) {
	switch r := &e.record; {
	case firstRead:
		e.heard = r.Limit
	case r.Since != 0 && r.Limit != old:
		e.heard = min(e.heard, r.Limit)
	}
}

// mustShrink reports whether a lowered limit needs an item.
func (n *Node) mustShrink(t rule.Instant, e *entry) bool {
	if quota.Windowless(e.id) || n.Off.Lacks(quota.ShrinkWithLimit) {
		return false
	}
	most := n.mostAtRisk(e, e.heard)
	own := min(e.target, e.mine.Out) // without the units that requests hold
	if e.successor != nil {
		own = max(own, e.successor.Out)
	}
	if own > most {
		return true
	}
	announces := t.Mono < e.announceUntil && e.limit == e.heard && e.limit < e.record.Limit
	return announces && slices.ContainsFunc(e.record.Allowances, func(a quota.Allowance) bool { return a.Out > most })
}
