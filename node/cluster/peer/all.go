package peer

import (
	"context"
	"sync"
	"time"

	"sluice/node/datadir"
)

// Reply is what one member has answered, or why it has not.
type Reply[A any] struct {
	Node  string // its id
	Value A
	Err   error
}

// AskAll makes the same [Call] to all members at once, and waits at most StatusTimeout. This node's reply is the first. It comes
// from own, the function that serves the call.
func AskAll[Q, A any](ctx context.Context, c *Client, members []datadir.Member, path string, req Q, limit int64,
	own func(ctx context.Context, caller string, req Q) (A, error),
) []Reply[A] {
	return AskAllWithin(ctx, StatusTimeout, c, members, path, req, limit, own)
}

// AskAllWithin is AskAll for a call that takes longer.
func AskAllWithin[Q, A any](ctx context.Context, timeout time.Duration, c *Client, members []datadir.Member, path string, req Q, limit int64,
	own func(ctx context.Context, caller string, req Q) (A, error),
) []Reply[A] {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	replies := []Reply[A]{{Node: c.self.ID}}
	for _, m := range members {
		if m.ID != c.self.ID {
			replies = append(replies, Reply[A]{Node: m.ID})
		}
	}
	var wg sync.WaitGroup
	for i := range replies[1:] {
		r := &replies[i+1]
		wg.Go(func() { r.Value, r.Err = Call[A](ctx, c, r.Node, path, req, limit) })
	}
	replies[0].Value, replies[0].Err = own(ctx, c.self.ID, req)
	wg.Wait()
	return replies
}
