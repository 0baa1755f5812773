package consensus

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"sluice/node/gate"
)

// maxLull bounds a sender's rest. A healthy leader appends an entry sooner.
const maxLull = 2 * time.Second

// lull lets the leader's senders rest while they have nothing to say. It is safe for concurrent use.
//
// Raft repeats its commit index to each follower every commitTimeout, even if the follower has confirmed it. A longer time-out
// would delay every commit and every retry. So the time-out stays short, and the pipeline holds the sender back once the
// follower knows everything. Heartbeats have their own goroutine and connection. To Raft a rest looks like a slow network, so
// safety does not depend on it.
type lull struct {
	appended atomic.Uint64 // index of the last entry that was appended to the log
	leads    atomic.Bool
	roused   atomic.Int32 // callers that wait for a sender
	changed  gate.Broadcast
}

// noteAppend ends all rests: the log now ends at index.
func (l *lull) noteAppend(index uint64) {
	l.appended.Store(index)
	l.changed.Signal()
}

// noteRole ends all rests if the role has changed, so that Raft can stop its senders.
func (l *lull) noteRole(leads bool) {
	if l.leads.Swap(leads) != leads {
		l.changed.Signal()
	}
}

// rouse ends all rests, and allows none until done is called. A hand-over needs it: Raft then waits for a sender, and appends no
// entry that would wake it.
func (l *lull) rouse() (done func()) {
	l.roused.Add(1)
	l.changed.Signal()
	return func() { l.roused.Add(-1) }
}

// settles reports whether a call only says that the leader's whole log is committed.
func (l *lull) settles(args *raft.AppendEntriesRequest) bool {
	return len(args.Entries) == 0 && args.LeaderCommitIndex >= args.PrevLogEntry && args.PrevLogEntry == l.appended.Load() && l.leads.Load()
}

// rest returns when there may be more to say than the call that a follower has confirmed.
func (l *lull) rest(confirmed *raft.AppendEntriesRequest) {
	changed := l.changed.Wait()
	if !l.settles(confirmed) || l.roused.Load() > 0 {
		return
	}
	timer := time.NewTimer(maxLull)
	defer timer.Stop()
	select {
	case <-changed:
	case <-timer.C:
	}
}
