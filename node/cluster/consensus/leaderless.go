package consensus

import (
	"context"
	"sync/atomic"
	"time"

	"sluice/node/base/wait"
)

// ElectionTime returns how long a node is without a leader in an ordinary election. Another voter may notice the loss two
// heartbeat time-outs later, and refuses its vote until then.
func (s RaftSettings) ElectionTime() time.Duration {
	return 2*s.HeartbeatTimeout.D() + s.ElectionTimeout.D()
}

// Leaderless reports whether waiting for a leader is pointless: this node has had none for longer than an ordinary election takes,
// or no member knew one when this node started. It is false before Raft runs. Wait-free.
func (rp *Replica) Leaderless() bool { return rp.leaderless.since.Load() != 0 }

// LeaderlessSince returns when Leaderless became true, in Unix milliseconds. It returns 0 while Leaderless is false.
func (rp *Replica) LeaderlessSince() int64 { return rp.leaderless.since.Load() }

// leaderless is what WatchLeaderless finds.
type leaderless struct {
	since atomic.Int64
	began wait.Broadcast
}

// Confirmed reports whether a leader has confirmed the state since the node started. Wait-free.
func (f *Freshness) Confirmed() bool { return f.asOf.Load() != nil }

// UntilLeaderless returns a context that also ends when Leaderless is true. Its cause is then the given error.
func (rp *Replica) UntilLeaderless(ctx context.Context, cause error) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	if began := rp.leaderless.began.Wait(); rp.Leaderless() {
		cancel(cause)
	} else {
		go func() {
			select {
			case <-began:
				cancel(cause)
			case <-ctx.Done():
			}
		}()
	}
	return ctx, func() { cancel(nil) }
}

// WatchLeaderless keeps Leaderless current until the node ends. leaderNamed is false if no member knew a leader at the start.
func (rp *Replica) WatchLeaderless(r *Raft, settings RaftSettings, leaderNamed bool) {
	patience := settings.ElectionTime()
	if !leaderNamed {
		patience = 0
	}
	var overdue <-chan time.Time // nil while there is a leader
	for {
		changed := r.LeaderChanged()
		if r.Leader() != "" {
			overdue, patience = nil, settings.ElectionTime()
			rp.leaderless.since.Store(0)
		} else if overdue == nil {
			overdue = time.After(patience)
		}
		select {
		case <-changed:
		case <-overdue:
			rp.leaderless.since.Store(rp.cfg.Time.Now().UnixMilli())
			rp.leaderless.began.Signal()
		case <-rp.cfg.Context.Done():
			return
		}
	}
}
