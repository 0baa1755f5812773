package consensus

import (
	"context"
	"fmt"
	"sync"
	"time"

	"sluice/node/cluster/timeouts"
	"sluice/raftfsm/state"
)

// batchGate holds proposals back on a slow disk until the previous ones are committed. Otherwise a proposal waits at the end of
// every write. Raft's main loop chooses at random between that and a commit or a transfer of leadership, so those can be put
// off for any number of writes. The zero value is ready. It is safe for concurrent use.
type batchGate struct {
	mu   sync.Mutex
	open chan struct{} // closed to release the waiting proposals; nil if there are none
}

// wait returns once busy is false. All waiting callers return together, so that their entries share a write. A new caller
// never overtakes them, because its write would keep them waiting.
func (g *batchGate) wait(ctx context.Context, busy func() bool) error {
	g.mu.Lock()
	if g.open == nil && busy() {
		g.open = make(chan struct{})
		go g.release(busy)
	}
	open := g.open
	g.mu.Unlock()
	if open == nil {
		return nil
	}
	select {
	case <-open:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: the leader's disk is slow", state.ErrUnavailable)
	}
}

func (g *batchGate) release(busy func() bool) {
	for busy() {
		time.Sleep(commitTimeout) // Raft does not signal a commit
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	close(g.open)
	g.open = nil
}

// commitsSlowly reports whether this node leads on a slow disk and has entries that are not committed yet.
func (r *Raft) commitsSlowly() bool {
	p := r.appends.pace(time.Now())
	if p.last < r.appends.slowWrite || p.slowFor < 2*timeouts.SlowWrite || !r.Leads() {
		return false
	}
	writing, _ := r.appends.longest(time.Now())
	return writing > 0 || r.CommitIndex() < r.LastIndex()
}
