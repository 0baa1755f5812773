package consensus

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"sluice/authapi/base/histogram"
	"sluice/authapi/base/tick"
	"sluice/authapi/replica"
	"sluice/node/base/span"
	"sluice/node/base/wait"
	"sluice/node/cluster/peer"
	"sluice/raftfsm/state"
)

const (
	// ProposeTimeout is the timeout of a proposal whose context has no deadline.
	ProposeTimeout = 10 * time.Second
	// maxProposals is the maximum number of pending proposals. This node's own and forwarded ones are counted separately.
	maxProposals = 512
	// startTimeout is how long a proposal waits for Raft to run.
	startTimeout = 2 * time.Second
	retryFirst   = 10 * time.Millisecond
	// MaxRetryPause is the longest pause between two attempts.
	MaxRetryPause = 200 * time.Millisecond
)

// proposer is the only path from commands to Raft. It applies them if this node is the leader, and otherwise forwards them.
// Unlike Raft, it stops waiting when a context ends. It is safe for concurrent use.
type proposer struct {
	self      string
	consensus func() *Raft // returns nil before Raft runs
	forwarder *peer.Forwarder
	now       func() time.Time

	done, unavailable, unknown atomic.Uint64 // by outcome
	took                       *histogram.Histogram
	// fenceReason returns why this node neither proposes nor forwards, or "". admit returns an error if the leader refuses a
	// command.
	fenceReason func() string
	admit       func(state.Command) error
	level       func() uint64 // returns the cluster's level
	// own counts the pending proposals of this node's clients. foreign counts those that were forwarded to this node.
	own, foreign *wait.Slots
}

func newProposer(self string, consensus func() *Raft, forwarder *peer.Forwarder, now func() time.Time) *proposer {
	return &proposer{
		self: self, consensus: consensus, forwarder: forwarder, now: now,
		fenceReason: func() string { return "" }, admit: func(state.Command) error { return nil }, level: func() uint64 { return state.Level },
		own: wait.NewSlots(maxProposals), foreign: wait.NewSlots(maxProposals), took: histogram.New(histogram.SlowBounds),
	}
}

// NewRequestID returns a fresh id for a proposal.
func NewRequestID() (id [16]byte) {
	rand.Read(id[:])
	return id
}

// propose implements authapi.Cluster.Propose.
func (p *proposer) propose(ctx context.Context, requestID [16]byte, cmd state.Command) (state.Result, error) {
	if result, proceed, err := p.guardLevel(ctx, cmd); !proceed {
		return result, err
	}
	defer since(p.took, time.Now())
	ctx, ended := span.Within(ctx, "propose "+strings.TrimPrefix(fmt.Sprintf("%T", cmd), "state."))
	result, err := p.try(ctx, requestID, cmd)
	ended(err)
	switch {
	case err == nil:
		p.done.Add(1)
		replica.NoteApplied(ctx, cmd, result)
	case errors.Is(err, state.ErrUnknown):
		p.unknown.Add(1)
	default:
		p.unavailable.Add(1)
	}
	return result, err
}

// guardLevel calls the context's [replica.LevelGuard] if the leader would raise the level for cmd. A command that would change
// nothing does not justify raising the level. It is not proposed, and gets the result of its [replica.Trial].
func (p *proposer) guardLevel(ctx context.Context, cmd state.Command) (_ state.Result, proceed bool, err error) {
	need := state.LevelOf(cmd.CommandType())
	raise, raises := cmd.(state.RaiseLevel)
	if raises {
		need = max(need, raise.Level)
	}
	// Below the floor, the level rises at once anyway.
	if have := p.level(); have >= need || have < state.Floor {
		return state.Result{}, true, nil
	}
	if !raises {
		if result, changes, err := replica.Try(ctx, state.RaiseLevel{Level: state.Level}, cmd); err != nil || !changes {
			return result, false, err
		}
	}
	err = replica.GuardLevel(ctx, need)
	return state.Result{}, err == nil, err
}

func (p *proposer) try(ctx context.Context, requestID [16]byte, cmd state.Command) (state.Result, error) {
	envelope, err := state.Encode(state.Envelope{RequestID: requestID, ProposedAt: p.now().UnixMilli(), Command: cmd})
	if err != nil {
		return state.Result{}, err
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, ProposeTimeout)
		defer cancel()
	}
	// A fenced node could not apply the entry, so it does not forward either.
	if reason := p.fenceReason(); reason != "" {
		return state.Result{}, fmt.Errorf("%w: %s", state.ErrUnavailable, reason)
	}
	if !p.own.Take() {
		return state.Result{}, fmt.Errorf("%w: %d proposals wait already", state.ErrUnavailable, maxProposals)
	}
	defer p.own.Release()
	result, err := p.untilDone(ctx, cmd, envelope)
	if err != nil {
		return state.Result{}, err
	}
	// Read-your-writes: the client's next request may come to this node.
	r := p.consensus()
	if r == nil {
		return state.Result{}, fmt.Errorf("%w: stopping", state.ErrUnknown)
	}
	if err := r.cfg.fsm.WaitApplied(ctx, result.Index); err != nil {
		return state.Result{}, state.Unknown(fmt.Errorf("applied by the cluster but not here yet: %w", err))
	}
	return result, nil
}

// untilDone retries until the command is applied or permanently refused, or ctx ends. All attempts carry the same request id,
// so the command takes effect once.
func (p *proposer) untilDone(ctx context.Context, cmd state.Command, envelope []byte) (state.Result, error) {
	unknown := false
	pause := retryFirst
	for began := time.Now(); ; {
		r := p.consensus()
		if r == nil && time.Since(began) < startTimeout && tick.Pause(ctx, retryFirst) {
			continue // Raft does not run yet
		}
		if r == nil || r.raft.State() == raft.Shutdown {
			return state.Result{}, p.ended(unknown, errors.New("raft does not run"))
		}
		changed := r.leadership.Wait()
		result, err := p.attempt(ctx, r, cmd, envelope)
		if err == nil {
			return result, nil
		}
		_, refused := errors.AsType[*peer.RefusedError](err)
		unknown = unknown || (!refused && !Untouched(ctx, err))
		if refused || ctx.Err() != nil {
			return state.Result{}, p.ended(unknown, err)
		}
		timer := time.NewTimer(pause)
		select {
		case <-changed:
		case <-timer.C:
			pause = min(2*pause, MaxRetryPause)
		case <-ctx.Done():
			timer.Stop()
			return state.Result{}, p.ended(unknown, err)
		}
		timer.Stop()
	}
}

// Untouched reports whether the error of an attempt under ctx proves that the leader has done nothing, and that a retry may help.
// The end of ctx proves nothing about a call that was sent, although its cause can be a state.ErrUnavailable.
func Untouched(ctx context.Context, err error) bool {
	switch {
	case errors.Is(err, state.ErrUnknown):
		return false
	case errors.Is(err, peer.ErrNotLeader), errors.Is(err, peer.ErrNotSent), errors.Is(err, peer.ErrNoAddress):
		return true
	}
	cutShort := ctx.Err() != nil && errors.Is(err, context.Cause(ctx))
	return errors.Is(err, state.ErrUnavailable) && !cutShort
}

// ended returns the error of an abandoned proposal.
func (p *proposer) ended(unknown bool, cause error) error {
	if unknown {
		return state.Unknown(cause)
	}
	return fmt.Errorf("%w: %w", state.ErrUnavailable, cause)
}

// attempt tries once, here or at the leader.
func (p *proposer) attempt(ctx context.Context, r *Raft, cmd state.Command, envelope []byte) (state.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, peer.AttemptTimeout)
	defer cancel()
	if r.Leads() {
		if err := p.admit(cmd); err != nil {
			return state.Result{}, err
		}
		return r.apply(ctx, envelope)
	}
	leader := r.Leader()
	if leader == "" || leader == p.self {
		return state.Result{}, peer.ErrNotLeader
	}
	return p.forwarder.Forward(ctx, leader, envelope, r.under)
}

// serve applies a command that a peer forwarded. The bytes are decoded first, because an invalid command would stop every
// node that finds it in its log.
func (p *proposer) serve(ctx context.Context, envelope []byte) (state.Result, error) {
	decoded, err := state.Decode(envelope)
	if err != nil {
		return state.Result{}, &peer.RefusedError{Reason: err.Error()}
	}
	r := p.consensus()
	if r == nil {
		return state.Result{}, state.ErrUnavailable
	}
	if !p.foreign.Take() {
		return state.Result{}, state.ErrUnavailable
	}
	defer p.foreign.Release()
	if r.Leads() {
		if err := p.admit(decoded.Command); err != nil {
			return state.Result{}, err
		}
	}
	return r.apply(ctx, envelope)
}

// apply proposes an entry as the leader and waits until this node has applied it.
// Errors: peer.ErrNotLeader and state.ErrUnavailable mean that nothing happened; anything else leaves the outcome unknown.
func (r *Raft) apply(ctx context.Context, envelope []byte) (state.Result, error) {
	if !r.Leads() {
		return state.Result{}, peer.ErrNotLeader
	}
	if r.cfg.beforePropose != nil {
		if err := r.cfg.beforePropose(ctx, r, envelope); err != nil {
			return state.Result{}, err
		}
	}
	return r.Commit(ctx, envelope)
}

// Commit proposes an encoded command as the leader and waits until this node has applied it. It skips the check of
// StartConfig.BeforePropose. peer.ErrNotLeader and state.ErrUnavailable mean that nothing happened. Any other error leaves the outcome
// unknown.
func (r *Raft) Commit(ctx context.Context, envelope []byte) (_ state.Result, err error) {
	ctx, ended := span.Within(ctx, "replicate")
	defer func() { ended(err) }()
	if err := r.gate.wait(ctx, r.commitsSlowly); err != nil {
		return state.Result{}, err
	}
	future, err := r.enqueue(envelope)
	if err != nil {
		return state.Result{}, err
	}
	return r.resultOf(ctx, future)
}

// resultOf waits until this node has applied an entry. peer.ErrNotLeader and state.ErrUnavailable mean that the entry is
// in no log. Any other error is a state.ErrUnknown.
func (r *Raft) resultOf(ctx context.Context, future raft.ApplyFuture) (state.Result, error) {
	err := r.await(ctx, future)
	r.noteTransfer(err, r.raft.CurrentTerm())
	if err != nil {
		err = Classify(err)
		if !Untouched(ctx, err) {
			err = state.Unknown(err)
		}
		return state.Result{}, err
	}
	switch response := future.Response().(type) {
	case state.Result:
		return response, nil
	case error:
		// The state has failed or is closed: this process is about to end, and the entry is in the log.
		return state.Result{}, state.Unknown(fmt.Errorf("apply: %w", response))
	default:
		return state.Result{}, state.Unknown(fmt.Errorf("apply: unexpected response %T", response))
	}
}

// Classify translates an error of Raft. It returns peer.ErrNotLeader or state.ErrUnavailable if Raft refused before it touched
// the log. A lost leadership, a shutdown, an expired wait and any error of the store leave the outcome unknown.
func Classify(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		return peer.ErrNotLeader
	case errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", state.ErrUnavailable, err)
	default:
		return fmt.Errorf("apply: %w", err)
	}
}

// ProposeHere proposes a command only if this node is the leader, and never forwards it. The errors are those of [Raft.Commit] and
// StartConfig.BeforePropose.
func (r *Raft) ProposeHere(ctx context.Context, now time.Time, cmd state.Command) (state.Result, error) {
	envelope, err := state.Encode(state.Envelope{RequestID: NewRequestID(), ProposedAt: now.UnixMilli(), Command: cmd})
	if err != nil {
		return state.Result{}, err
	}
	return r.apply(ctx, envelope)
}

// enqueue hands a proposal to Raft, unless nothing may be proposed now.
func (r *Raft) enqueue(envelope []byte) (raft.ApplyFuture, error) {
	r.proposing.RLock()
	defer r.proposing.RUnlock()
	if r.restoring {
		return nil, &peer.NotYetError{Reason: "a backup is being restored"} // this reason reaches the other nodes
	}
	return r.raft.Apply(r.stamped(envelope), enqueueTimeout), nil
}
