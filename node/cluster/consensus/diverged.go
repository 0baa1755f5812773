package consensus

import "errors"

// ErrDiverged means that this node does not pass its state on, because a majority of the voters has other contents.
var ErrDiverged = errors.New("this node's contents differ from those of a majority of the voters")

// Diverged reports whether a majority of the voters has other contents than this node. Wait-free.
func (rp *Replica) Diverged() bool { return rp.diverged.Load() }

// SetDiverged sets what Diverged reports. A node that has diverged votes and stores entries, but gives no snapshot to a peer.
func (rp *Replica) SetDiverged(diverged bool) { rp.diverged.Store(diverged) }

// maySendSnapshot returns an error if a snapshot of size bytes must not go to a member.
func (rp *Replica) maySendSnapshot(id string, size int64) error {
	if rp.Diverged() {
		return ErrDiverged
	}
	return rp.roomAt(id, size)
}
