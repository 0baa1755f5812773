package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"sluice/authapi/billing/usage"
	"sluice/authapi/traffic/meter"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
	"sluice/node/limits/quotas"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

const (
	pathUsage        = "/v1/usage"
	maxUsageQuestion = 1 << 20 // the statistics of keys ask about 20,000 ids
	maxUsageAnswer   = 8 << 20

	// overdueFor is how long a question about keys stays open after its reader has stopped waiting.
	overdueFor = time.Minute

	// How long a node tries to send its last counts. One that only stops sends the rest after its next start.
	lastCountsStopping = time.Second
	lastCountsLeaving  = 30 * time.Second
)

func (n *Node) openMeter() error {
	dir, err := n.data.Sub(datadir.UsageDir)
	if err == nil {
		n.meter, err = meter.Open(dir, raftfsm.BootID(), n.opts.clock())
	}
	if err == nil && n.meter.Damaged() > 0 {
		n.log.Error("some counts of usage are damaged, and reports show a gap for them: check the disk",
			"component", "usage", "dir", dir, "entries", n.meter.Damaged())
	}
	return err
}

// connectUsage connects the API's usage to the node's disk, state and peers.
func (n *Node) connectUsage(s *usage.Settings) {
	s.Node, s.Meter, s.Table, s.AskOthers = n.data.NodeID, n.meter, n.fsm.View(), n.askOthersForUsage
	s.Departed = func() ([]state.NodeInfo, error) {
		nodes, err := n.fsm.Nodes()
		return departedNodes(nodes, n.membership.Members()), err
	}
}

// departedNodes returns the nodes that have left the members, but whose removal is not recorded yet.
func departedNodes(nodes []state.NodeInfo, members []datadir.Member) []state.NodeInfo {
	return slices.DeleteFunc(slices.Clone(nodes), func(node state.NodeInfo) bool {
		return node.RemovedAt != 0 || slices.ContainsFunc(members, func(m datadir.Member) bool { return m.ID == node.ID })
	})
}

func (n *Node) registerUsage(s *peer.Server) {
	peer.Handle(s, pathUsage, peer.Members, maxUsageQuestion, func(ctx context.Context, _ string, q usage.Question) (usage.Answer, error) {
		if n.limits.Limiter() == nil { // peers are served before the API exists
			return usage.Answer{}, state.ErrUnavailable
		}
		return n.api.Usage.Answer(ctx, q), nil
	})
}

func (n *Node) askOthersForUsage(ctx context.Context, q usage.Question) []*usage.Answer {
	others := slices.DeleteFunc(n.membership.Members(), func(m datadir.Member) bool { return m.ID == n.data.NodeID })
	answers := make([]*usage.Answer, len(others))
	var wg sync.WaitGroup
	for i, m := range others {
		wg.Go(func() {
			call := func(ctx context.Context) *usage.Answer {
				answer, err := peer.Call[usage.Answer](ctx, n.network.Client(), m.ID, pathUsage, q, maxUsageAnswer)
				if err != nil {
					return nil
				}
				return &answer
			}
			if q.Keys == "" {
				answers[i] = call(ctx)
			} else if n.gossip.LostFor(m.ID) == 0 {
				answers[i] = n.overdue.ask(ctx, n.ctx, m.ID, call)
			}
		})
	}
	wg.Wait()
	return answers
}

// overdueMembers keeps a member that hangs from slowing every read of keys. The zero value is ready to use.
type overdueMembers struct {
	ids sync.Map // of the members that owe an answer for which no reader waits any longer
}

// ask returns the result of call, or nil if wait ends first. The call then goes on until overdueFor has passed or life ends.
// Meanwhile ask returns nil at once for that member. So a member that recovers is asked again as soon as it answers.
func (o *overdueMembers) ask(wait, life context.Context, id string, call func(context.Context) *usage.Answer) *usage.Answer {
	if _, overdue := o.ids.Load(id); overdue {
		return nil
	}
	ctx, cancel := context.WithTimeout(life, overdueFor)
	answer := make(chan *usage.Answer, 1)
	go func() {
		defer cancel()
		answer <- call(ctx)
	}()
	select {
	case a := <-answer:
		return a
	case <-wait.Done():
		o.ids.Store(id, nil)
		context.AfterFunc(ctx, func() { o.ids.Delete(id) })
		return nil
	}
}

// pruneQuotas deletes unused quotas and old periods whenever this node leads, until ctx ends.
func (n *Node) pruneQuotas(ctx context.Context) {
	p := quotas.Pruner{
		Subject: n.api.Operator.Subject,
		View:    n.fsm.View(), Propose: n.replica.Propose, Clock: n.opts.clock, Log: n.log.With("component", "limiter"),
		Leads: func() bool { return n.replica.LeaderID() == n.data.NodeID }, ClockConfirmed: n.time.Confirmed,
		Retention: cmp.Or(n.cfg.Usage.Retention.D(), usage.DefaultRetention),
		DeadAfter: n.cfg.Limits.DeadAfter.D(), MaxClockSkew: n.cfg.Limits.MaxClockSkew.D(),
	}
	p.Run(ctx)
}

// sendLastCounts sends the usage of a node that has stopped serving, and returns its allowances.
func (n *Node) sendLastCounts(parent context.Context, timeout time.Duration, flush func(context.Context) error) {
	var drained sync.WaitGroup
	defer drained.Wait()
	drained.Go(func() { quotas.Drain(parent, timeout, n.limits.Limiter(), n.log) })
	ctx, cancel := context.WithTimeout(parent, timeout)
	defer cancel()
	err := flush(ctx)
	for errors.Is(err, state.ErrUnavailable) && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
		err = flush(ctx)
	}
	if err != nil {
		n.log.Info("usage stays in this node's journal", "error", err)
	}
}

// stopForGood is stopServing for a node that leaves the cluster.
func (n *Node) stopForGood(ctx context.Context) error {
	defer n.sendLastCounts(ctx, lastCountsLeaving, n.api.Usage.Leave)
	return n.stopServing(ctx)
}
