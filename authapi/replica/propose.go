package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"sluice/authapi/base/tick"
	"sluice/raftfsm/state"
)

// Pauses between retries of a change whose outcome is unknown.
const (
	retryFirst    = 25 * time.Millisecond
	maxRetryPause = 400 * time.Millisecond
)

// ErrNoLeader is a state.ErrUnavailable from a node that has stopped waiting for a leader.
var ErrNoLeader = fmt.Errorf("%w: this node has no leader", state.ErrUnavailable)

// Propose applies a change at most once. If the outcome is unknown, it retries with the same request id until the outcome is
// known or ctx ends. A refusal is a *state.Refusal; the other errors are Cluster.Propose's.
func (c *Client) Propose(ctx context.Context, cmd state.Command) (state.Result, error) {
	if p := preparationOf(ctx); p.level > 0 || len(p.commands) > 0 {
		return c.proposePrepared(ctx, p, cmd)
	}
	applied := watch(ctx, cmd)
	var id [16]byte
	rand.Read(id[:])
	res, err := c.cluster.Propose(ctx, id, cmd)
	for pause := retryFirst; unknown(err); pause = min(2*pause, maxRetryPause) {
		if !tick.Pause(ctx, pause) {
			return res, state.ErrUnknown
		}
		res, err = c.cluster.Propose(ctx, id, cmd)
		if errors.Is(err, ErrNoLeader) {
			return res, state.ErrUnknown
		}
		// Whatever has stopped this attempt, the previous one may have been applied.
		if errors.Is(err, state.ErrUnavailable) {
			err = state.ErrUnknown
		} else if err != nil && !unknown(err) {
			return res, state.Unknown(err)
		}
	}
	if err != nil {
		return res, err
	}
	if applied != nil && res.Refused == "" && res.Replay == nil {
		applied()
	}
	return res, res.Err()
}

// ProposeUnlessGone is Propose for a command whose object may have ended meanwhile. It returns nil for [state.CodeNotFound].
func (c *Client) ProposeUnlessGone(ctx context.Context, cmd state.Command) error {
	if _, err := c.Propose(ctx, cmd); !RefusedWith(err, state.CodeNotFound) {
		return err
	}
	return nil
}

func unknown(err error) bool {
	return errors.Is(err, state.ErrUnknown) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// RefusedWith reports whether err is a refusal with this code.
func RefusedWith(err error, code string) bool {
	r, ok := errors.AsType[*state.Refusal](err)
	return ok && r.Code == code
}

// MaxResets is how many buckets one command resets.
const MaxResets = 64
