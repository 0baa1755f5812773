package consensus

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"sluice/node/base/wait"
	"sluice/node/datadir"
)

// heartbeats records which of the leader's heartbeats each follower has accepted. The zero value is ready. It is safe for
// concurrent use.
type heartbeats struct {
	sent    atomic.Uint64 // a heartbeat takes the next number before it is sent
	changed wait.Broadcast

	mu       sync.Mutex
	term     uint64
	accepted map[string]uint64 // by follower, the highest number in term
}

// accept records that a follower knew no later term when it received a heartbeat.
func (h *heartbeats) accept(id string, term, number uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if term > h.term {
		h.term, h.accepted = term, map[string]uint64{}
	}
	if term == h.term {
		h.accepted[id] = max(h.accepted[id], number)
		h.changed.Signal()
	}
}

// confirm reports whether a majority of the voters has accepted a heartbeat of term with a number above after. The leader
// counts if it votes.
func (h *heartbeats) confirm(servers []datadir.Member, leader string, term, after uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	voters, confirmed := 0, 0
	for _, m := range servers {
		if !m.Voter {
			continue
		}
		voters++
		if m.ID == leader || h.term == term && h.accepted[m.ID] > after {
			confirmed++
		}
	}
	return confirmed > voters/2
}

// readIndex returns the index of a command that is not older than any entry committed before the call. It writes nothing: see
// section 6.4 of Ongaro's dissertation. ok is false if this node cannot prove that before ctx ends.
func (r *Raft) readIndex(ctx context.Context) (index uint64, ok bool) {
	term, index, after := r.Term(), r.CommitIndex(), r.heartbeats.sent.Load()
	// A new leader knows what its predecessors committed only after a commit in its own term. The entry must be a command,
	// because the state machine never sees the indexes of Raft's empty entries.
	var entry raft.Log
	if err := r.store.GetLog(index, &entry); err != nil || entry.Term != term || entry.Type != raft.LogCommand {
		return 0, false
	}
	for {
		changed := r.heartbeats.changed.Wait()
		servers, err := r.Servers()
		if err != nil || !r.Leads() || r.Term() != term {
			return 0, false
		}
		if r.heartbeats.confirm(servers, r.cfg.self, term, after) {
			return index, true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, false
		}
	}
}
