package limiter

import (
	"bytes"
	"context"
	"crypto/sha256"

	"sluice/limiter/internal/window"
)

// ResumePledges gives the limiter all pledges that this node committed to the log before its restart. The caller must read the
// pledges first, and then horizonMillis, from the replicated state. Until this call, the node has no share in a window if it has
// lost that window's counters.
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

// MayInherit reports whether this node can now inherit a removed node's shares through StorePledges. The node must use pledges,
// must be in the newest roster, and must not be leaving.
//
// In addition, token buckets must no longer obey any older roster. The removed node may still be running, and an older roster
// would let it refill its tokens. Its share would then refill on two nodes.
func (l *Limiter) MayInherit() bool {
	v := l.ledger.View.Load()
	if !l.ledger.Windows.Book.Used.Load() || l.Leaving() {
		return false
	}
	phases := l.ledger.Tokens.Governing(v, l.instant())
	return phases != nil && phases.First == v.Newest()+1 && phases.Newest.Self >= 0
}

// StorePledges builds a handoff from a removed node's pledges, stores it, and returns its SHA-256. Use it if the node has written
// no handoff and can no longer pledge. The caller must read the pledges first, and then horizonMillis, from the replicated state.
//
// The caller then commits a Leave for the removed node. Leave.List must be the SHA-256, and Leave.MarkMillis the end of the
// node's last roster.
func (l *Limiter) StorePledges(node string, list []Pledge, horizonMillis int64) ([32]byte, error) {
	b, err := window.PledgeList(node, list, horizonMillis)
	if err != nil {
		return [32]byte{}, err
	}
	sum := sha256.Sum256(b)
	return sum, l.StoreBequest(node, sum, bytes.NewReader(b))
}
