package departure

import (
	"context"
	"errors"
	"slices"
	"time"

	"sluice/authapi/base/tick"
	"sluice/limiter"
	"sluice/node/datadir"
	"sluice/node/membership"
	"sluice/raftfsm/shares"
	"sluice/raftfsm/state"
)

const (
	// LeaveTime is what leaving may add to the longest drain. The stop times of the shipped unit and chart allow for it.
	LeaveTime = 25 * time.Second
	// handoffTime is the time before the deadline that is kept for the handoff and the removal.
	handoffTime = 10 * time.Second
	// turnTimeout is how long a node waits for the handoffs of others.
	turnTimeout = 3 * time.Second
	// lingerTries is how many checks in a row must fail before the node gives up leaving.
	lingerTries = 3
)

// LeaveOnStop leaves the cluster if the other nodes can do without this one. Call it when the node has stopped serving.
// If it returns false, the caller goes on with a normal stop.
func (d *Departure) LeaveOnStop(ctx context.Context, deadline time.Time) bool {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if d.Begun() {
		return d.leaving.wait(ctx) == nil
	}
	lim, voted := d.cfg.Limiter(), d.cfg.Membership.Votes()
	if err := d.phaseOut(ctx, lim, deadline.Add(-handoffTime)); err != nil {
		d.cfg.Log.Info("this node stays a member", "reason", err)
		return false
	}
	if !d.leaving.begin() { // an operator has removed the node meanwhile
		return d.leaving.wait(ctx) == nil
	}
	d.cfg.Log.Info("leaving the cluster", "asked_by", d.cfg.Self)
	heir, err := "", d.cfg.Membership.PrepareRejoin(voted)
	if err == nil && lim != nil {
		heir, err = d.leave(ctx, lim, leaveRequest{By: d.cfg.Self})
	} else if err == nil {
		err = d.withdraw(ctx)
	}
	if d.leaving.end(err); err != nil {
		d.cfg.Log.Error("could not leave: start this node again, or remove it", "error", err)
		return ctx.Err() != nil // there is no time left for a normal stop
	}
	d.cfg.Log.Info("left the cluster", "heir", heir)
	return true
}

// phaseOut gives up this node's vote and its place in the roster. Both return with the node if it does not leave after all.
func (d *Departure) phaseOut(ctx context.Context, lim *limiter.Limiter, latest time.Time) error {
	if err := d.cfg.Membership.GiveUpVote(ctx); err != nil {
		return err
	}
	from, err := d.leaveRoster(ctx, latest, d.linger)
	switch {
	case err != nil:
		return err
	case lim == nil && !shares.Named(d.cfg.FSM.Limiter())[d.cfg.Self]:
		return nil // it was still joining
	case lim == nil || lim.StandIns().Away():
		return errors.New("it has not finished its start, so it cannot hand over its counts")
	}
	needed, left := d.lendingTime(from), time.Until(latest)
	if err := d.linger(ctx, min(needed, left)); err != nil {
		return err
	}
	if needed > left { // otherwise RosterGap has kept the nodes apart
		d.awaitTurn(ctx)
	}
	return nil
}

// lendingTime returns for how long this node must still lend its shares, if it has no share of new windows from this time on.
// An heir gets nothing of the open windows that are shorter than a minute, so they must have ended.
func (d *Departure) lendingTime(from time.Time) time.Duration {
	window := d.cfg.ShortWindow()
	tail := window / 16 // a sliding window counts its oldest sixteenth in full
	return from.Add(window + tail + time.Second).Sub(d.cfg.Clock())
}

// yieldShares is phaseOut for a node that an operator removes. That node leaves in any case, after LeaveTime at the latest.
func (d *Departure) yieldShares(ctx context.Context) {
	latest := time.Now().Add(LeaveTime)
	ctx, cancel := context.WithDeadline(ctx, latest)
	defer cancel()
	d.resign(ctx) // a leader keeps itself in the roster
	from, err := d.leaveRoster(ctx, latest, func(ctx context.Context, duration time.Duration) error {
		tick.Pause(ctx, duration)
		return nil
	})
	if err != nil {
		d.cfg.Log.Info("this node leaves with its place in the roster", "reason", err)
		return
	}
	tick.Pause(ctx, d.lendingTime(from))
}

// leaveRoster takes this node out of the roster, and returns from when it has no share of new windows. It keeps RosterGap unless that
// time would then be after latest. The leader does not put a draining node back. sleep waits between the attempts, and can end them.
func (d *Departure) leaveRoster(ctx context.Context, latest time.Time, sleep func(context.Context, time.Duration) error) (time.Time, error) {
	for ctx.Err() == nil {
		err := d.cfg.Replica.UpToDate(ctx)
		limits, pause := d.cfg.FSM.Limiter(), leavePause
		if err == nil && len(limits.Rosters) > 0 {
			roster := limits.Rosters[len(limits.Rosters)-1]
			from, next := time.UnixMilli(roster.From), time.UnixMilli(limits.Horizon)
			if !slices.Contains(roster.Nodes, d.cfg.Self) {
				return from, nil
			}
			early := min(membership.RosterGap-next.Sub(from), time.Until(latest)-next.Sub(d.cfg.Clock()))
			others := slices.DeleteFunc(roster.Nodes, func(id string) bool { return id == d.cfg.Self })
			if early <= 0 && d.commit(ctx, state.SetRoster{Nodes: others, PreviousIndex: roster.Index}) == nil {
				continue
			}
			pause = max(pause, early)
		}
		if err := sleep(ctx, pause); err != nil {
			return time.Time{}, err
		}
	}
	return time.Time{}, context.Cause(ctx)
}

// linger waits. It fails if the rest of the cluster begins to stop too, because the counts are then better kept in this node's files.
func (d *Departure) linger(ctx context.Context, duration time.Duration) error {
	end := time.Now().Add(duration)
	for failures := 0; failures > 0 || time.Now().Before(end); {
		if !tick.Pause(ctx, min(max(time.Until(end), leavePause), time.Second)) {
			return context.Cause(ctx)
		}
		if err := d.cfg.Membership.GiveUpVote(ctx); err == nil {
			failures = 0
		} else if failures++; failures == lingerTries {
			return err
		}
	}
	return nil
}

// awaitTurn lets nodes that leave together hand over in the order of their ids. No client can use a share during its handoff, and
// these nodes may hold all shares of a long window. Each also sees the heirs of the others, so the shares stay spread.
func (d *Departure) awaitTurn(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	for {
		limits := d.cfg.FSM.Limiter()
		named := shares.Named(limits)
		earlier := slices.ContainsFunc(d.cfg.Membership.Members(), func(m datadir.Member) bool {
			return m.ID < d.cfg.Self && named[m.ID] && d.cfg.Gossip.IsAlive(m.ID) && !slices.Contains(limits.Rosters[len(limits.Rosters)-1].Nodes, m.ID)
		})
		if !earlier || !tick.Pause(ctx, membership.RemovePoll) {
			return
		}
	}
}

// withdraw removes a node that has never had shares.
func (d *Departure) withdraw(ctx context.Context) error {
	d.finishRequests(ctx)
	if err := d.cfg.Membership.AskRemoval(ctx, membership.RemoveRequest{NodeID: d.cfg.Self, By: d.cfg.Self, Left: true}); err != nil {
		return err
	}
	return d.markLeft("")
}
