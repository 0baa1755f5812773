package replica

import (
	"context"
	"slices"

	"sluice/raftfsm/state"
)

// Some commands need a step before them that cannot be undone, such as a rise of the cluster's level. A handler does not take that step.
// It notes it in the context, with [AtLevel] or [After]. [Client.Propose] then tries the command, and takes the step only if the
// command would change something. So a call that is refused leaves nothing behind, whether its handler or a rule refuses it.

// Trial returns the result that the last of the commands would have after the others, and whether it would change the state. It
// proposes nothing.
type Trial func(ctx context.Context, commands ...state.Command) (result state.Result, changes bool, err error)

// preparation is what must precede the commands of a context.
type preparation struct {
	level    uint64 // 0 if the cluster's level is high enough
	commands []state.Command
}

type (
	trialKey       struct{}
	preparationKey struct{}
)

func preparationOf(ctx context.Context) preparation {
	p, _ := ctx.Value(preparationKey{}).(preparation)
	return p
}

// WithTrial returns a context for which [Try] calls trial.
func WithTrial(ctx context.Context, trial Trial) context.Context {
	return context.WithValue(ctx, trialKey{}, trial)
}

// Try returns the results of the context's [Trial]. Without one, every command counts as a change.
func Try(ctx context.Context, commands ...state.Command) (result state.Result, changes bool, err error) {
	if trial, _ := ctx.Value(trialKey{}).(Trial); trial != nil {
		return trial(ctx, commands...)
	}
	return state.Result{}, true, nil
}

// AtLevel returns a context for commands that require the level need, in a cluster of level have. If that is too low, an operator's
// command raises it as [Client.raiseLevel] does. Any other actor gets a 409.
func AtLevel(ctx context.Context, by state.Actor, have, need uint64) (context.Context, error) {
	if have >= need {
		return ctx, nil
	}
	if !by.Operator {
		return ctx, KeepLevel(ctx, need)
	}
	p := preparationOf(ctx)
	p.level = max(p.level, need)
	return context.WithValue(ctx, preparationKey{}, p), nil
}

// After returns a context whose commands are preceded by first. Applying first again must change nothing.
func After(ctx context.Context, first state.Command) context.Context {
	p := preparationOf(ctx)
	p.commands = append(slices.Clip(p.commands), first)
	return context.WithValue(ctx, preparationKey{}, p)
}

// proposePrepared proposes cmd after its preparation. If cmd would change nothing, it only returns the result of the trial.
func (c *Client) proposePrepared(ctx context.Context, p preparation, cmd state.Command) (state.Result, error) {
	ctx = context.WithValue(ctx, preparationKey{}, preparation{})
	var rise []state.Command
	if p.level > 0 {
		rise = append(rise, state.RaiseLevel{Level: state.Level}) // the leader chooses the highest level that all members know
	}
	result, changes, err := Try(ctx, slices.Concat(rise, p.commands, []state.Command{cmd})...)
	switch {
	case err != nil:
		return state.Result{}, err
	case !changes:
		return result, result.Err()
	}
	if err := c.raiseLevel(ctx, p.level); err != nil {
		return state.Result{}, err
	}
	for _, first := range p.commands {
		if _, err := c.Propose(ctx, first); err != nil {
			return state.Result{}, err
		}
	}
	return c.Propose(ctx, cmd)
}
