package membership

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/raftfsm/state"
)

// errLevel means that a command needs a higher level than the cluster has.
var errLevel = errors.New("the cluster's level is too low")

// LevelOf returns the level of a node that reported said. Versions without levels report 0, which means 1.
func LevelOf(said uint64) uint64 { return max(said, 1) }

// MayCommit returns nil if every member's version knows the command. A member would stop at an unknown command. MayCommit runs
// on the leader, and raises the cluster's level if the command needs that.
func (ms *Membership) MayCommit(ctx context.Context, k *consensus.Raft, envelope []byte) error {
	command := state.TypeOf(envelope)
	if ms.cfg.FSM.Level() < state.Floor && command != state.TypeBarrier && command != state.TypeRaiseLevel {
		return errBelowFloor
	}
	level := state.LevelOf(command)
	if command == state.TypeRaiseLevel { // a member that does not know the new level would refuse what the others apply
		e, err := state.Decode(envelope)
		if err != nil {
			return err
		}
		if raise, ok := e.Command.(state.RaiseLevel); ok {
			level = max(level, raise.Level)
		}
	}
	if level <= ms.cfg.FSM.Level() {
		return nil
	}
	return ms.RaiseLevel(ctx, k, level)
}

// RaiseLevel raises the cluster's level to at least level. It returns a *peer.RefusedError if a member does not support that
// level or does not answer. Below the floor, a silent member holds the rise back only for a while.
func (ms *Membership) RaiseLevel(ctx context.Context, k *consensus.Raft, level uint64) error {
	ms.levels.Lock() // no node joins meanwhile
	defer ms.levels.Unlock()
	// A leader that rebuilds its state may have yet to apply the last rise. It must not end the way back for that.
	if _, err := k.ProposeHere(ctx, ms.cfg.Clock(), state.Barrier{}); err != nil {
		return err
	}
	if level <= ms.cfg.FSM.Level() {
		return nil
	}
	servers, err := k.Servers()
	if err != nil {
		return err
	}
	common, behind := state.Level, []string(nil)
	for i, h := range ms.AskMembers(ctx, servers) {
		if h.Err != nil {
			behind = append(behind, fmt.Sprintf("%s does not answer", servers[i].ID))
			continue
		}
		known := LevelOf(h.Reply.Level)
		if known < level {
			behind = append(behind, fmt.Sprintf("%s, version %s, knows levels up to %d", servers[i].ID, h.Reply.Version, known))
		}
		common = min(common, known)
	}
	var rise state.Command = state.RaiseLevel{Level: common}
	if len(behind) > 0 && ms.mayForce() {
		ms.cfg.Log.Warn("the level rises without some members: they must run this version when they return", "members", strings.Join(behind, "; "))
		rise = state.ForceLevel{Level: common}
	} else if len(behind) > 0 {
		return &peer.RefusedError{Reason: fmt.Sprintf("%v: this requires level %d; the level is raised from %d once every member runs a version that supports it: %s",
			errLevel, level, ms.cfg.FSM.Level(), strings.Join(behind, "; "))}
	}
	envelope, err := state.Encode(state.Envelope{RequestID: consensus.NewRequestID(), ProposedAt: ms.cfg.Clock().UnixMilli(), Command: rise})
	if err != nil {
		return err
	}
	if _, err := k.Commit(ctx, envelope); err != nil {
		return err
	}
	ms.cfg.Log.Info("cluster's level raised: versions that do not know it can no longer be members", "level", common)
	return nil
}

// levelDelay is how long all members have to support a newer level before the leader raises it by itself. Until then each
// node can be downgraded.
const levelDelay = 10 * time.Minute

// maintain returns what the leader does once a second for the API and for the cluster's level.
func (ms *Membership) maintain(k *consensus.Raft) func(context.Context) error {
	watch := levelWatch{
		delay:  levelDelay,
		now:    time.Now,
		level:  ms.cfg.FSM.Level,
		common: func(ctx context.Context) uint64 { return ms.commonLevel(ctx, k) },
		raise:  func(ctx context.Context, level uint64) error { return ms.raiseAfterDelay(ctx, k, level) },
	}
	return func(ctx context.Context) error {
		err := errors.Join(ms.cfg.Operator().Maintain(ctx), watch.look(ctx))
		var due int64
		if !watch.since.IsZero() {
			due = ms.cfg.Clock().Add(watch.delay - time.Since(watch.since)).UnixMilli()
		}
		ms.levelDue.Store(due)
		return err
	}
}

// raiseAfterDelay raises the level, and records that the cluster has done so by itself.
func (ms *Membership) raiseAfterDelay(ctx context.Context, k *consensus.Raft, level uint64) error {
	from := ms.cfg.FSM.Level()
	if from >= level { // an operator's call has raised it while the members were asked
		return nil
	}
	if err := ms.RaiseLevel(ctx, k, level); err != nil {
		return err
	}
	event := ms.LevelEvent(from)
	event.ActorType = "system"
	ms.Record(ctx, event)
	return nil
}

// LevelEvent returns the audit event for a rise that has just happened. from is the previous level. more are names and values of details.
func (ms *Membership) LevelEvent(from uint64, more ...string) state.AuditEvent {
	levels := []string{"from", strconv.FormatUint(from, 10), "to", strconv.FormatUint(ms.cfg.FSM.Level(), 10)}
	return OperatorEvent("cluster.level_raised", ms.self, ms.cfg.Clock(), append(levels, more...)...)
}

// LevelRises returns when this node will raise the cluster's level if it still leads then, in Unix milliseconds. It returns 0 if
// no rise is due.
func (ms *Membership) LevelRises() int64 {
	if ms.cfg.FSM.Level() >= state.Level {
		return 0
	}
	return ms.levelDue.Load()
}

// commonLevel returns the highest level that every member's version knows, 0 if one does not answer.
func (ms *Membership) commonLevel(ctx context.Context, k *consensus.Raft) uint64 {
	servers, err := k.Servers()
	if err != nil {
		return 0
	}
	common := state.Level
	for _, h := range ms.AskMembers(ctx, servers) {
		if h.Err != nil {
			return 0
		}
		common = min(common, LevelOf(h.Reply.Level))
	}
	return common
}

// levelWatch raises the cluster's level once all members have supported a newer one for a while. That level's corrected rules
// then take effect even if no command needs it.
type levelWatch struct {
	delay  time.Duration
	now    func() time.Time // monotonic
	level  func() uint64
	common func(context.Context) uint64
	raise  func(context.Context, uint64) error

	asked time.Time // when common was asked last
	since time.Time // since when it is above level; zero if it is not
}

// look is called again and again while this node leads.
func (w *levelWatch) look(ctx context.Context) error {
	now := w.now()
	if w.level() >= state.Level || now.Sub(w.asked) < w.delay/100 {
		return nil
	}
	if now.Sub(w.asked) > w.delay/10 { // another node has led meanwhile, so a downgrade may have gone unnoticed
		w.since = time.Time{}
	}
	w.asked = now
	common := w.common(ctx)
	switch {
	case common <= w.level():
		w.since = time.Time{}
	case w.since.IsZero():
		w.since = now
	case now.Sub(w.since) >= w.delay:
		return w.raise(ctx, common)
	}
	return nil
}
