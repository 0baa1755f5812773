package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/datadir"
)

// This file decides when a stopping node closes its listeners. Usually that is after drain_delay, and other nodes take over. If no
// other node can, a closed listener is an outage for as long as the slowest answer. So such a node keeps serving while it waits.

const (
	// drainPoll is how often a stopping node looks at its requests and asks its peers.
	drainPoll = 200 * time.Millisecond
	// laterGrace is how long requests that began during the stop may run on, if no other node can take new ones.
	laterGrace = 5 * time.Second
	// waitReport is how often the log says what the node waits for.
	waitReport = 30 * time.Second
)

// stopServing finishes the node's requests and closes its listeners for clients. It is idempotent.
func (n *Node) stopServing(ctx context.Context) error {
	n.serveOnce.Do(func() {
		began := time.Now()
		n.api.Edge.MarkRequests()
		n.answersDue.Store(new(n.drainDeadline(began)))
		n.draining.Store(true)
		n.log.Info("draining")

		var reporter sync.WaitGroup
		defer reporter.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		reporter.Go(func() { n.reportWaiting(ctx) })

		n.stopErr = n.finishRequests(ctx, began)
	})
	return n.stopErr
}

func (n *Node) finishRequests(ctx context.Context, began time.Time) error {
	last, served := n.serveUntilReplaced(ctx)

	grace := min(laterGrace, n.cfg.HTTP.DrainTimeout.D())
	timeout := n.drainTimeout()
	switch {
	case last:
		timeout = grace
	case served: // A peer is back. Later requests get their routes' time too, but the service manager has counted from the start.
		timeout = max(time.Until(n.drainDeadline(began)), grace)
	}
	earlierEnded := n.api.Edge.EarlierRequests() == 0
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := n.shutdownAPI(bounded)
	keptOpen := last || served
	if keptOpen && earlierEnded && errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		n.log.Warn("requests that began during the stop were cut off", "after", timeout)
		return nil
	}
	return err
}

// serveUntilReplaced returns when the listeners may close. Until then, the node is ready only if its clients have no other node and
// if answers from before the stop are running. last reports whether they still have no other node. served reports whether the node
// was ready during the stop.
func (n *Node) serveUntilReplaced(ctx context.Context) (last, served bool) {
	delay := n.cfg.HTTP.DrainDelay.D()
	closeAt := time.Now().Add(delay)
	peers := stoppingPeers{node: n, said: map[string]bool{}}
	// Asking may take a second, and a balancer must learn at once of an ordinary stop.
	n.setReady(len(peers.members()) == 0 && n.api.Edge.EarlierRequests() > 0)
	for {
		patience := max(time.Until(closeAt), drainPoll)
		if served {
			patience = time.Second
		}
		var peerWaits bool
		last, peerWaits = peers.ask(ctx, patience)

		ownAnswers := n.awaitsAnswers()
		// A peer needs this node for its majority. Its own routes bound that time, unless drain_timeout is set.
		peerAnswers := peerWaits && (n.beforeAnswersDue() || n.cfg.DrainFollowsRoutes())
		needed := last && (ownAnswers || peerAnswers)
		if !last && !n.unready.Load() {
			closeAt = time.Now().Add(delay) // a peer is back, and balancers need time to notice
		}
		n.setReady(needed)
		served = served || needed

		pause := drainPoll
		if !needed {
			pause = min(pause, time.Until(closeAt))
		}
		if pause <= 0 || n.ctx.Err() != nil || !tick.Pause(ctx, pause) {
			n.setReady(false)
			return last, served
		}
	}
}

// setReady decides whether a stopping node's probes pass.
func (n *Node) setReady(ready bool) {
	n.unready.Store(!ready)
	if ready {
		n.api.KeepServing()
	} else {
		n.api.SetDraining()
	}
}

// drainTimeout returns how long the requests that are running now may take to finish.
func (n *Node) drainTimeout() time.Duration {
	if !n.cfg.DrainFollowsRoutes() {
		return n.cfg.HTTP.DrainTimeout.D()
	}
	return max(n.cfg.HTTP.DrainTimeout.D(), n.api.Gateway.LongestRunningTimeout())
}

// drainDeadline returns when the time of the requests that are running now is over, in a stop that has begun at this moment.
func (n *Node) drainDeadline(began time.Time) time.Time {
	return began.Add(n.cfg.HTTP.DrainDelay.D() + n.drainTimeout())
}

// beforeAnswersDue reports whether the node is stopping, and the requests from before the stop still have time.
func (n *Node) beforeAnswersDue() bool {
	due := n.answersDue.Load()
	return due != nil && time.Now().Before(*due)
}

// awaitsAnswers reports whether the node waits for requests from before its stop. Overdue requests do not count, or two nodes with
// endless answers would wait for each other forever.
func (n *Node) awaitsAnswers() bool {
	return n.beforeAnswersDue() && n.api.Edge.EarlierRequests() > 0
}

// reportWaiting says what a slow stop waits for, until ctx ends.
func (n *Node) reportWaiting(ctx context.Context) {
	for pause := n.cfg.HTTP.DrainDelay.D() + time.Second; tick.Pause(ctx, pause); pause = waitReport {
		requests, serving := n.api.Edge.EarlierRequests(), !n.unready.Load()
		if requests > 0 {
			n.log.Info("the stop waits for running requests",
				"requests", requests, "routes", n.busyRoutes(), "timeout", n.drainTimeout(), "serving", serving)
		} else if serving {
			n.log.Info("the stop waits for the running requests of other nodes, because all nodes are stopping", "serving", serving)
		}
	}
}

// busyRoutes lists the gateway's routes that have requests at an upstream, such as "chat (2), uploads (1)".
func (n *Node) busyRoutes() string {
	running := map[string]int64{}
	for _, u := range n.api.Gateway.Upstreams() {
		if u.InFlight > 0 {
			running[u.Route] += u.InFlight
		}
	}
	var list []string
	for _, route := range slices.Sorted(maps.Keys(running)) {
		list = append(list, fmt.Sprintf("%s (%d)", route, running[route]))
	}
	return strings.Join(list, ", ")
}

// stoppingPeers remembers which members have said that they are stopping.
type stoppingPeers struct {
	node *Node
	said map[string]bool // by id, until the member is back
}

func (p *stoppingPeers) members() []datadir.Member {
	return slices.DeleteFunc(p.node.membership.Members(), func(m datadir.Member) bool { return m.ID == p.node.data.NodeID })
}

// ask reports whether all other members are stopping or have stopped, and whether one of them waits for answers. A member that is
// merely silent does not count: this node may be the one that is cut off, while the others serve.
func (p *stoppingPeers) ask(ctx context.Context, patience time.Duration) (all, waiting bool) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	members := p.members()
	all = true
	for i, h := range p.node.membership.AskMembers(ctx, members) {
		id := members[i].ID
		switch {
		case h.Err != nil:
		case h.Reply.Stopping():
			p.said[id] = true
			waiting = waiting || h.Reply.AwaitsAnswers
		case h.Reply.Confirmed() && !h.Reply.Starting():
			delete(p.said, id)
		}
		all = all && p.said[id]
	}
	return all, waiting
}
