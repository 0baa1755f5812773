package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// transfers avoids a deadlock in Raft, which accepts no entry during a transfer of leadership. Each attempt queues a request for
// the follower's replication, and that queue holds one request. If the follower is silent, a second attempt blocks forever. So a
// follower gets another attempt only after it has applied a later entry, which shows that its replication runs. The zero value
// is ready. Safe for concurrent use.
type transfers struct {
	mu     sync.Mutex
	failed map[string]uint64 // by node, the last index at the end of its failed attempt
	term   uint64            // in which since was set

	since atomic.Int64 // Unix nanoseconds of Raft's first refusal for a transfer in progress; 0 for none
}

func (h *transfers) fail(id string, last uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.failed == nil {
		h.failed = make(map[string]uint64)
	}
	h.failed[id] = last
}

// mayRetry reports whether a node that has applied an entry can be tried.
func (h *transfers) mayRetry(id string, applied uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	last, failed := h.failed[id]
	if failed && applied <= last {
		return false
	}
	delete(h.failed, id)
	return true
}

// note takes the error of an entry that was proposed, and returns for how long Raft has refused entries because of a transfer.
// The time begins again in each term: a leader may commit nothing between the transfers of two terms, although neither is stuck.
func (h *transfers) note(err error, term uint64, now time.Time) time.Duration {
	switch {
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		h.mu.Lock()
		defer h.mu.Unlock()
		since := h.since.Load()
		if since == 0 || term != h.term {
			h.term = term
			h.since.Store(now.UnixNano())
			return 0
		}
		return time.Duration(now.UnixNano() - since)
	case h.since.Load() != 0 && (err == nil || errors.Is(err, raft.ErrNotLeader)):
		h.since.Store(0)
	}
	return 0
}

// TransferTo transfers leadership to a voter that has just answered. After a failure it cuts the connections to that voter,
// because Raft accepts no entry while it still waits for the answer.
func (r *Raft) TransferTo(ctx context.Context, id, address string) error {
	done := r.pacer.keepAwake()
	defer done()
	err := r.await(ctx, r.raft.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(address)))
	if err == nil {
		return nil
	}
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) && !errors.Is(err, raft.ErrEnqueueTimeout) {
		r.transfers.fail(id, r.raft.LastIndex())
		r.cfg.cut(id)
	}
	return fmt.Errorf("hand over: %w", err)
}

// noteTransfer ends the node if a transfer has blocked entries for longer than it can take. Only a restart unblocks Raft.
func (r *Raft) noteTransfer(err error, term uint64) {
	if refusing := r.transfers.note(err, term, time.Now()); refusing > r.maxTransfer {
		r.end(fmt.Errorf("%w: for %s", errTransferStuck, refusing.Round(time.Second)))
	}
}

// MayTransferTo reports whether a node that has applied the given index can be offered the leadership. After a failed attempt it
// has to apply a later entry first.
func (r *Raft) MayTransferTo(id string, applied uint64) bool {
	return r.transfers.mayRetry(id, applied)
}
