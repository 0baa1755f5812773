package limiter

import (
	"bytes"
	"context"
	"crypto/sha256"

	"sluice/limiter/internal/window"
)

// ResumePledges passes all pledges of this node's earlier processes to the limiter. horizonMillis must have been read after
// them. Until then, lost windows stay lost.
func (l *Limiter) ResumePledges(list []Pledge, horizonMillis int64) {
	l.ledger.Windows.ResumePledges(l.instant(), list, horizonMillis)
	l.wakeGossip()
}

// NextPledges waits for pledges to commit, and returns up to most of them, or nil if ctx ends. The caller must commit them and
// then call Pledged.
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

// Pledged lets the node spend up to pledges that are committed.
func (l *Limiter) Pledged(list []Pledge) { l.ledger.Windows.Pledged(l.instant(), list) }

// MayInherit reports whether this node has a use for StorePledges now. That takes windows with pledges, and a settled roster
// that names this node: otherwise the heir's token buckets would gain beside those of a removed node that still runs.
func (l *Limiter) MayInherit() bool {
	v := l.ledger.View.Load()
	if !l.ledger.Windows.Book.Used.Load() || l.Leaving() {
		return false
	}
	ps := l.ledger.Tokens.Governing(v, l.instant())
	return ps != nil && ps.First == v.Newest()+1 && ps.Newest.Self >= 0
}

// StorePledges is StoreBequest for a node that has left no list and can pledge no more. It returns the list's name for a Leave,
// whose mark is the end of the last roster with that node. horizonMillis must have been read after the pledges.
func (l *Limiter) StorePledges(node string, list []Pledge, horizonMillis int64) ([32]byte, error) {
	b, err := window.PledgeList(node, list, horizonMillis)
	if err != nil {
		return [32]byte{}, err
	}
	name := sha256.Sum256(b)
	return name, l.StoreBequest(node, name, bytes.NewReader(b))
}
