package limiter

import (
	"bytes"
	"context"
	"crypto/sha256"

	"sluice/limiter/internal/window"
)

// ResumePledges gives the limiter all pledges that this node committed to the log before its restart. Until this call, the node
// has no share in a window whose counters it has lost.
//
// The caller must read the pledges from the replicated state first, and the horizon (horizonMillis) second. The log drops pledges
// that expire before the horizon, so the limiter must know up to which horizon some may be missing.
func (l *Limiter) ResumePledges(list []Pledge, horizonMillis int64) {
	l.ledger.Windows.Book.ResumePledges(l.instant(), list, horizonMillis)
	l.wakeGossip()
}

// NextPledges waits until the node has pledges to commit, and returns them. The parameter most limits their number. The caller
// must commit the pledges to the log, and then call Pledged. If ctx ends first, NextPledges returns nil.
func (l *Limiter) NextPledges(ctx context.Context, most int) []Pledge {
	for {
		if list := l.ledger.Windows.Book.NextPledges(most); list != nil {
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
func (l *Limiter) Pledged(list []Pledge) { l.ledger.Windows.Book.Pledged(l.instant(), list) }

// MayInherit reports whether this node can now inherit a removed node's shares through StorePledges. The node must use pledges,
// must be in the newest roster, and must not be leaving.
//
// In addition, this node's token buckets must have finished changing over to the newest roster. An older roster may still list
// the removed node, which may still be running and refilling its tokens. Its share would then refill on two nodes.
func (l *Limiter) MayInherit() bool {
	v := l.ledger.View.Load()
	if !l.ledger.Windows.Book.Used.Load() || l.Leaving() {
		return false
	}
	phases := l.ledger.Tokens.Governing(v, l.instant())
	return phases != nil && phases.First == v.Newest()+1 && phases.Newest.Self >= 0
}

// StorePledges builds a handoff from a removed node's pledges, stores it, and returns its SHA-256. Use it if the node has written
// no handoff and can no longer pledge. As for [Limiter.ResumePledges], the caller must read the pledges from the replicated state
// first, and the horizon (horizonMillis) second.
//
// The caller then commits a [Leave] for the removed node. Its field List must be the returned SHA-256. Its field MarkMillis must
// be the time at which the last roster that lists the node was replaced.
func (l *Limiter) StorePledges(node string, list []Pledge, horizonMillis int64) ([32]byte, error) {
	b, err := window.PledgeList(node, list, horizonMillis)
	if err != nil {
		return [32]byte{}, err
	}
	sum := sha256.Sum256(b)
	return sum, l.StoreHandoff(node, sum, bytes.NewReader(b))
}
