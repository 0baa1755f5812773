package consensus

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// mainLoopTransport makes Raft handle every incoming call in its main loop, so that no other goroutine changes the role or the term.
//
// Raft's own handler of heartbeats runs beside the main loop, and changes both without a lock (hashicorp/raft, issue 695). A
// candidate can then count the votes of an earlier term, and lead in another leader's term. So that handler is never called.
//
// But the main loop waits for every write, and a leader whose heartbeats wait for slow disks loses its lease. So the transport
// answers heartbeats itself, and accepts those whose term is not earlier than this node's. It changes nothing in Raft. That is safe:
//
//   - An accepted heartbeat says only that this node had no later term at some moment between the call and the answer. One read
//     of the term proves that. The answer promises nothing for the future, so nothing has to be stored first. The role does not
//     matter, because a term has only one leader.
//   - Raft stores and publishes a later term before it votes in that term, for itself too, and before it accepts that term's
//     entries. If the transport still reads the earlier term, no such vote has been cast, even if the main loop is working on one.
//   - [Raft.readIndex], and so [Freshness], counts only heartbeats that were sent after the question. If a majority accepts them,
//     no later leader had been elected at the time of the question. A vote that follows the answer does not change that.
//   - The leader's lease only decides when the leader steps down. No read relies on it, or on Raft's VerifyLeader. No commit
//     counts heartbeats.
//
// The main loop gets a copy of the heartbeat, from which it takes the term, the leader and the time of the last contact. To
// Raft, that copy is a late packet, and a dropped copy is a lost one.
type mainLoopTransport struct {
	raftTransport
	node atomic.Pointer[Raft] // nil until Raft runs

	calls     chan raft.RPC // has room for one call, so that a copy can wait for a busy main loop
	closed    chan struct{}
	closeOnce sync.Once
}

var (
	_ raft.WithPreVote = (*mainLoopTransport)(nil)
	_ raft.WithClose   = (*mainLoopTransport)(nil)
)

// newMainLoopTransport takes over the incoming calls of inner, and lets guard check them. The caller closes the result.
func newMainLoopTransport(inner raftTransport, guard followerGuard) *mainLoopTransport {
	t := &mainLoopTransport{raftTransport: inner, calls: make(chan raft.RPC, 1), closed: make(chan struct{})}
	inner.SetHeartbeatHandler(t.serveHeartbeat)
	go func() {
		for {
			select {
			case call := <-inner.Consumer():
				if guard.admit(call) {
					t.deliver(call)
				}
			case <-t.closed:
				return
			}
		}
	}()
	return t
}

// SetHeartbeatHandler implements raft.Transport. It discards Raft's handler.
func (*mainLoopTransport) SetHeartbeatHandler(func(raft.RPC)) {}

// Consumer implements raft.Transport.
func (t *mainLoopTransport) Consumer() <-chan raft.RPC { return t.calls }

// Close implements raft.WithClose.
func (t *mainLoopTransport) Close() error {
	t.closeOnce.Do(func() { close(t.closed) })
	return t.raftTransport.Close()
}

// deliver queues a call for the main loop, which answers it.
func (t *mainLoopTransport) deliver(call raft.RPC) {
	select {
	case t.calls <- call:
	case <-t.closed:
	}
}

// serveHeartbeat answers a heartbeat without waiting for the main loop.
func (t *mainLoopTransport) serveHeartbeat(call raft.RPC) {
	r := t.node.Load()
	heartbeat, ok := call.Command.(*raft.AppendEntriesRequest)
	if !ok || r == nil || r.Role() == raft.Shutdown {
		t.deliver(call)
		return
	}
	term := r.Term()
	accepted := heartbeat.Term >= term
	copied := raft.RPC{Command: heartbeat, RespChan: make(chan raft.RPCResponse, 1)}
	if heartbeat.Term > term && r.noteLaterLeader(termLeader{term: heartbeat.Term, id: string(heartbeat.ID)}) {
		go t.deliver(copied) // the main loop must reach this term, or the node would name this leader for ever
	} else if accepted {
		select {
		case t.calls <- copied:
		default: // a copy or another call waits already
		}
	}
	call.Respond(&raft.AppendEntriesResponse{Term: max(term, heartbeat.Term), LastLog: r.LastIndex(), Success: accepted}, nil)
}

// termLeader names the leader of a term.
type termLeader struct {
	term uint64
	id   string
}

// noteLaterLeader records the sender of a heartbeat whose term the main loop has not reached. It reports whether that is the
// first heartbeat of the term.
func (r *Raft) noteLaterLeader(sender termLeader) (first bool) {
	for {
		known := r.heard.Load()
		if known != nil && known.term >= sender.term {
			return false
		}
		if r.heard.CompareAndSwap(known, &sender) {
			r.noteLeader()
			return true
		}
	}
}

// laterLeader returns the leader of a term that the main loop has not reached, or "". Without it, a node that waits for its disk
// would keep naming a deposed leader, which may be the node itself.
func (r *Raft) laterLeader() string {
	if heard := r.heard.Load(); heard != nil && heard.term > r.Term() {
		return heard.id
	}
	return ""
}
