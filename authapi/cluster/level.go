package cluster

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

// NeedLevel returns nil if a cluster of level have can use a feature of level need. Otherwise it returns a 409.
//
// For an operator, NeedLevel first tries to raise the level, which the context's [LevelGuard] may refuse. Call it before the first
// change of a call, because the caller repeats the whole call after such a refusal.
func (c *Client) NeedLevel(ctx context.Context, by state.Actor, have, need uint64) error {
	if have >= need {
		return nil
	}
	if !by.Operator {
		return KeepLevel(ctx, need)
	}
	_, err := c.Propose(ctx, state.RaiseLevel{Level: need})
	if errors.Is(err, state.ErrUnavailable) {
		return web.NewProblem(http.StatusConflict, state.CodeConflict,
			fmt.Sprintf("this requires level %d; try again when every member runs this version and answers (`sluice cluster status`)", need))
	}
	return err
}
