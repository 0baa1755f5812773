package consensus

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"sluice/node/base/wait"
)

// maxRest bounds a sender's rest. A healthy leader appends an entry sooner.
const maxRest = 2 * time.Second

// idlePacer pauses the leader's replication to a follower that has confirmed the whole log and its commit index. Such a pause is
// called a rest. An idlePacer is safe for concurrent use.
//
// Raft repeats its commit index to each follower every commitTimeout, even if the follower has confirmed it. A longer time-out
// would delay every commit and every retry. So the time-out stays short, and the pipeline holds the sender back instead.
// Heartbeats are not affected, because they have their own goroutine and connection. To Raft a rest looks like a slow network,
// so safety does not depend on it.
type idlePacer struct {
	appended  atomic.Uint64 // index of the last entry that was appended to the log
	leads     atomic.Bool
	keptAwake atomic.Int32 // callers that wait for a sender
	changed   wait.Broadcast
}

// noteAppend records that the log now ends at index, and wakes the resting senders.
func (p *idlePacer) noteAppend(index uint64) {
	p.appended.Store(index)
	p.changed.Signal()
}

// noteRole wakes the resting senders if the role has changed, so that Raft can stop them.
func (p *idlePacer) noteRole(leads bool) {
	if p.leads.Swap(leads) != leads {
		p.changed.Signal()
	}
}

// keepAwake wakes the resting senders, and keeps them awake until done is called. During a transfer, Raft waits for a sender
// and appends no entry that would wake it.
func (p *idlePacer) keepAwake() (done func()) {
	p.keptAwake.Add(1)
	p.changed.Signal()
	return func() { p.keptAwake.Add(-1) }
}

// settles reports whether a call only says that the leader's whole log is committed.
func (p *idlePacer) settles(args *raft.AppendEntriesRequest) bool {
	return len(args.Entries) == 0 && args.LeaderCommitIndex >= args.PrevLogEntry && args.PrevLogEntry == p.appended.Load() && p.leads.Load()
}

// rest returns when there may be more to say than the call that a follower has confirmed.
func (p *idlePacer) rest(confirmed *raft.AppendEntriesRequest) {
	changed := p.changed.Wait()
	if !p.settles(confirmed) || p.keptAwake.Load() > 0 {
		return
	}
	timer := time.NewTimer(maxRest)
	defer timer.Stop()
	select {
	case <-changed:
	case <-timer.C:
	}
}
