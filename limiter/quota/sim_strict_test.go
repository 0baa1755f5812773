package quota_test

import "sluice/limiter/quota"

// reaches reports whether a part may count in the window that ends with the part last. From quota.StrictLevel on, its tail may.
func (q *subject) reaches(part, last int64) bool {
	return part >= q.grid.WithTail(*q.level >= quota.StrictLevel).First(last)
}

// checkSpan checks that no span of one sliding window holds more than the limit, now that e has been admitted. It knows nothing of
// the times that the log keeps. Any clock may be off by maxSkew.
func (w *world) checkSpan(n *node, q *subject, e *event) {
	if q.grid.Subwindows == 1 || w.wild || w.wildLeader || w.fooled || w.upgrading || n.applied < w.log.restoredAt {
		return
	}
	var total, highest int64
	for _, other := range q.events {
		if other.era != e.era {
			continue
		}
		highest = max(highest, other.limit)
		if other.strict && other.at > w.now-q.grid.Length()+2*maxSkew && (other.kind == advance || other.kind == refund) {
			total += other.units
		}
	}
	w.check(total <= highest, "over: %d of %d in a span of one window", total, highest)
}

// mayBeElsewhere returns the most units that a node's Remaining may leave out, because other nodes have drawn or reserved them.
func (w *world) mayBeElsewhere(n *node, q *subject) (most int64) {
	if !n.Book().Strict {
		return 0
	}
	self := n.Book().Holder(n.name) // nil if the node is removed
	for index := n.applied; index <= n.visible; index++ {
		r := w.log.record(index, q)
		units := r.Adoption.Reserved
		for _, a := range r.Allowances {
			units += pick(self == nil || a.Holder != self.ID, a.Out, 0)
		}
		most = max(most, units)
	}
	return most
}
