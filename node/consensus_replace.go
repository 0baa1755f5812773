package node

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"sluice/raftfsm/state"
)

// enqueue hands a proposal to Raft, unless nothing may be proposed now.
func (k *consensus) enqueue(envelope []byte) (raft.ApplyFuture, error) {
	k.fence.RLock()
	defer k.fence.RUnlock()
	if k.fenced {
		return nil, fmt.Errorf("%w: a backup is being restored", state.ErrUnavailable)
	}
	return k.raft.Apply(k.stamped(envelope), enqueueTimeout), nil
}

// setFence lets nothing be proposed, or lets it again; false where it was so already.
func (k *consensus) setFence(up bool) bool {
	k.fence.Lock()
	defer k.fence.Unlock()
	if k.fenced == up {
		return false
	}
	k.fenced = up
	return true
}

// guardedReader refuses to be read in another term than the one in which the fence went up, and after the restore was given
// up. Raft reads from the goroutine that leads, so that no other leader, and no proposal, can come between the look and
// the end of the reading.
type guardedReader struct {
	r                io.Reader
	k                *consensus
	term             uint64
	begun            bool // of Raft's goroutine alone
	givenUp, refused atomic.Bool
}

func (g *guardedReader) Read(p []byte) (int, error) {
	if g.k.raft.CurrentTerm() != g.term || !g.begun && g.givenUp.Load() {
		g.refused.Store(true)
		return 0, errNotLeader
	}
	g.begun = true
	return g.r.Read(p)
}
