package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

const (
	// maxAbandoned bounds the holds that wait for their release. Further ones stay until they expire.
	maxAbandoned = 16384
	// releaseTimeout bounds one attempt to release a hold.
	releaseTimeout = 2 * time.Second
)

// errHoldAbandoned tells the caller that a retry is safe.
var errHoldAbandoned = fmt.Errorf("%w: the hold was not confirmed, and will be released", state.ErrUnavailable)

// errHoldClaimed is for a hold whose Idempotency-Key another call has claimed.
var errHoldClaimed = fmt.Errorf("%w: the hold's Idempotency-Key is taken", state.ErrUnavailable)

// abandonedHold is what a failed call may have left in the log.
type abandonedHold struct {
	settlement quota.HoldChange   // releases the hold
	claim      *state.Idempotency // nil for none
}

// OpenHold is Propose for a change that opens a hold. If the outcome stays unknown, the client never learns the hold's ID, and
// could not end the hold. So [Client.ReleaseAbandoned] ends it, and the error is a state.ErrUnavailable.
// claim may be nil; see [state.ChangeHold].
func (c *Client) OpenHold(ctx context.Context, change quota.HoldChange, claim *state.Idempotency) (state.Result, error) {
	result, err := c.Propose(ctx, state.ChangeHold{Change: quota.Encode(change), Claim: claim})
	if result.Replay != nil {
		return result, errHoldClaimed
	}
	if !errors.Is(err, state.ErrUnknown) {
		return result, err
	}
	select {
	case c.abandoned <- &abandonedHold{quota.HoldChange{ID: change.ID, Organization: change.Organization}, claim}:
		return result, errHoldAbandoned
	default:
		return result, err
	}
}

// ReleaseAbandoned releases the holds of failed calls as soon as the log answers. It runs until ctx ends.
func (c *Client) ReleaseAbandoned(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case hold := <-c.abandoned:
			c.release(ctx, hold)
		}
	}
}

// release retries a settlement until the log has decided it, or ctx ends. A refusal means that no such hold is open.
func (c *Client) release(ctx context.Context, hold *abandonedHold) {
	for {
		err := c.tryRelease(ctx, hold)
		if !unknown(err) && !errors.Is(err, state.ErrUnavailable) {
			return
		}
		select {
		case <-ctx.Done():
			c.log.Warn("the hold of a failed call may stay until it expires", "hold", quota.FormatHoldID(hold.settlement.ID))
			return
		case <-time.After(maxRetryPause):
		}
	}
}

func (c *Client) tryRelease(ctx context.Context, hold *abandonedHold) error {
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	// The failed proposal may still be on its way. An empty hold takes its ID first, so that it then counts as a repetition.
	empty := hold.settlement
	empty.Open = new(quota.Hold)
	empty.TTL = releaseTimeout.Milliseconds()
	if _, err := c.changeHold(ctx, empty); err != nil {
		return err
	}
	if _, err := c.changeHold(ctx, hold.settlement); err != nil || hold.claim == nil {
		return err
	}
	_, err := c.Propose(ctx, state.EndClaim{Answer: *hold.claim}) // so that a retry can open another hold
	return err
}

func (c *Client) changeHold(ctx context.Context, change quota.HoldChange) (state.Result, error) {
	return c.Propose(ctx, state.ChangeHold{Change: quota.Encode(change)})
}
