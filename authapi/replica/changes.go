package replica

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// errPartly is the cause of an unknown outcome if a request has failed between two of its commands.
var errPartly = errors.New("a part of the change was made, and the cluster has not taken the rest")

// Changes records whether a request has changed the state. An error of Propose speaks only of one command, and a request may need
// several. The zero value is ready. It is safe for concurrent use.
type Changes struct{ made atomic.Bool }

type changesKey struct{}

// WithChanges returns a context whose applied commands c records.
func WithChanges(ctx context.Context, c *Changes) context.Context {
	return context.WithValue(ctx, changesKey{}, c)
}

// NoteApplied tells the context's [Changes] of a command's result.
func NoteApplied(ctx context.Context, cmd state.Command, result state.Result) {
	switch cmd.(type) {
	case state.Barrier, state.AppendAudit, state.RaiseLevel: // they accompany a change, and a rise of the level is reported separately
	case state.ClaimRequest, state.EndClaim, state.ChangeHold: // a request that fails takes these back
	default:
		c, _ := ctx.Value(changesKey{}).(*Changes)
		if c != nil && result.Refused == "" {
			c.made.Store(true)
		}
	}
}

// Outcome returns the error to report for a request that has failed with err. c may be nil.
func (c *Changes) Outcome(err error) error {
	if c == nil || !c.made.Load() || !web.Unchanged(err) {
		return err
	}
	if _, worded := errors.AsType[*web.Problem](err); worded { // its text denies the change
		return state.Unknown(errPartly)
	}
	return state.Unknown(fmt.Errorf("%w: %w", errPartly, err))
}
