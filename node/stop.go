package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"sluice/node/cluster/peer"
	"sluice/node/limits/departure"
)

// Run blocks until ctx ends, then drains and closes the node. If the node fails first, Run closes it and returns the failure.
// Leaving the cluster is not a failure.
func (n *Node) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return errors.Join(n.Drain(context.WithoutCancel(ctx)), n.Close())
	case <-n.Done():
		err := n.Err()
		return errors.Join(err, n.Close())
	}
}

// Drain makes the node unready, waits drain_delay, finishes the requests in flight, and hands its shares of short windows and the
// leadership over. If no other node can serve, it stays ready until the requests that were running have ended.
// If enough voters remain, the node gives up its vote, and with leave_on_stop it leaves the cluster. The caller must still call Close.
// The error says what did not finish in time. If ctx ends, Drain stops waiting.
//
// Each step has a time limit, because a service manager kills a node that stops too slowly. Operators plan with the sum, which
// docs/operate/nodes.md#restarting-a-node states.
func (n *Node) Drain(ctx context.Context) error {
	n.drainOnce.Do(func() {
		began := time.Now()
		n.noteStop()
		n.drainErr = n.stopServing(ctx)
		// Leaving may use the time that the requests did not need, and loses none if they needed more.
		drainTime := max(time.Since(began), n.cfg.HTTP.DrainDelay.D()+n.cfg.HTTP.DrainTimeout.D())
		deadline := began.Add(drainTime + departure.LeaveTime)
		n.sendLastCounts(ctx, lastCountsStopping, n.api.Usage.Flush)
		if n.cfg.LeaveOnStop {
			if n.contents.Differs() {
				n.log.Warn("this node stays a member and keeps its data, because its contents differ from other nodes'")
			} else if n.departure.LeaveOnStop(ctx, deadline) {
				return
			}
		} else if n.membership.Votes() {
			if err := n.membership.GiveUpVote(ctx); err != nil {
				n.log.Info("this node keeps its vote", "reason", err)
			}
		}
		n.departure.FindStandIn(ctx) // before an election can delay its entry
		timeout, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		if err := n.membership.TransferLeadership(timeout, "", peer.SpaceLow); err != nil {
			n.log.Info("leadership not handed over", "error", err)
		}
		if err := n.gossip.Leave(); err != nil {
			n.log.Info("gossip not left", "error", err)
		}
	})
	return n.drainErr
}

// longestShortWindow returns the longest window under a minute that is configured or that a request has used, and at least a second.
func (n *Node) longestShortWindow() time.Duration {
	cfg := n.settings.InForce()
	seconds := max(1, n.limits.ShortWindowSeen())
	for _, rule := range cfg.Rates() {
		if rule.Window < 60 {
			seconds = max(seconds, rule.Window)
		}
	}
	return time.Duration(seconds) * time.Second
}

func (n *Node) shutdownAPI(ctx context.Context) error {
	n.apiOnce.Do(func() {
		if n.api == nil {
			return
		}
		n.apiErr = n.shutdownClients(ctx)
	})
	return n.apiErr
}

// closeGrace is the time that requests in flight get if Close is called without Drain.
const closeGrace = 200 * time.Millisecond

// Close stops the node at once and releases everything; see Drain for a graceful shutdown. It is idempotent, goes on past
// failures and joins the errors.
func (n *Node) Close() error {
	n.closeOnce.Do(func() {
		n.draining.Store(true)
		n.unready.Store(true)
		n.cancel(errClosed)
		var errs []error
		add := func(what string, err error) {
			if err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", what, err))
			}
		}
		if n.api != nil {
			ctx, cancel := context.WithTimeout(context.Background(), closeGrace)
			if err := n.shutdownAPI(ctx); err != nil && !errors.Is(err, context.DeadlineExceeded) {
				add("close api", err)
			}
			cancel()
			n.storeCallers()
		}
		if n.accessLog != nil {
			n.accessLog.Close()
		}
		if n.hashing != nil {
			add("end the hashing of passwords", n.hashing.Close())
		}
		if n.httpAddress != nil {
			n.opts.http.Close() // in case Serve has not begun yet
		}
		for _, ln := range []net.Listener{n.grpcListener, n.gubernatorListener} {
			if ln != nil {
				ln.Close() // as above
			}
		}
		if n.admin != nil {
			add("close admin listener", n.admin.Close())
		}
		if n.replica != nil {
			n.replica.Freshness().Close()
		}
		// Connections go before Raft: its loops must not wait for a peer that does not answer.
		if n.network != nil {
			errs = append(errs, n.network.Close())
		}
		if n.disks != nil {
			n.disks.Close() // Raft's end waits for the state, which may wait for room
		}
		n.closeConsensus(add)
		n.wg.Wait() // form may have started Raft or the limiter meanwhile
		n.closeConsensus(add)
		if n.gossip != nil {
			add("close gossip", n.gossip.Close())
		}
		if l := n.limits.Limiter(); l != nil {
			add("close limiter", l.Close())
		}
		if n.meter != nil {
			add("close the journal of usage", n.meter.Close())
		}
		n.closeTracing()
		if n.fsm != nil {
			add("close state", n.fsm.Close())
		}
		if n.data != nil {
			add("release data directory", n.data.Close())
		}
		n.closeErr = errors.Join(errs...)
		if n.closeErr == nil {
			n.log.Info("closed")
		}
	})
	return n.closeErr
}

func (n *Node) closeConsensus(add func(string, error)) {
	if n.replica == nil {
		return
	}
	if k := n.replica.Running(); k != nil {
		add("close raft", k.Close())
	}
}

// endAfterLeaving ends the node once it has left the cluster.
func (n *Node) endAfterLeaving(ctx context.Context) {
	if !n.departure.AwaitLeave(ctx) {
		return
	}
	if n.admin != nil {
		// An operator may have asked for it right here, and waits for the answer.
		ctx, cancel := context.WithTimeout(ctx, closeGrace)
		defer cancel()
		if err := n.admin.Shutdown(ctx); err != nil {
			n.log.Debug("admin listener closed with calls under way", "error", err)
		}
	}
	if rejoin, err := n.data.Rejoin(); err == nil && rejoin != nil {
		n.fail(ErrRejoin)
		return
	}
	n.fail(errLeft)
}
