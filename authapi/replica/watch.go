package replica

import (
	"context"

	"sluice/raftfsm/state"
)

// Watcher is called before [Client.Propose] proposes a command. If the command is applied, Propose then calls the returned function,
// which may be nil. It does not call it for a refusal, or for the repetition of an idempotent request.
type Watcher func(cmd state.Command) (applied func())

type watcherKey struct{}

// WithWatcher returns a context whose commands w watches. With a nil w, nothing watches them.
func WithWatcher(ctx context.Context, w Watcher) context.Context {
	return context.WithValue(ctx, watcherKey{}, w)
}

// watch returns the result of the context's [Watcher], or nil.
func watch(ctx context.Context, cmd state.Command) (applied func()) {
	if w, _ := ctx.Value(watcherKey{}).(Watcher); w != nil {
		return w(cmd)
	}
	return nil
}
