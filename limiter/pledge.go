package limiter

import (
	"bytes"
	"context"
	"crypto/sha256"

	"sluice/limiter/internal/window"
)

// ResumePledges passes all pledges that this node's earlier processes committed to the limiter. The caller must read
// horizonMillis from the replicated state after it has read the pledges. Until ResumePledges is called, the node has no share in
// the windows whose counters it has lost.
func (l *Limiter) ResumePledges(list []Pledge, horizonMillis int64) {
	l.ledger.Windows.ResumePledges(l.instant(), list, horizonMillis)
	l.wakeGossip()
}

// NextPledges waits until the node has pledges to commit, and returns them. most is the maximum number to return. The caller must
// commit the pledges to the log, and then call Pledged. If ctx ends first, NextPledges returns nil.
func (l *Limiter) NextPledges(ctx context.Context, most int) []Pledge {
	for {
		if list := l.ledger.Windows.NextPledges(most); list != nil {
			return list
		}
		select {
		case <-l.ledger.Windows.Book.Ready:
		case <-ctx.Done():
			return nil
		}
	}
}

// Pledged tells the limiter that the log has committed the pledges in list. The node may then spend up to those pledges.
func (l *Limiter) Pledged(list []Pledge) { l.ledger.Windows.Pledged(l.instant(), list) }

// MayInherit reports whether this node can now inherit a removed node's shares through StorePledges. The node must use windows
// with pledges, and must not be leaving. In addition, the newest roster must include this node, and must be the only roster that
// governs. Otherwise the heir's token buckets could refill at the same time as those of a removed node that is still running.
func (l *Limiter) MayInherit() bool {
	v := l.ledger.View.Load()
	if !l.ledger.Windows.Book.Used.Load() || l.Leaving() {
		return false
	}
	phases := l.ledger.Tokens.Governing(v, l.instant())
	return phases != nil && phases.First == v.Newest()+1 && phases.Newest.Self >= 0
}

// StorePledges is like StoreBequest for a removed node that has written no handoff and can no longer pledge. It builds the
// handoff from that node's pledges, and returns the value for Leave.List. Leave.MarkMillis must be the end of the last roster
// that includes the node. The caller must read horizonMillis from the replicated state after it has read the pledges.
func (l *Limiter) StorePledges(node string, list []Pledge, horizonMillis int64) ([32]byte, error) {
	b, err := window.PledgeList(node, list, horizonMillis)
	if err != nil {
		return [32]byte{}, err
	}
	sum := sha256.Sum256(b)
	return sum, l.StoreBequest(node, sum, bytes.NewReader(b))
}
