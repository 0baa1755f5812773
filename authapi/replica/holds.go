package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"sluice/authapi/base/tick"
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

// NameHold makes a claim name the hold that it is about to open, so that a retry can get that hold. claim may be nil.
func NameHold(claim *state.Idempotency, id quota.HoldID) {
	if claim != nil {
		claim.Hold = id[:]
	}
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
	if claim != nil {
		claim = new(*claim) // the call's next attempt names another hold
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

// release retries a settlement until the log has decided it, or ctx ends. A refusal means that there is nothing to release.
func (c *Client) release(ctx context.Context, hold *abandonedHold) {
	for {
		err := c.tryRelease(ctx, hold)
		if !unknown(err) && !errors.Is(err, state.ErrUnavailable) {
			return
		}
		if !tick.Pause(ctx, maxRetryPause) {
			c.log.Warn("the hold of a failed call may stay until it expires", "hold", quota.FormatHoldID(hold.settlement.ID))
			return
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
	// The key is freed first, so that a retry opens another hold. If a retry has got this one, the log refuses, and the hold stays.
	if hold.claim != nil {
		_, err := c.Propose(ctx, state.EndClaim{Answer: *hold.claim})
		if err != nil && !RefusedWith(err, state.CodeNotFound) {
			return err
		}
	}
	_, err := c.changeHold(ctx, hold.settlement)
	return err
}

func (c *Client) changeHold(ctx context.Context, change quota.HoldChange) (state.Result, error) {
	return c.Propose(ctx, state.ChangeHold{Change: quota.Encode(change)})
}
