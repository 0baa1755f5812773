package consensus

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"sluice/authapi/tick"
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
	term     atomic.Uint64 // the newest in which this node has sent a call
	leads    atomic.Bool
	roused   atomic.Int32 // callers that wait for a sender
	changed  gate.Broadcast
	role     gate.Broadcast // leads has changed
	beats    sync.Map       // raft.ServerID to the channel that says when the next heartbeat is due
}

// noteAppend ends all rests: the log now ends at index.
func (l *lull) noteAppend(index uint64) {
	l.appended.Store(index)
	l.changed.Signal()
}

// noteRole ends all rests if the role has changed, so that Raft can stop its senders.
func (l *lull) noteRole(leads bool) {
	if l.leads.Swap(leads) != leads {
		l.beats.Clear()
		l.role.Signal()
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

// beatsPerTimeout is how many heartbeats an idle follower gets within the heartbeat time-out.
const beatsPerTimeout = 4

// isHeartbeat reports whether a call says nothing about the log.
func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.LeaderCommitIndex == 0
}

// beat sends a heartbeat when the clock next reaches a multiple of every, counted from the previous heartbeat to that follower.
// Raft picks a random moment for each follower, and each would wake the leader separately. A first heartbeat, a retry and a late
// one are sent at once. A new role also ends the wait.
func (l *lull) beat(to raft.ServerID, every time.Duration, send func() error) error {
	changed := l.role.Wait()
	if due, ok := l.beats.LoadAndDelete(to); ok && l.leads.Load() {
		select {
		case <-due.(<-chan time.Time):
		case <-changed:
		}
	}
	next := tick.Next(every)
	err := send()
	if err == nil {
		l.beats.Store(to, next)
	}
	return err
}

// prompt calls ask at each heartbeat's moment while this node leads, until stop is closed. ask makes Raft begin its next
// heartbeats at once, and these then wait in beat. Otherwise Raft first sleeps for a random time, whose end wakes the process.
func (l *lull) prompt(every time.Duration, ask func(), stop <-chan struct{}) {
	for {
		changed := l.role.Wait()
		var due <-chan time.Time
		if l.leads.Load() {
			due = tick.Next(every)
		}
		select {
		case <-due:
			ask()
		case <-changed:
		case <-stop:
			return
		}
	}
}

var errOldTerm = errors.New("the call is of an earlier term")

// inTerm makes a call, and fails it if this node has begun to lead in a later term meanwhile. Raft would count the late refusal
// against a question of prompt from the old term, and step down in the new one.
func (l *lull) inTerm(term uint64, call func() error) error {
	for newest := l.term.Load(); newest < term && !l.term.CompareAndSwap(newest, term); {
		newest = l.term.Load()
	}
	err := call()
	if err == nil && term < l.term.Load() {
		return errOldTerm
	}
	return err
}
