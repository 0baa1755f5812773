package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/base/logging"
	"sluice/node/cluster/clustertime"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/gossip"
	"sluice/node/cluster/peer"
	"sluice/node/cluster/timeouts"
	"sluice/node/datadir"
	"sluice/raftfsm"
	"sluice/raftfsm/shares"
	"sluice/raftfsm/state"
)

const (
	// horizonInterval is how often the leader raises the horizon. A short lease shortens the interval.
	horizonInterval = timeouts.Renewal
	// rosterKeep is how long a superseded roster is kept: twice the longest window of a rate.
	rosterKeep = 62 * 24 * time.Hour
	// transferInterval keeps a leader with a bad clock from doing nothing but transferring leadership.
	transferInterval = 10 * time.Second
)

// leaderLoop is what a leader does besides committing entries: it raises the horizon, keeps the roster and runs the API's
// maintenance. One loop at a time; a barrier comes first, so that it acts on everything its predecessors committed.
type leaderLoop struct {
	self      string
	k         *consensus.Raft
	fsm       *raftfsm.FSM
	gossip    *gossip.Gossip
	clocks    *clustertime.Peers
	lease     time.Duration
	deadAfter time.Duration
	maxSkew   time.Duration
	now       func() time.Time
	maintain  func(ctx context.Context) error
	probation *probation
	members   func(ctx context.Context, entrants chan<- []string) // Membership.keepMembers
	entrants  []string                                            // the members that may enter the roster in this round
	growth    growth
	log       *slog.Logger

	transfer    func(ctx context.Context) error // makes another node the leader
	transferred time.Time                       // monotonic
	once        logging.Throttle
}

// run serves one term as leader after another until ctx ends.
func (ll *leaderLoop) run(ctx context.Context) {
	for {
		changed := ll.k.LeaderChanged()
		if ll.k.Leads() {
			err := ll.serve(ctx)
			if ctx.Err() == nil && err != nil {
				ll.log.Info("leader's work interrupted", "error", err)
			}
		}
		select {
		case <-changed:
		case <-tick.Next(horizonInterval):
		case <-ctx.Done():
			return
		}
	}
}

// serve does the leader's work until the leadership or ctx ends, or a round fails.
func (ll *leaderLoop) serve(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := ll.timed(ctx, func(ctx context.Context) error {
		return ll.propose(ctx, state.Barrier{})
	}); err != nil {
		return fmt.Errorf("first barrier: %w", err)
	}
	if !ll.awaitFloor(ctx) {
		return nil
	}
	entrants := make(chan []string)
	var beside sync.WaitGroup
	beside.Go(func() { ll.keepUp(ctx) })
	beside.Go(func() { ll.members(ctx, entrants) })
	defer func() {
		cancel()
		beside.Wait()
		ll.entrants = nil
	}()
	raise := func() error { return ll.raiseHorizon(ctx, &beside) } // a horizon may outlast its round
	interval := min(horizonInterval, ll.lease/6)
	for {
		events, answered, changed := ll.gossip.Changed(), ll.k.SilenceEnded(), ll.k.LeaderChanged()
		if !ll.k.Leads() {
			return nil
		}
		if err := ll.timed(ctx, func(ctx context.Context) error { return ll.round(ctx, raise) }); err != nil {
			return err
		}
		ll.entrants = nil
		select {
		case ll.entrants = <-entrants:
		case <-tick.Next(interval):
		case <-events:
		case <-answered:
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

func (ll *leaderLoop) timed(ctx context.Context, fn func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, peer.AttemptTimeout)
	defer cancel()
	return fn(ctx)
}

// keepUp runs the API's maintenance about once a second. It runs in a separate goroutine, so that pruning cannot delay the
// horizon.
func (ll *leaderLoop) keepUp(ctx context.Context) {
	for {
		err := ll.timed(ctx, ll.maintain)
		if err != nil && ctx.Err() == nil && ll.once.Allow("maintain", 10*time.Second) {
			ll.log.Warn("maintenance failed", "error", err)
		}
		wait := time.Second
		if err != nil {
			wait = 100 * time.Millisecond
		}
		if !tick.Wait(ctx, wait) {
			return
		}
	}
}

// round does what is due now.
func (ll *leaderLoop) round(ctx context.Context, raiseHorizon func() error) error {
	if skew, peers := ll.clocks.Skew(); peers > 0 && skew.Abs() > ll.maxSkew {
		// The horizon never falls: one leader with a clock in the future would freeze the roster for as long.
		if time.Since(ll.transferred) >= transferInterval {
			ll.transferred = time.Now()
			ll.log.Warn("this node's clock is off: giving up leadership", "skew", skew.String(), "max", ll.maxSkew.String())
			return ll.transfer(ctx)
		}
		return nil
	}
	servers, err := ll.k.Servers()
	if err != nil {
		return err
	}
	ll.probation.look(time.Now(), servers, func(id string) bool {
		_, silent := ll.k.SilentSince(id)
		return !silent
	})
	if err := ll.keepNodes(ctx, servers); err != nil {
		return err
	}
	if err := ll.keepRoster(ctx, servers); err != nil {
		return err
	}
	return raiseHorizon()
}

// raiseHorizon proposes the next horizon. A slow commit goes on in the background, because two of them in a row could take
// longer than the lease.
func (ll *leaderLoop) raiseHorizon(ctx context.Context, background *sync.WaitGroup) error {
	horizon := state.Horizon{Until: ll.now().Add(ll.lease).UnixMilli(), Leader: ll.self}
	done := make(chan error, 1)
	background.Go(func() {
		done <- ll.timed(ctx, func(ctx context.Context) error { return ll.propose(ctx, horizon) })
	})
	select {
	case err := <-done:
		return err
	case <-time.After(horizonInterval / 2):
		return nil
	}
}

// propose applies one of the leader's own commands.
func (ll *leaderLoop) propose(ctx context.Context, cmd state.Command) error {
	result, err := ll.k.ProposeHere(ctx, ll.now(), cmd)
	return cmp.Or(err, result.Err())
}

// keepNodes marks nodes that the configuration no longer has.
func (ll *leaderLoop) keepNodes(ctx context.Context, servers []datadir.Member) error {
	infos, err := ll.fsm.Nodes()
	if err != nil {
		return fmt.Errorf("read nodes: %w", err)
	}
	for _, info := range infos {
		if info.RemovedAt != 0 || slices.ContainsFunc(servers, func(m datadir.Member) bool { return m.ID == info.ID }) {
			continue
		}
		info.RemovedAt = ll.now().UnixMilli()
		if err := ll.propose(ctx, state.PutNode{Node: info}); err != nil {
			return fmt.Errorf("mark removed node: %w", err)
		}
	}
	return nil
}

// keepRoster commits a new roster if the set of nodes that should hold shares has changed. The first roster lists all members,
// seen or not. It is committed before the first horizon, so it governs the first window on every node.
func (ll *leaderLoop) keepRoster(ctx context.Context, servers []datadir.Member) error {
	var previous state.Roster
	limits := ll.fsm.Limiter()
	if l := len(limits.Rosters); l > 0 {
		previous = limits.Rosters[l-1]
	}
	next := ll.wanted(servers, previous)
	// A node that has stopped gracefully keeps its place for a while, as long as its stand-in answers.
	for _, m := range servers {
		holder := shares.KeptInRosterBy(&limits, m.ID, ll.now().UnixMilli())
		if slices.Contains(previous.Nodes, m.ID) && !slices.Contains(next, m.ID) && slices.Contains(next, holder) && ll.silence(holder) == 0 {
			next = append(next, m.ID)
		}
	}
	slices.Sort(next)
	// A node that left for good has an heir.
	next = slices.DeleteFunc(next, func(id string) bool {
		return slices.ContainsFunc(limits.Leaves, func(l state.LeaveInfo) bool { return l.Leaver == id })
	})
	// A roster from before 0.8.0 divides small limits. All nodes must stop that at the same time, so it takes a new roster too.
	unchanged := slices.Equal(next, previous.Nodes) && previous.Whole
	if len(next) == 0 || unchanged {
		return nil
	}
	err := ll.propose(ctx, state.SetRoster{
		Nodes: next, PreviousIndex: previous.Index, KeepFrom: ll.now().Add(-rosterKeep).UnixMilli(),
	})
	if _, ok := errors.AsType[*state.Refusal](err); ok {
		return nil // another roster was committed meanwhile; the next round retries
	}
	if err != nil {
		return fmt.Errorf("set roster: %w", err)
	}
	if len(next) > len(previous.Nodes) && previous.Index != 0 {
		ll.growth.last = time.Now()
	}
	ll.log.Info("roster changed", "nodes", next, "before", previous.Nodes)
	return nil
}

// minSilence is how long a node is silent at least before it leaves the roster, whatever dead_after says.
const minSilence = 2 * time.Second

// silenceTimeout returns how long a node may be silent before it leaves the roster. Windows that begin deadAfter after its death must
// be shared without it. A new roster governs only from the horizon on, which is one lease ahead.
func (ll *leaderLoop) silenceTimeout() time.Duration {
	return max(ll.deadAfter-ll.lease-horizonInterval, minSilence)
}

// wanted returns the sorted ids of the nodes that should hold shares. A node in the roster stays until both gossip and Raft
// have lost it for too long. Another member enters when both hear it and its limiter runs.
func (ll *leaderLoop) wanted(servers []datadir.Member, previous state.Roster) []string {
	var next []string
	room := ll.growth.room(time.Now(), len(previous.Nodes))
	for _, m := range servers {
		switch {
		case previous.Index == 0, m.ID == ll.self:
		case slices.Contains(previous.Nodes, m.ID):
			if ll.silence(m.ID) >= ll.silenceTimeout() {
				continue
			}
		default:
			if room <= 0 || !slices.Contains(ll.entrants, m.ID) {
				continue
			}
			room--
		}
		next = append(next, m.ID)
	}
	slices.Sort(next)
	return next
}

// silence returns how long a node has been silent, or 0 if gossip or Raft hears it. It counts from Raft's last contact, because
// gossip needs some seconds to declare a node dead.
func (ll *leaderLoop) silence(id string) time.Duration {
	lost, silent := ll.k.SilentSince(id)
	if !silent {
		return 0
	}
	if ll.gossip.IsAlive(id) {
		return 0
	}
	return time.Since(lost)
}

// MaxRestoreTime is the longest that a restore may take. The leader raises the horizon by up to that much.
const MaxRestoreTime = 8 * time.Minute
