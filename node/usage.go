package node

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"sluice/authapi/meter"
	"sluice/authapi/usage"
	"sluice/node/datadir"
	"sluice/node/peer"
	"sluice/raftfsm/state"
)

const (
	pathUsage        = "/v1/usage"
	maxUsageQuestion = 1 << 10
	maxUsageAnswer   = 1 << 20

	// How long a node tries to send its last counts. One that only stops sends the rest after its next start.
	lastCountsStopping = time.Second
	lastCountsLeaving  = 30 * time.Second
)

func (n *Node) openMeter() error {
	dir, err := n.data.Sub(datadir.UsageDir)
	if err == nil {
		n.meter, err = meter.Open(dir, n.opts.clock())
	}
	return err
}

// connectUsage connects the API's usage to the node's disk, state and peers.
func (n *Node) connectUsage(s *usage.Settings) {
	s.Meter, s.Table, s.AskOthers = n.meter, n.fsm.View(), n.askOthersForUsage
}

func (n *Node) registerUsage(s *peer.Server) {
	peer.Handle(s, pathUsage, peer.Members, maxUsageQuestion, func(ctx context.Context, _ string, q usage.Question) (usage.Answer, error) {
		if n.limits.Limiter() == nil { // peers are served before the API exists
			return usage.Answer{}, state.ErrUnavailable
		}
		return n.api.Usage().Answer(ctx, q), nil
	})
}

func (n *Node) askOthersForUsage(ctx context.Context, q usage.Question) []*usage.Answer {
	others := slices.DeleteFunc(n.membership.Members(), func(m datadir.Member) bool { return m.ID == n.data.NodeID })
	answers := make([]*usage.Answer, len(others))
	var wg sync.WaitGroup
	for i, m := range others {
		wg.Go(func() {
			if answer, err := peer.Call[usage.Answer](ctx, n.network.Client(), m.ID, pathUsage, q, maxUsageAnswer); err == nil {
				answers[i] = &answer
			}
		})
	}
	wg.Wait()
	return answers
}

// sendLastUsage sends the counts of a node that has stopped serving.
func (n *Node) sendLastUsage(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := n.api.Usage().Flush(ctx)
	for errors.Is(err, state.ErrUnavailable) && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
		err = n.api.Usage().Flush(ctx)
	}
	if err != nil {
		n.log.Info("usage stays in this node's journal", "error", err)
	}
}

// stopForGood is stopServing for a node that leaves the cluster.
func (n *Node) stopForGood(ctx context.Context) error {
	defer n.sendLastUsage(ctx, lastCountsLeaving)
	return n.stopServing(ctx)
}
