package consensus

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// ElectionTime returns how long a node is without a leader in an ordinary election. Another voter may notice the loss two
// heartbeat time-outs later, and refuses its vote until then.
func (s RaftSettings) ElectionTime() time.Duration {
	return 2*s.HeartbeatTimeout.D() + s.ElectionTimeout.D()
}

// Leaderless reports whether waiting for a leader is pointless: this node has had none for longer than an ordinary election takes,
// or no member knew one when this node started. It is false before Raft runs. Wait-free.
func (rp *Replica) Leaderless() bool { return rp.leaderless.Load() }

// WatchLeaderless keeps Leaderless current until the node ends. Call it once the addresses of the members are known.
func (rp *Replica) WatchLeaderless(k *Raft, settings RaftSettings) {
	patience := settings.ElectionTime()
	if !rp.leaderNamed(k, settings.HeartbeatTimeout.D()) {
		patience = 0
	}
	var overdue <-chan time.Time // nil while there is a leader
	for {
		changed := k.LeaderChanged()
		if k.Leader() != "" {
			overdue, patience = nil, settings.ElectionTime()
			rp.leaderless.Store(false)
		} else if overdue == nil {
			overdue = time.After(patience)
		}
		select {
		case <-changed:
		case <-overdue:
			rp.leaderless.Store(true)
		case <-rp.ctx.Done():
			return
		}
	}
}

// leaderNamed asks the other members, and reports whether one of them names a leader within the time-out.
func (rp *Replica) leaderNamed(k *Raft, timeout time.Duration) bool {
	members, err := k.Servers()
	if err != nil || len(members) <= 1 {
		return true // a single node elects itself, and a node that joins was just admitted by a leader
	}
	ctx, cancel := context.WithTimeout(rp.ctx, timeout)
	defer cancel()
	var named atomic.Bool
	var asking sync.WaitGroup
	for _, m := range members {
		if m.ID == rp.self {
			continue
		}
		asking.Go(func() {
			if reply, err := rp.network.Client().Hello(ctx, m.ID); err == nil && reply.LeaderID != "" {
				named.Store(true)
				cancel()
			}
		})
	}
	asking.Wait()
	return named.Load()
}
