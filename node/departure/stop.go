package departure

import (
	"context"
	"errors"
	"slices"
	"time"

	"sluice/limiter"
	"sluice/node/membership"
	"sluice/node/wait"
	"sluice/raftfsm/shares"
	"sluice/raftfsm/state"
)

const (
	// stopTimeout bounds LeaveOnStop. With the default drain, the stop then fits into the 45 s of the shipped unit and chart.
	stopTimeout = 25 * time.Second
	// handoffTime is the part of stopTimeout that is kept for the handoff and the removal.
	handoffTime = 5 * time.Second
	// rosterGap is the least time from a roster that adds a node to the one that drops this node. For some seconds after each change,
	// a node has only the smaller of its two shares of a token bucket. If those periods overlapped, neither the new nodes nor the old
	// ones would have a share.
	rosterGap = 6 * time.Second
)

// LeaveOnStop leaves the cluster if the other nodes can do without this one. Call it when the node has stopped serving. rules are
// the rates in use. If it returns false, the node is still a member, and the caller goes on with a normal stop.
func (d *Departure) LeaveOnStop(ctx context.Context, rules []limiter.Rule) bool {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	if d.Begun() {
		return d.leaving.wait(ctx) == nil
	}
	lim, voted := d.limiter(), d.membership.Votes()
	if err := d.phaseOut(ctx, lim, rules); err != nil {
		d.log.Info("this node stays a member", "reason", err)
		return false
	}
	if !d.leaving.begin() { // an operator has removed the node meanwhile
		return d.leaving.wait(ctx) == nil
	}
	d.log.Info("leaving the cluster", "asked_by", d.self)
	heir, err := "", d.membership.PrepareRejoin(voted)
	if err == nil && lim != nil {
		heir, err = d.leave(ctx, lim, leaveRequest{By: d.self})
	} else if err == nil {
		err = d.withdraw(ctx)
	}
	if d.leaving.end(err); err != nil {
		d.log.Error("could not leave: start this node again, or remove it", "error", err)
		return false
	}
	d.log.Info("left the cluster", "heir", heir)
	return true
}

// phaseOut gives up this node's vote and its place in the roster. Both return with the node if it does not leave after all.
//
// An heir gets nothing of the open windows that are shorter than a minute. So the node goes on lending its shares until those
// windows have ended, as far as the time allows.
func (d *Departure) phaseOut(ctx context.Context, lim *limiter.Limiter, rules []limiter.Rule) error {
	latest := d.clock().Add(stopTimeout - handoffTime)
	if err := d.membership.GiveUpVote(ctx); err != nil {
		return err
	}
	limits := d.fsm.Limiter() // the next roster takes effect at the horizon
	gap := time.Duration(limits.Horizon-lastGrowth(limits.Rosters)) * time.Millisecond
	if err := d.linger(ctx, min(rosterGap-gap, rosterGap)); err != nil {
		return err
	}
	from, err := d.membership.LeaveRoster(ctx)
	switch {
	case err != nil:
		return err
	case lim == nil && !shares.Named(d.fsm.Limiter())[d.self]:
		return nil // it was still joining
	case lim == nil || lim.StandIns().Away():
		return errors.New("it has not finished its start, so it cannot hand over its counts")
	}
	until := from.Add(longestShortWindow(rules) + time.Second)
	return d.linger(ctx, min(until.Sub(d.clock()), latest.Sub(d.clock())))
}

// linger waits. It fails if the rest of the cluster begins to stop too, because the counts are then better kept in this node's files.
func (d *Departure) linger(ctx context.Context, duration time.Duration) error {
	for end := time.Now().Add(duration); time.Now().Before(end); {
		if !wait.Pause(ctx, min(time.Until(end), time.Second)) {
			return context.Cause(ctx)
		}
		if err := d.membership.GiveUpVote(ctx); err != nil {
			return err
		}
	}
	return nil
}

// lastGrowth returns when the last roster takes effect that has added a node, in Unix milliseconds, or 0.
func lastGrowth(rosters []state.Roster) int64 {
	for i := len(rosters) - 1; i > 0; i-- {
		if slices.ContainsFunc(rosters[i].Nodes, func(id string) bool { return !slices.Contains(rosters[i-1].Nodes, id) }) {
			return rosters[i].From
		}
	}
	return 0
}

// longestShortWindow returns the longest window under a minute, and at least a second.
func longestShortWindow(rules []limiter.Rule) time.Duration {
	longest := time.Second
	for _, r := range rules {
		if r.Window > 0 && r.Window < 60 {
			longest = max(longest, time.Duration(r.Window)*time.Second)
		}
	}
	return longest
}

// withdraw removes a node that has never had shares.
func (d *Departure) withdraw(ctx context.Context) error {
	if err := d.stopServing(ctx); err != nil {
		d.log.Info("requests not finished in time", "error", err)
	}
	if err := d.membership.AskRemoval(ctx, membership.RemoveRequest{NodeID: d.self, By: d.self, Left: true}); err != nil {
		return err
	}
	return d.markLeft("")
}
