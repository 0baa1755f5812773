package departure

import (
	"context"
	"fmt"
	"slices"
	"time"

	"sluice/limiter"
	"sluice/node/consensus"
	"sluice/node/membership"
	"sluice/node/wait"
	"sluice/raftfsm/state"
)

const (
	// pledgePause bounds how many log entries a node's pledges make: 100 a second.
	pledgePause = 10 * time.Millisecond
	pledgeRetry = 200 * time.Millisecond
)

// KeepPledges gives the limiter its earlier pledges, and then commits its new ones until ctx ends. It returns earlier
// if it finds that the log keeps the quotas, because only they need pledges.
func (d *Departure) KeepPledges(ctx context.Context, lim *limiter.Limiter) {
	for lim.Quotas() == nil {
		// A state that is behind may lack pledges that this node has used.
		if d.replica.UpToDate(ctx) == nil {
			if list, horizon, err := d.pledgesOf(d.self); err == nil {
				lim.ResumePledges(list, horizon)
				break
			}
		}
		if !wait.Pause(ctx, pledgeRetry) {
			return
		}
	}
	for wait.Pause(ctx, pledgePause) && lim.Quotas() == nil {
		list := lim.NextPledges(ctx, state.MaxPledges)
		if list == nil {
			return
		}
		cmd := state.RaisePledges{Node: d.self}
		for _, p := range list {
			cmd.Pledges = append(cmd.Pledges, state.Pledge{Bucket: p.Bucket[:], Window: p.Window, Number: p.Number, Units: p.Units, Until: p.UntilMillis()})
		}
		for first := true; ; first = false {
			err := d.commit(ctx, cmd)
			if err == nil {
				break
			}
			if !wait.Pause(ctx, pledgeRetry) || lim.Quotas() != nil {
				return
			}
			if first {
				d.log.Warn("pledges not committed: calendar quotas stop when the last ones are used up", "error", err)
			}
		}
		lim.Pledged(list)
	}
}

func (d *Departure) commit(ctx context.Context, cmd state.Command) error {
	ctx, cancel := context.WithTimeout(ctx, consensus.ProposeTimeout)
	defer cancel()
	result, err := d.replica.Propose(ctx, consensus.NewRequestID(), cmd)
	if err == nil && result.Refused != "" {
		return &state.Refusal{Code: result.Refused}
	}
	return err
}

// pledgesOf returns a node's pledges, and a horizon up to which some may have been dropped.
func (d *Departure) pledgesOf(node string) (list []limiter.Pledge, horizon int64, err error) {
	stored, err := d.fsm.View().Pledges(node)
	for _, p := range stored {
		list = append(list, limiter.Pledge{Bucket: limiter.BucketID(p.Bucket), Window: p.Window, Number: p.Number, Units: p.Units})
	}
	return list, d.fsm.Limiter().Horizon, err
}

// inheritPledged makes this node the heir of the nodes that were removed without one, as long as the ledger decides quotas. Any
// node may try; the log takes the first.
func (d *Departure) inheritPledged(ctx context.Context, lim *limiter.Limiter) error {
	if !lim.MayInherit() || lim.Quotas() != nil || d.fsm.Level() < state.LevelOf(state.TypeRaisePledges) {
		return nil
	}
	nodes, err := d.fsm.Nodes()
	if err != nil {
		return fmt.Errorf("read nodes: %w", err)
	}
	for _, node := range nodes {
		if node.RemovedAt == 0 || d.membership.HeirOf(node.ID) != "" {
			continue
		}
		limits := d.fsm.Limiter()
		mark := sharesEnd(limits.Rosters, node.ID)
		if mark == 0 {
			continue
		}
		pledges, horizon, err := d.pledgesOf(node.ID)
		if err != nil {
			return fmt.Errorf("read pledges: %w", err)
		}
		list, err := lim.StorePledges(node.ID, pledges, horizon)
		if err != nil {
			return err
		}
		leave := state.Leave{Leaver: node.ID, Heir: d.self, List: list[:], Mark: mark, Applied: d.fsm.AppliedIndex(), Audit: []state.AuditEvent{
			membership.OperatorEvent("cluster.node_left", node.ID, d.clock(), "heir", d.self, "asked_by", d.self),
		}}
		if err := d.commit(ctx, leave); err != nil && d.membership.HeirOf(node.ID) == "" {
			return fmt.Errorf("commit leave: %w", err)
		}
	}
	return nil
}

// sharesEnd returns when the last roster with a node was superseded. It returns 0 if that has not happened, or if a roster has
// replaced all nodes at once since. A recovery does that, and may have lost the node's last pledges.
func sharesEnd(rosters []state.Roster, node string) int64 {
	for i := len(rosters) - 1; i > 0 && !slices.Contains(rosters[i].Nodes, node); i-- {
		before := rosters[i-1].Nodes
		if !slices.ContainsFunc(rosters[i].Nodes, func(id string) bool { return slices.Contains(before, id) }) {
			break
		}
		if slices.Contains(before, node) {
			return rosters[i].From
		}
	}
	return 0
}
