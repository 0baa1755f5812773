package replica

import (
	"context"
	"errors"
	"time"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// This file lets a read wait for the changes that other nodes have acknowledged.

// readBound is how long a read waits for changes that other nodes have acknowledged. After that, it uses this node's local state.
const readBound = 500 * time.Millisecond

// CatchUpToRead tries for half a second to catch up, so that a client sees its own writes on any node. Failure is not an error:
// without a leader, the node still serves reads from its local state.
func (c *Client) CatchUpToRead() {
	ctx, cancel := context.WithTimeout(context.Background(), readBound)
	defer cancel()
	if err := c.cluster.CatchUp(ctx); err != nil {
		c.log.Debug("read without catching up", "error", err)
	}
}

// Existing is [Found] for an id that a client has sent. It returns a 404 instead of nil.
func Existing[T any](c *Client, id string, read func(id string) (*T, error)) (*T, error) {
	if !web.PlainID(id) {
		return nil, web.NotFound()
	}
	entity, err := Found(c, func() (*T, error) { return read(id) })
	if entity == nil && err == nil {
		return nil, web.NotFound()
	}
	return entity, err
}

// Found returns the result of read. If that is nil, it catches up and reads again, because another node may just have created
// the entity. If catching up fails, it returns that error rather than a wrong "not found".
func Found[T any](c *Client, read func() (*T, error)) (*T, error) {
	v, err := read()
	if v != nil || err != nil {
		return v, err
	}
	if err := c.CatchUp(); err != nil {
		return nil, err
	}
	return read()
}

const (
	// catchUpTimeout is how long a request with an unknown credential waits for this node to catch up.
	catchUpTimeout = time.Second
	// catchUpToWriteTimeout is longer than a failover, so that a change survives the loss of the leader.
	// The cluster may give up sooner: a node cancels each freshness probe after three seconds.
	catchUpToWriteTimeout = 5 * time.Second
	// maxCatchUps is the maximum number of waiting requests. They share one probe, but each takes memory.
	maxCatchUps = 2048
	// maxClientCatchUps is how many of those may come from one address.
	maxClientCatchUps = maxCatchUps / 4
)

// CatchUp waits until this node has applied all changes acknowledged before the call. It gives up after a second, so that a proxy
// can still ask another node.
func (c *Client) CatchUp() error { return c.catchUp(catchUpTimeout) }

// CatchUpFor is CatchUp for a request that any client can send. client identifies its address. One address may fill only a part of the
// queue, so that a flood from it does not lock out other clients.
func (c *Client) CatchUpFor(client []byte) error {
	key := string(client)
	defer c.countWaiting(key, -1)
	if c.countWaiting(key, 1) > maxClientCatchUps {
		c.catchUpsRejected.Add(1)
		return state.ErrOverloaded
	}
	return c.CatchUp()
}

// countWaiting changes the number of a client's calls of CatchUpFor, and returns it.
func (c *Client) countWaiting(client string, change int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.waiting[client] + change
	if n == 0 {
		delete(c.waiting, client)
	} else {
		c.waiting[client] = n
	}
	return n
}

// CatchUpUntil is CatchUp for a caller that bounds the wait, and the number of waiting requests, by itself.
func (c *Client) CatchUpUntil(ctx context.Context) error { return c.cluster.CatchUp(ctx) }

// CatchUpToWrite is CatchUp for a request that will then make a change. It waits through an election, as the change would.
func (c *Client) CatchUpToWrite() error { return c.catchUp(catchUpToWriteTimeout) }

// CatchUpQuietly is CatchUpToWrite for requests that must not fill the log, however many there are. They take no place in the queue
// of the others.
func (c *Client) CatchUpQuietly() error {
	ctx, cancel := context.WithTimeout(context.Background(), catchUpToWriteTimeout)
	defer cancel()
	if c.cluster.CatchUpQuietly(ctx) != nil {
		return state.ErrUnavailable
	}
	return nil
}

func (c *Client) catchUp(timeout time.Duration) error {
	if c.catchUps.Add(1) > maxCatchUps {
		c.catchUps.Add(-1)
		c.catchUpsRejected.Add(1)
		return state.ErrOverloaded
	}
	defer c.catchUps.Add(-1)
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	err := c.cluster.CatchUp(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		return state.ErrUnavailable
	}
	return err
}
