package limiter

import (
	"bytes"
	"context"
	"crypto/sha256"

	"sluice/limiter/internal/window"
)

// ResumePledges gives the limiter all pledges that this node committed to the log before its restart. The caller must read
// horizonMillis from the replicated state after it has read the pledges. Until ResumePledges is called, the node has no share in
// the windows whose counters it has lost.
func (l *Limiter) ResumePledges(list []Pledge, horizonMillis int64) {
	l.ledger.Windows.ResumePledges(l.instant(), list, horizonMillis)
	l.wakeGossip()
}

// NextPledges waits until the node has pledges to commit, and returns them. The parameter most limits their number. The caller
// must commit the pledges to the log, and then call Pledged. If ctx ends first, NextPledges returns nil.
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

// Pledged tells the limiter that the log has committed the given pledges. The node may then spend up to those pledges.
func (l *Limiter) Pledged(list []Pledge) { l.ledger.Windows.Pledged(l.instant(), list) }

// MayInherit reports whether this node can now inherit a removed node's shares through StorePledges. This node must have limits
// that use pledges, and must not be leaving. It must also be in the newest roster, and no older roster may still apply to token
// buckets. Under an older roster, a removed node that still runs keeps refilling its tokens, so the same share would refill on
// two nodes.
func (l *Limiter) MayInherit() bool {
	v := l.ledger.View.Load()
	if !l.ledger.Windows.Book.Used.Load() || l.Leaving() {
		return false
	}
	phases := l.ledger.Tokens.Governing(v, l.instant())
	return phases != nil && phases.First == v.Newest()+1 && phases.Newest.Self >= 0
}

// StorePledges is like StoreBequest for a removed node that has written no handoff and can no longer pledge. It builds a handoff
// from that node's pledges, and returns the handoff's SHA-256. In the node's Leave, the caller sets List to that SHA-256, and
// MarkMillis to the end of the last roster that includes the node. The caller must read horizonMillis from the replicated state
// after it has read the pledges.
func (l *Limiter) StorePledges(node string, list []Pledge, horizonMillis int64) ([32]byte, error) {
	b, err := window.PledgeList(node, list, horizonMillis)
	if err != nil {
		return [32]byte{}, err
	}
	sum := sha256.Sum256(b)
	return sum, l.StoreBequest(node, sum, bytes.NewReader(b))
}
