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

// A node that stops gracefully gives its shares to a stand-in (see limiter.StandIns):
//
//  1. It finds a member that is not stopping itself.
//  2. One log entry names that member. The peers then send their requests for loans to both, and the node stays in the roster.
//  3. It sends the shares. The call is never retried, because the shares must not be in two places.
//
// After its restart, the node takes the shares back before it becomes ready. Another entry then ends the stand-in. If the
// stand-in has stopped lending by then, the node gets the counters of long windows from its records, as soon as it answers.

const (
	pathStandInAsk     = "/v1/standin/ask"
	pathStandInHold    = "/v1/standin/hold"
	pathStandInRelease = "/v1/standin/release"
	pathStandInLent    = "/v1/standin/lent"

	// maxShares bounds the bytes of a node's shares. That is enough for about two million buckets.
	maxShares = 128 << 20
	// standInTimeout is the most that finding a stand-in adds to a stop, and askTimeout is the time for one member's consent.
	standInTimeout = 4 * time.Second
	askTimeout     = 500 * time.Millisecond
	// takeBackTimeout is how long a restarted node tries to get its shares back before it serves without them. The time
	// starts once the node has caught up with a leader's log. It also bounds each call to the stand-in.
	takeBackTimeout = 5 * time.Second
	takeBackPause   = 20 * time.Millisecond
	// emptyTimeout is how long the log may name this node as a stand-in although it does not have the shares.
	emptyTimeout = 2 * standInTimeout
)

// errStopping is the answer of a node that cannot be a stand-in.
var errStopping = &peer.RefusedError{Reason: "this node is stopping too"}

// FindStandIn gives this node's shares to another member, together with those that it holds as a stand-in. Call it
// when the node has stopped serving. If it fails, the node's shares stay unused while it is down.
func (d *Departure) FindStandIn(ctx context.Context) {
	lim := d.cfg.Limiter()
	if lim == nil || d.cfg.Replica.LeaderID() == "" || !d.majorityStays() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, standInTimeout)
	defer cancel()
	holder := d.willingMember(ctx)
	if holder == "" {
		return
	}
	s := lim.StandIns()
	long, err := s.Check()
	if err == nil {
		until := d.cfg.Clock().UnixMilli() + shares.StandInMillis
		in := state.StandIn{Node: d.cfg.Self, Incarnation: lim.Incarnation(), Holder: holder, UntilMillis: until, Long: long}
		err = d.move(ctx, s, state.SetStandIn{StandIn: in}, func() ([]byte, error) { return s.Give(limiter.StandIn(in)) })
	}
	if err != nil && !lim.Leaving() {
		d.cfg.Log.Info("no stand-in: this node's shares stay unused while it is down", "error", err)
	}
	for _, in := range d.cfg.FSM.Limiter().StandIns {
		if in.Holder != d.cfg.Self || !s.Holds(in.Node) {
			continue
		}
		in.Holder = holder
		err := d.move(ctx, s, state.SetStandIn{StandIn: in, Previous: d.cfg.Self}, func() ([]byte, error) { return s.PassOn(in.Node), nil })
		if err != nil {
			d.cfg.Log.Info("a stopped node's shares are not passed on", "node", in.Node, "error", err)
		}
	}
}

// majorityStays reports whether the other voters that run are a majority. Otherwise the cluster is going down, and each node's
// shares are better kept in its own files.
func (d *Departure) majorityStays() bool {
	voters, staying := 0, 0
	for _, m := range d.cfg.Membership.Members() {
		if m.Voter {
			voters++
			if m.ID != d.cfg.Self && d.cfg.Gossip.IsAlive(m.ID) {
				staying++
			}
		}
	}
	return staying > voters/2
}

// willingMember returns a member that agrees to be a stand-in and keeps up with the log, or "". It prefers those that stand in
// for fewer nodes.
func (d *Departure) willingMember(ctx context.Context) string {
	load := map[string]int{}
	for _, in := range d.cfg.FSM.Limiter().StandIns {
		load[in.Holder]++
	}
	candidates := d.heirs(d.cfg.Self)
	slices.SortStableFunc(candidates, func(a, b string) int { return load[a] - load[b] })
	for _, id := range candidates {
		if !d.cfg.Gossip.IsAlive(id) {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		_, err := peer.Call[struct{}](ctx, d.cfg.Network.Client(), id, pathStandInAsk, d.cfg.FSM.AppliedIndex(), peer.MaxSmallBody)
		if cancel(); err == nil {
			return id
		}
	}
	return ""
}

// move commits c, and then sends the shares that give returns to the new holder.
func (d *Departure) move(ctx context.Context, s *limiter.StandIns, c state.SetStandIn, give func() ([]byte, error)) error {
	if err := d.commit(ctx, c); err != nil {
		return fmt.Errorf("commit stand-in: %w", err)
	}
	// Peers that do not know the entry would not find the shares. They learn of it at about the same time as the holder.
	for limits := d.cfg.FSM.Limiter(); shares.StandInFor(&limits, c.StandIn.Node) != c.StandIn; limits = d.cfg.FSM.Limiter() {
		if !tick.Pause(ctx, takeBackPause) {
			return context.Cause(ctx)
		}
	}
	if _, err := peer.Call[struct{}](ctx, d.cfg.Network.Client(), c.StandIn.Holder, pathStandInAsk, d.cfg.FSM.AppliedIndex(), peer.MaxSmallBody); err != nil {
		return err
	}
	data, err := give()
	if err != nil || data == nil {
		return err
	}
	_, err = peer.Call[struct{}](ctx, d.cfg.Network.Client(), c.StandIn.Holder, pathStandInHold, data, peer.MaxSmallBody)
	if refused := (*peer.RefusedError)(nil); errors.As(err, &refused) || errors.Is(err, peer.ErrNotSent) {
		return errors.Join(err, s.Keep(c.StandIn.Node, data))
	}
	if err == nil {
		d.cfg.Log.Info("shares given to a stand-in", "node", c.StandIn.Node, "stand_in", c.StandIn.Holder, "bytes", len(data))
	}
	return err
}

// KeepStandIns takes this node's shares back from its stand-in. Until ctx ends, it then ends the stand-ins that no longer lend: this
// node's own, and those for which this node has no shares.
func (d *Departure) KeepStandIns(ctx context.Context, lim *limiter.Limiter) {
	changed, cancel := d.changes()
	defer cancel()
	s := lim.StandIns()
	if s.Away() {
		d.takeBack(ctx, s)
	}
	for emptySince := map[state.StandIn]time.Time{}; ctx.Err() == nil; {
		empty := map[state.StandIn]time.Time{}
		for _, in := range d.cfg.FSM.Limiter().StandIns {
			end := state.SetStandIn{StandIn: state.StandIn{Node: in.Node, Incarnation: in.Incarnation}}
			switch {
			case in.Holder != "" && in.Node == d.cfg.Self && in.Incarnation < lim.Incarnation():
			case in.Holder == d.cfg.Self && !s.Holds(in.Node):
				if empty[in] = emptySince[in]; empty[in].IsZero() {
					empty[in] = time.Now()
				}
				if end.Previous = d.cfg.Self; time.Since(empty[in]) < emptyTimeout {
					continue
				}
			default:
				continue
			}
			if err := d.commit(ctx, end); err != nil {
				d.cfg.Log.Debug("stand-in not ended yet", "node", in.Node, "error", err)
			}
		}
		emptySince = empty
		tick.Receive(ctx, changed)
	}
}

// takeBack lets the limiter decide again, with the shares that its stand-in has held if that node can be reached.
func (d *Departure) takeBack(ctx context.Context, s *limiter.StandIns) {
	var data []byte
	var err error
	kept := s.Kept()
	if !kept {
		data, err = d.fetchShares(ctx)
	}
	if data == nil && ctx.Err() != nil {
		return // the next process may still get them
	}
	if data == nil && !kept && d.cfg.Replica.LeaderID() != "" {
		d.recoverLent(ctx, s)
	}
	if err = errors.Join(err, s.TakeBack(data)); err != nil || data == nil && !kept {
		d.cfg.Log.Info("this node's shares did not come back from a stand-in", "long_windows_lost", s.Awaited() != 0, "error", err)
	}
}

// recoverLent asks the members for the records of a stand-in that has not returned this node's shares of long windows.
func (d *Departure) recoverLent(ctx context.Context, s *limiter.StandIns) {
	if incarnation := s.Awaited(); incarnation != 0 {
		d.askMembers(ctx, pathStandInLent, incarnation, maxShares, d.cfg.Gossip.IsAlive, func(holder string, lent []byte) {
			if s.Recover(lent) {
				d.cfg.Log.Info("shares of long windows recovered from a stand-in's records", "stand_in", holder)
			}
		})
	}
}

// fetchShares asks this node's stand-in to release the shares. It returns nil if no stand-in has them, or none answers in time.
func (d *Departure) fetchShares(ctx context.Context) (data []byte, err error) {
	for deadline := time.Now().Add(takeBackTimeout); time.Now().Before(deadline); {
		_, caughtUp := d.cfg.Replica.Freshness().Age(time.Now())
		limits := d.cfg.FSM.Limiter()
		holder := shares.StandInFor(&limits, d.cfg.Self).Holder
		// The stand-in goes on until this node can take its place: with a leader, the current state, a horizon and gossip.
		switch {
		case d.cfg.Replica.Leaderless() && d.cfg.Replica.Resumed():
			return nil, nil // this node must serve now
		case !caughtUp:
			// The node serves nothing yet, so waiting costs nothing. A leader can need many seconds to find it at a new address.
			deadline = time.Now().Add(takeBackTimeout)
		case d.cfg.Replica.LeaderID() == "":
		case limits.Horizon <= d.cfg.Clock().UnixMilli():
		case holder == "":
			return nil, nil
		case d.cfg.Gossip.IsAlive(holder):
			try, cancel := context.WithTimeout(ctx, takeBackTimeout)
			data, err = peer.Call[[]byte](try, d.cfg.Network.Client(), holder, pathStandInRelease, struct{}{}, maxShares)
			if cancel(); err == nil {
				return data, nil
			}
		}
		if !tick.Pause(ctx, takeBackPause) {
			break
		}
	}
	return nil, err
}

func (d *Departure) registerStandIn(s *peer.Server) {
	peer.HandlePost(s, pathStandInAsk, peer.Members, func(ctx context.Context, _ string, index uint64) error {
		if lim := d.cfg.Limiter(); lim == nil || d.cfg.Draining() || lim.StandIns().Away() {
			return errStopping
		}
		return d.cfg.FSM.WaitApplied(ctx, index)
	})
	peer.Handle(s, pathStandInHold, peer.Members, maxShares, func(_ context.Context, _ string, data []byte) (struct{}, error) {
		lim := d.cfg.Limiter()
		if lim == nil {
			return struct{}{}, errStopping
		}
		if err := lim.StandIns().Hold(data); err != nil {
			return struct{}{}, &peer.RefusedError{Reason: err.Error()}
		}
		return struct{}{}, nil
	})
	peer.Handle(s, pathStandInRelease, peer.Members, peer.MaxSmallBody, func(_ context.Context, caller string, _ struct{}) ([]byte, error) {
		if lim := d.cfg.Limiter(); lim != nil {
			return lim.StandIns().Release(caller), nil
		}
		return nil, state.ErrUnavailable
	})
	peer.Handle(s, pathStandInLent, peer.Members, peer.MaxSmallBody, func(_ context.Context, caller string, incarnation uint64) ([]byte, error) {
		if lim := d.cfg.Limiter(); lim != nil {
			return lim.StandIns().Lent(caller, incarnation), nil
		}
		return nil, state.ErrUnavailable
	})
}
