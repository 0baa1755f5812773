package departure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"sluice/authapi/base/tick"
	"sluice/limiter"
	"sluice/node/cluster/peer"
	"sluice/raftfsm/shares"
	"sluice/raftfsm/state"
)

const (
	// lossPause is the shortest time between two checks for losses.
	lossPause = 20 * time.Millisecond
	// lossRecheck is the longest time between two checks. A jump of the clock can cost shares while the state does not change: once
	// the clock is back, the horizon is far ahead, and no entry raises it.
	lossRecheck = 5 * time.Second
	// lentRecheck is the time between two calls for a stand-in's records. The state need not change when that node is back.
	lentRecheck = time.Second
	// longestRate is how long a roster can matter to a rate: a sliding window of 31 days, and the token bucket that fills as slowly.
	longestRate = 2 * 31 * 24 * time.Hour

	pathHeard = "/v1/losses/heard"
)

// heardRequest asks what a member has heard of a node's spending. See limiter.Limiter.HeardOf.
type heardRequest struct {
	Node        string `cbor:"1,keyasint"`
	Incarnation uint64 `cbor:"2,keyasint"`
}

// KeepLosses keeps the log's account of lost shares complete, until ctx ends. It reports the counters that this node's limiter
// lacks. It also gives an heir to each node that was removed without a handoff, so that its share can be restored.
//
// tellLimiter must pass the current state to lim. A limiter that lags would hide a loss until the state changes again.
func (d *Departure) KeepLosses(ctx context.Context, lim *limiter.Limiter, tellLimiter func()) {
	// After a power cut, the state may lack a leave that made this node an heir. See reportLosses for why that matters.
	for d.cfg.Replica.UpToDate(ctx) != nil {
		if !tick.Pause(ctx, lossPause) {
			return
		}
	}
	changed, cancel := d.changes()
	defer cancel()
	learned := map[string]int64{} // the time of each node's loss for which the members were asked
	var askedStandIn time.Time
	for failing := false; tick.Pause(ctx, lossPause); {
		if s := lim.StandIns(); !s.Away() && time.Since(askedStandIn) >= lentRecheck {
			d.recoverLent(ctx, s)
			askedStandIn = time.Now()
		}
		if !lim.Leaving() {
			tellLimiter()
			err := d.adoptRemoved(ctx)
			losses := lim.Losses()
			d.learnSpending(ctx, lim, losses, learned)
			err = errors.Join(err, d.reportLosses(ctx, losses))
			if err != nil && !failing && ctx.Err() == nil {
				d.cfg.Log.Info("lost shares are not reported yet", "error", err)
			}
			failing = err != nil
		}
		recheck := lossRecheck
		if lim.StandIns().Awaited() != 0 {
			recheck = lentRecheck
		}
		select {
		case <-changed:
		case <-time.After(recheck):
		case <-ctx.Done():
		}
	}
}

// learnSpending asks the members what they have heard of the spending behind new losses. Only a reported loss can be restored, so
// the restored share is reduced by that.
func (d *Departure) learnSpending(ctx context.Context, lim *limiter.Limiter, losses []limiter.Loss, learned map[string]int64) {
	for _, loss := range losses {
		at := max(loss.RecordedMillis, loss.MinuteMillis, loss.EmptyMillis)
		if at <= learned[loss.Node] {
			continue
		}
		learned[loss.Node] = at
		ask := heardRequest{Node: loss.Node, Incarnation: lim.Incarnation()}
		d.askMembers(ctx, pathHeard, ask, maxShares, d.cfg.Gossip.IsAlive, func(_ string, heard []byte) { lim.Learn(loss.Node, heard) })
	}
}

func (d *Departure) registerLosses(s *peer.Server) {
	peer.Handle(s, pathHeard, peer.Members, peer.MaxSmallBody, func(_ context.Context, _ string, ask heardRequest) ([]byte, error) {
		if lim := d.cfg.Limiter(); lim != nil {
			return lim.HeardOf(ask.Node, ask.Incarnation, maxShares/2), nil
		}
		return nil, state.ErrUnavailable
	})
}

// changes returns a channel that signals changes of the cluster's state.
func (d *Departure) changes() (_ <-chan struct{}, cancel func()) {
	changed := make(chan struct{}, 1)
	return changed, d.cfg.FSM.Subscribe(func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	})
}

// reportLosses commits all losses in one entry. A restore must not waive an heir's loss without the leaver's mark, because only that
// mark tells the next heir that the leaver's grants may be spent already.
func (d *Departure) reportLosses(ctx context.Context, losses []limiter.Loss) error {
	var cmd state.ReportLosses
	for _, l := range losses {
		loss := state.Loss{Node: l.Node, Recorded: l.RecordedMillis, Short: l.ShortMillis, Minute: l.MinuteMillis, Empty: l.EmptyMillis}
		for _, m := range l.Marks {
			loss.Marks = append(loss.Marks, state.LossMark(m))
		}
		for _, j := range l.Jumps {
			loss.Jumps = append(loss.Jumps, state.LossJump(j))
		}
		cmd.Losses = append(cmd.Losses, loss)
	}
	if len(losses) == 0 {
		return nil
	}
	return d.commit(ctx, cmd)
}

// adoptRemoved makes this node the heir of each removed node that has none, if it is the best candidate that runs. The heir gets no
// list of what was spent, so it cannot use the share in open windows until an operator restores it.
func (d *Departure) adoptRemoved(ctx context.Context) error {
	nodes, err := d.cfg.FSM.Nodes()
	if err != nil {
		return fmt.Errorf("read nodes: %w", err)
	}
	for _, node := range nodes {
		if node.RemovedAt == 0 || d.cfg.Clock().Sub(time.UnixMilli(node.RemovedAt)) > longestRate {
			continue
		}
		limits := d.cfg.FSM.Limiter()
		mark, holds := lastActed(&limits, node.ID)
		if !holds || shares.HasLeft(&limits, node.ID) {
			continue
		}
		heirs := d.heirs(node.ID)
		if i := slices.IndexFunc(heirs, func(id string) bool { return id == d.cfg.Self || d.cfg.Gossip.IsAlive(id) }); i < 0 || heirs[i] != d.cfg.Self {
			continue
		}
		leave := state.Leave{Leaver: node.ID, Heir: d.cfg.Self, List: make([]byte, 32), Mark: mark, Applied: d.cfg.FSM.AppliedIndex()}
		if err := d.commit(ctx, leave); err != nil && d.cfg.Membership.HeirOf(node.ID) == "" {
			return fmt.Errorf("commit leave: %w", err)
		}
	}
	return nil
}

// lastActed returns when the last roster under which a node held a share was superseded, in Unix milliseconds. Inherited shares
// count too. The result ok is false if there is no such roster, or if it is the newest.
func lastActed(l *state.LimiterState, node string) (mark int64, ok bool) {
	held := map[string]bool{node: true}
	for _, leave := range slices.Backward(l.Leaves) {
		held[leave.Leaver] = held[leave.Leaver] || held[leave.Heir]
	}
	for i, r := range slices.Backward(l.Rosters) {
		if slices.ContainsFunc(r.Nodes, func(id string) bool { return held[id] }) {
			if i+1 == len(l.Rosters) {
				return 0, false
			}
			return l.Rosters[i+1].From, true
		}
	}
	return 0, false
}
