// Package departure lets a node leave the cluster permanently and hand its shares of the limits to another node, its heir.
//
// [Departure.RemoveNode] is the operator's request, [Departure.AwaitLeave] is the side of the node that leaves, and [Heir]
// receives the list of what that node has spent. The package is separate from membership because it needs the limiter and stops
// the public API.
//
// A node leaves in this order:
//
//  1. It asks the leader whether the remaining voters keep a majority.
//  2. It becomes unready and finishes its requests, as for a stop. It leaves the roster, and lends its shares until the new one applies.
//  3. Its limiter stops spending and giving, and records that on disk.
//  4. It sends its list to an heir, which stores it. One log entry then names the heir.
//  5. It transfers leadership, and the leader removes it from the configuration.
//  6. It writes left.json, so that the directory never starts again. It leaves gossip, and the process ends.
//
// After a crash before step 3, the node restarts as a normal member. After step 3, a restart serves no client and continues to
// leave. There is no way back, because the entry of step 4 may be committed although its reply was lost.
//
// The list travels from file to file in parts of 1 MiB, so neither end holds its bytes in memory. Several nodes may have stored
// it, and only the log entry makes one of them the heir. If no heir is found within 30 seconds, the node leaves anyway. Its
// share is then lost, like that of a node that was removed while it was down (see losses.go).
//
// If another voter dies meanwhile, the leader may refuse step 5. The node then stays as a voter without a share, and retries.
//
// A normal stop names no heir: a restarted node knows what it has spent, and would otherwise have to join again. It only lends
// its shares to a stand-in (see standin.go). With leave_on_stop, a stop takes the steps above, and the next
// start joins as a new node (see stop.go).
package departure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/base/tick"
	"sluice/limiter"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/gossip"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
	"sluice/node/membership"
	"sluice/raftfsm"
	"sluice/raftfsm/shares"
	"sluice/raftfsm/state"
)

// Config is what New needs. All fields are required.
type Config struct {
	Self        string // this node's id
	Log         *slog.Logger
	Clock       func() time.Time // the cluster's time
	Data        *datadir.Dir
	FSM         *raftfsm.FSM
	Network     *peer.Network
	Gossip      *gossip.Gossip
	Replica     *consensus.Replica
	Membership  *membership.Membership
	Heir        *Heir
	Limiter     func() *limiter.Limiter     // returns nil before the limiter is open
	Draining    func() bool                 // reports whether the node is going down
	ShortWindow func() time.Duration        // returns the longest window under a minute that is in use
	StopServing func(context.Context) error // makes the node unready and finishes its requests
}

// Departure lets this node leave the cluster, asks others to leave, and takes over their shares. It is safe for concurrent use.
type Departure struct {
	cfg Config

	leaving leaving
	drained atomic.Bool // finishRequests has returned
}

// New returns the departure of a node that is not leaving. It starts nothing.
func New(c Config) *Departure {
	d := &Departure{cfg: c}
	d.leaving.start = make(chan leaveRequest, 1)
	return d
}

const (
	// heirTimeout is how long the node searches for an heir before it leaves without one.
	heirTimeout = 30 * time.Second
	// leavePause is the pause before a retry.
	leavePause = 200 * time.Millisecond
)

// leaving is the progress of this node's departure.
type leaving struct {
	start chan leaveRequest // to AwaitLeave

	mu   sync.Mutex
	done chan struct{} // nil before it began; closed when the node has left, or could not
	err  error         // set before done is closed
}

// begin reports whether this call starts the departure. A failed departure can start again.
func (l *leaving) begin() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.done != nil {
		select {
		case <-l.done:
			if l.err == nil {
				return false
			}
		default:
			return false
		}
	}
	l.done, l.err = make(chan struct{}), nil
	return true
}

// begun reports whether the departure is under way or done.
func (l *leaving) begun() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.done != nil && l.err == nil
}

func (l *leaving) end(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = err
	close(l.done)
}

// wait waits for the end of a departure that has begun.
func (l *leaving) wait(ctx context.Context) error {
	l.mu.Lock()
	done := l.done
	l.mu.Unlock()
	select {
	case <-done:
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", state.ErrUnknown, context.Cause(ctx))
	}
}

// Begun reports whether this node is leaving or has left.
func (d *Departure) Begun() bool { return d.leaving.begun() }

// startLeaving starts the departure unless it has begun. After an error, nothing has changed.
func (d *Departure) startLeaving(ctx context.Context, req leaveRequest) error {
	lim := d.cfg.Limiter()
	if d.cfg.Replica.Running() == nil || lim == nil {
		return state.ErrUnavailable
	}
	if !d.leaving.begin() {
		return nil
	}
	if !lim.Leaving() {
		err := d.cfg.Membership.AskRemoval(ctx, membership.RemoveRequest{NodeID: d.cfg.Self, Check: true, Force: req.Force, By: req.By})
		if err != nil {
			d.leaving.end(err)
			return err
		}
	}
	d.leaving.start <- req
	return nil
}

// AwaitLeave waits for a request to leave, and leaves. It returns false if ctx ends first.
func (d *Departure) AwaitLeave(ctx context.Context) (left bool) {
	for {
		var req leaveRequest
		select {
		case req = <-d.leaving.start:
		case <-ctx.Done():
			return false
		}
		d.cfg.Log.Info("leaving the cluster", "asked_by", req.By)
		lim := d.cfg.Limiter()
		if !lim.Leaving() {
			d.finishRequests(ctx)
			d.yieldShares(ctx)
		}
		heir, err := d.leave(ctx, lim, req)
		d.leaving.end(err)
		if err != nil {
			if ctx.Err() == nil {
				d.cfg.Log.Error("could not leave", "error", err)
			}
			continue
		}
		d.cfg.Log.Info("left the cluster", "heir", heir)
		return true
	}
}

// Resume continues the departure of an earlier process. Call it if the limiter reports that the node is leaving.
func (d *Departure) Resume(ctx context.Context) {
	if err := d.startLeaving(ctx, leaveRequest{By: d.cfg.Self}); err != nil && ctx.Err() == nil {
		d.cfg.Log.Error("could not go on leaving", "error", err)
	}
}

// finishRequests stops serving, and waits for the running requests. A second call does nothing.
func (d *Departure) finishRequests(ctx context.Context) {
	if d.drained.Load() {
		return
	}
	if err := d.cfg.StopServing(ctx); err != nil {
		d.cfg.Log.Info("requests not finished in time", "error", err)
	}
	d.drained.Store(true)
}

// leave does steps 2 to 6 of the package comment. It gives up only if ctx ends or left.json cannot be written.
func (d *Departure) leave(ctx context.Context, lim *limiter.Limiter, req leaveRequest) (heir string, err error) {
	resumed := lim.Leaving()
	if resumed && d.cfg.Membership.IsRemoved(ctx) { // the cluster would take no last counts, however long this node tried
		heir = d.cfg.Membership.HeirOf(d.cfg.Self)
		return heir, d.markLeft(heir)
	}
	d.finishRequests(ctx)
	for {
		err := lim.Leave()
		if err == nil {
			break
		}
		d.cfg.Log.Error("leaving cannot be written down", "error", err)
		if !tick.Pause(ctx, time.Second) {
			return "", context.Cause(ctx)
		}
	}
	// If the earlier process died after the removal, steps 4 and 5 are over, and the members would refuse the calls.
	if !resumed || !d.cfg.Membership.IsRemoved(ctx) {
		if heir, err = d.bequeath(ctx, lim, req.By); err != nil {
			d.cfg.Log.Warn("no heir: this node's share stands idle until the windows end", "error", err)
		}
		d.FindStandIn(ctx) // for the stopped nodes whose shares this node holds
		if err := d.removeSelf(ctx, req); err != nil {
			return heir, err
		}
	}
	return heir, d.markLeft(heir)
}

// markLeft is step 6 of the package comment.
func (d *Departure) markLeft(heir string) error {
	if err := d.cfg.Data.SetLeft(heir, d.cfg.Clock()); err != nil {
		return err
	}
	if err := d.cfg.Gossip.Leave(); err != nil {
		d.cfg.Log.Info("gossip not left", "error", err)
	}
	return nil
}

// bequeath finds an heir, hands it what this node spent and commits that.
func (d *Departure) bequeath(ctx context.Context, lim *limiter.Limiter, by string) (heir string, err error) {
	ctx, cancel := context.WithTimeout(ctx, heirTimeout)
	defer cancel()
	var last error
	for {
		if heir := d.cfg.Membership.HeirOf(d.cfg.Self); heir != "" {
			return heir, nil
		}
		// No client can use this node's shares meanwhile, so members that are probably down come last.
		var alive, lost []string
		for _, id := range d.heirs(d.cfg.Self) {
			if d.cfg.Gossip.IsAlive(id) {
				alive = append(alive, id)
			} else {
				lost = append(lost, id)
			}
		}
		for _, candidate := range append(alive, lost...) {
			if last = d.bequeathTo(ctx, lim, candidate, by); last == nil {
				return candidate, nil
			}
			d.cfg.Log.Info("not handed over", "to", candidate, "error", last)
			if heir := d.cfg.Membership.HeirOf(d.cfg.Self); heir != "" || ctx.Err() != nil {
				break
			}
		}
		if !tick.Pause(ctx, leavePause) {
			if heir := d.cfg.Membership.HeirOf(d.cfg.Self); heir != "" {
				return heir, nil
			}
			return "", errors.Join(context.Cause(ctx), last)
		}
	}
}

// heirs returns the candidates for a node's shares, best first. The members in the newest roster come first, and of those the
// one that holds least, so that shares stay spread.
func (d *Departure) heirs(leaver string) []string {
	limits := d.cfg.FSM.Limiter()
	var roster []string
	if l := len(limits.Rosters); l > 0 {
		roster = limits.Rosters[l-1].Nodes
	}
	var in, out []string
	for _, m := range d.cfg.Membership.Members() {
		switch {
		case m.ID == leaver || shares.HasLeft(&limits, m.ID):
		case slices.Contains(roster, m.ID):
			in = append(in, m.ID)
		default:
			out = append(out, m.ID)
		}
	}
	return append(shares.Heirs(&limits, leaver, in), shares.Heirs(&limits, leaver, out)...)
}

// bequeathTo hands the list to one heir and commits the leave.
func (d *Departure) bequeathTo(ctx context.Context, lim *limiter.Limiter, heir, by string) error {
	path := filepath.Join(d.cfg.Heir.dir, "own")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("write list: %w", err)
	}
	defer func() {
		f.Close()
		os.Remove(path)
	}()
	q, err := lim.WriteHandoff(f)
	if err != nil {
		return fmt.Errorf("write list: %w", err)
	}
	if err := d.sendHandoff(ctx, heir, q, f); err != nil {
		return err
	}
	d.leaveSpendSummary(ctx, lim, heir)
	now := d.cfg.Clock()
	result, err := d.cfg.Replica.Propose(ctx, consensus.NewRequestID(), state.Leave{
		Leaver: d.cfg.Self, Heir: heir, List: q.List[:], Mark: q.MarkMillis, Applied: q.Applied,
		Audit: []state.AuditEvent{membership.OperatorEvent("cluster.node_left", d.cfg.Self, now, "heir", heir, "asked_by", by)},
	})
	// After a refusal, this node has usually become an heir since it wrote the list. The next list includes the inheritance.
	if err := cmp.Or(err, result.Err()); err != nil {
		return fmt.Errorf("commit leave: %w", err)
	}
	return nil
}

// sendHandoff sends the list in parts. Each answer gives the offset of the next part.
func (d *Departure) sendHandoff(ctx context.Context, heir string, q limiter.HandoffSummary, r io.ReaderAt) error {
	buf := make([]byte, handoffChunk)
	var offset int64
	for failures := 0; ; {
		part := handoffPart{list: q.List, offset: offset, total: q.Bytes, data: buf[:min(int64(len(buf)), q.Bytes-offset)]}
		if _, err := r.ReadAt(part.data, offset); err != nil {
			return fmt.Errorf("read list: %w", err)
		}
		reply, err := func() (handoffReply, error) {
			ctx, cancel := context.WithTimeout(ctx, peer.ServerTimeout)
			defer cancel()
			return callHandoff(ctx, d.cfg.Network.Client(), heir, part)
		}()
		var refused *peer.RefusedError
		switch {
		case err == nil && reply.Stored:
			return nil
		case err == nil && reply.Have >= 0 && reply.Have < q.Bytes:
			if reply.Have <= offset {
				failures++ // the heir starts over, or the part was lost
			} else {
				failures = 0
			}
			offset = reply.Have
		case errors.As(err, &refused):
			return fmt.Errorf("hand over: %w", err)
		default:
			failures++
		}
		if failures > 5 {
			return fmt.Errorf("hand over: no progress at byte %d of %d: %w", offset, q.Bytes, errors.Join(err, ctx.Err()))
		}
		if failures > 0 && !tick.Pause(ctx, leavePause) {
			return fmt.Errorf("hand over: %w", context.Cause(ctx))
		}
	}
}

// resign hands the leadership over, if this node has it.
func (d *Departure) resign(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := d.cfg.Membership.TransferLeadership(ctx, "", peer.SpaceLow); err != nil {
		d.cfg.Log.Info("leadership not handed over", "error", err)
	}
}

// removeSelf transfers leadership and asks the leader to remove this node. It retries until ctx ends, because the node can
// no longer serve.
func (d *Departure) removeSelf(ctx context.Context, req leaveRequest) error {
	for {
		d.resign(ctx)
		err := func() error {
			ctx, cancel := context.WithTimeout(ctx, consensus.ProposeTimeout)
			defer cancel()
			return d.cfg.Membership.AskRemoval(ctx, membership.RemoveRequest{NodeID: d.cfg.Self, Force: req.Force, By: req.By, Left: true})
		}()
		if err == nil || d.cfg.Membership.IsRemoved(ctx) {
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		d.cfg.Log.Info("not removed from the configuration yet", "error", err)
		if !tick.Pause(ctx, leavePause) {
			return context.Cause(ctx)
		}
	}
}

func (d *Departure) commit(ctx context.Context, cmd state.Command) error {
	ctx, cancel := context.WithTimeout(ctx, consensus.ProposeTimeout)
	defer cancel()
	result, err := d.cfg.Replica.Propose(ctx, consensus.NewRequestID(), cmd)
	return cmp.Or(err, result.Err())
}
