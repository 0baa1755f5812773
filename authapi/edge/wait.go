package edge

import (
	"cmp"
	"errors"
	"time"

	"sluice/authapi/base/queue"
	"sluice/authapi/edge/conn"
	"sluice/authapi/policy"
	"sluice/authapi/replica/waiting"
	"sluice/raftfsm/state"
)

// This file judges a request again if its first attempt has spent nothing and could not decide it.

// longDraw is the wait for a limit from which a client may have given up. Before that, a client that has closed only its sending side
// is served. It looks like one that has left.
const longDraw = 250 * time.Millisecond

// judge calls attempt until the request is decided. It starts again if the settings have changed, and after a wait for what the node lacks.
func (c *Call) judge(attempt func(*Edge, *Call) error) error {
	for {
		err := attempt(c.edge, c)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, policy.ErrMoved):
		case waiting.Helps(err) && !c.handled:
			if err := c.await(err); err != nil {
				return err
			}
		default:
			return err
		}
		c.again()
	}
}

// await waits for what failure lacks. It returns nil if the request should be judged again.
func (c *Call) await(failure error) error {
	e := c.edge
	if c.wait == nil {
		c.wait = c.newWait()
	}
	err := e.room.Wait(c.wait, failure)
	c.record.clientGone = errors.Is(err, waiting.ErrClientGone)
	if err == nil && e.unavailable() {
		return state.ErrUnavailable
	}
	if err == nil {
		c.readClockAgain()
	}
	return err
}

// newWait begins the wait of a request whose first attempt has failed.
func (c *Call) newWait() *waiting.Request { return c.newWaitAs(c.to.kind) }

// newWaitAs begins the wait of a request of the given kind.
func (c *Call) newWaitAs(kind Kind) *waiting.Request {
	bound := waiting.Brief
	if kind == KindGateway {
		bound = waiting.Longest
	}
	client := c.Settings.AddressKey(c.Client.Addr, new([16]byte))
	return waiting.NewRequest(bound, c.edge.cfg.Clock().Sub(c.began()), string(client), c.clientGone)
}

// awaitFor is await for a check of the service that has made the call c. Checks may overlap, so each has its own wait. The result
// is policy.ErrMoved if the check should be judged again.
func (c *Call) awaitFor(q *Check, failure error) error {
	if q.NoWait {
		return policy.ErrWouldWait
	}
	if q.wait == nil {
		q.wait = c.newWait()
	}
	err := c.edge.room.Wait(q.wait, failure)
	q.waitEnded = c.edge.cfg.Clock()
	return cmp.Or(err, policy.ErrMoved)
}

// readClockAgain follows a wait, during which a token may have expired, or a window ended.
func (c *Call) readClockAgain() {
	now := c.edge.cfg.Clock()
	c.delay += now.Sub(c.Now)
	c.Now = now
}

// began returns when the request came.
func (c *Call) began() time.Time {
	if c.delay == 0 {
		return c.Now
	}
	return c.Now.Add(-c.delay)
}

// clientGone reports whether the client has stopped waiting for the response.
func (c *Call) clientGone() bool {
	if d := c.described.asked; d != nil {
		return isClosed(d.Done)
	}
	return conn.HungUp(c.HTTP.Conn())
}

// checkClient returns an error if the client has left while the limiter made its request wait. Such a request is refunded.
func (c *Call) checkClient() error {
	mayHaveLeft := c.decision.Waited() && c.edge.cfg.Clock().Sub(c.began()) >= longDraw
	if mayHaveLeft && c.clientGone() {
		c.NoteClientGone()
		return waiting.ErrClientGone
	}
	return nil
}

// Retry is for a handler that asks about limits alone. It calls attempt again while waiting may cure its error, for as long as a
// check waits. After an error, attempt must have spent nothing.
func (c *Call) Retry(attempt func() error) error {
	return c.edge.retry(attempt, c.newWait)
}

// Retry is [Call.Retry] for a call over gRPC that came at the time began. done is closed when the client leaves, and may be nil.
func (e *Edge) Retry(began time.Time, done <-chan struct{}, attempt func() error) error {
	return e.retry(attempt, func() *waiting.Request {
		return waiting.NewRequest(waiting.Brief, e.cfg.Clock().Sub(began), "", func() bool { return isClosed(done) })
	})
}

func (e *Edge) retry(attempt func() error, newWait func() *waiting.Request) error {
	var wait *waiting.Request
	for {
		err := attempt()
		if !waiting.Helps(err) {
			return err
		}
		if wait == nil {
			wait = newWait()
		}
		if err := e.room.Wait(wait, err); err != nil {
			return err
		}
	}
}

func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// ReviewReadiness notes whether the node is ready. Requests do not wait at a node that has been unready for long.
func (e *Edge) ReviewReadiness(ready bool) { e.room.Review(ready) }

// Queue returns how many requests wait for an election, or for this node to recover from a pause.
func (e *Edge) Queue() queue.Count { return e.room.Queue() }
