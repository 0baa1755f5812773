package replica

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// LevelGuard is called before a node proposes a command that needs a higher level than the cluster has. The leader would raise the
// level for any such command, and no node can go back to the previous version afterwards. An error stops the command.
type LevelGuard func(ctx context.Context, need uint64) error

type levelGuardKey struct{}

// WithLevelGuard returns a context whose proposals must pass guard. A nil guard lets all pass.
func WithLevelGuard(ctx context.Context, guard LevelGuard) context.Context {
	return context.WithValue(ctx, levelGuardKey{}, guard)
}

// GuardLevel returns the result of the context's [LevelGuard], or nil if it has none.
func GuardLevel(ctx context.Context, need uint64) error {
	if guard, _ := ctx.Value(levelGuardKey{}).(LevelGuard); guard != nil {
		return guard(ctx, need)
	}
	return nil
}

// KeepLevel is the [LevelGuard] of the public API. It always returns a 409, because a customer must not end the way back.
func KeepLevel(context.Context, uint64) error {
	return web.NewProblem(http.StatusConflict, state.CodeConflict,
		"the cluster is being upgraded; try again ten minutes after all nodes run this version")
}

// AskBeforeRise returns the 412 for an operator who wants to be asked before the level rises. The operator then repeats the whole call.
func AskBeforeRise(have, need uint64) error {
	return web.NewProblem(http.StatusPreconditionFailed, state.CodePreconditionFailed,
		fmt.Sprintf("this change raises the cluster's level from %d to at least %d; "+
			"after that, no node can go back to the previous version", have, need))
}

// raiseLevel raises the cluster's level at once, unless the context's [LevelGuard] refuses. It returns a 409 if a member is behind.
func (c *Client) raiseLevel(ctx context.Context, need uint64) error {
	if need == 0 {
		return nil
	}
	_, err := c.Propose(ctx, state.RaiseLevel{Level: need})
	if errors.Is(err, state.ErrUnavailable) {
		return web.NewProblem(http.StatusConflict, state.CodeConflict,
			fmt.Sprintf("this requires level %d; try again when every member runs this version and is reachable (`sluice cluster status`)", need))
	}
	return err
}
